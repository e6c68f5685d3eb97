/** Doctor's findings with their remedies, most severe first. */
import type { ReactNode } from "react";
import { type Finding, type Level, sortFindings } from "../../doctor/core/findings.ts";
import { type Tone, toSentence } from "../../core/protection-summary.ts";
import { StateMark } from "./state-mark.tsx";

const LEVEL_STYLES: Readonly<Record<Level, readonly [Tone, string]>> = {
  failure: ["needsAttention", "Failed"],
  warning: ["pending", "Warning"],
  unknown: ["off", "Unknown"],
  note: ["off", "Note"],
  ok: ["good", "Ok"],
};

export function FindingList({ findings }: { readonly findings: readonly Finding[] }): ReactNode {
  return findings.length === 0 ? null : (
    <ul className="tw-findings">
      {sortFindings(findings).map(({ level, check, message, remedy }, index) => (
        <li key={index}>
          <p className="tw-state">
            <StateMark tone={LEVEL_STYLES[level][0]} />
            <b>{LEVEL_STYLES[level][1]}</b>
          </p>
          <div>
            <p>
              <b>{check}:</b> {toSentence(message)}
            </p>
            {remedy !== undefined && <p className="tw-findings__remedy">What to do: {remedy}</p>}
          </div>
        </li>
      ))}
    </ul>
  );
}
