/** The steps of a task: completed ones, the current one with its actions, and upcoming ones. */
import { type ReactNode } from "react";
import { StateMark } from "./state-mark.tsx";

type StepListProps = {
  readonly steps: readonly (readonly [title: string, description: string])[];
  /** The index of the current step, or the number of steps when all are done. */
  readonly due: number;
  /** The content below the current step. */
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
