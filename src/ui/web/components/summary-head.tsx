import type { ReactNode } from "react";
import type { ConditionSummary } from "../../core/condition-summary.ts";
import { StateMark } from "./state-mark.tsx";

/** The name of a section, its state in one word, and one sentence. */
export function SummaryHead({
  name,
  summary: { tone, word, sentence },
}: {
  readonly name: string;
  readonly summary: ConditionSummary;
}): ReactNode {
  return (
    <div className="tw-summary">
      <h2>{name}</h2>
      <p className="tw-state">
        <StateMark tone={tone} />
        <b>{word}</b>
      </p>
      <p>{sentence}</p>
    </div>
  );
}
