/** The steps of a task: those that are done, the one that is due with what to do, and those to come. */
import { type ReactNode } from "react";
import { StateMark } from "./state-mark.tsx";

type StepListProps = {
  readonly steps: readonly (readonly [word: string, means: string])[];
  /** The index of the step that is due; their number when all are done. */
  readonly due: number;
  /** What stands below the step that is due. */
  readonly children?: ReactNode;
};

export function StepList({ steps, due, children }: StepListProps): ReactNode {
  return (
    <ol className="tw-steps">
      {steps.map(([word, means], index) => (
        <li key={word} aria-current={index === due ? "step" : undefined}>
          <p className="tw-state">
            <StateMark tone={index < due ? "good" : index === due ? "mending" : "off"} />
            <b>
              {index + 1}. {word}
            </b>
            {index < due && <span>done</span>}
          </p>
          <p>{means}</p>
          {index === due && <div className="tw-steps__do">{children}</div>}
        </li>
      ))}
    </ol>
  );
}
