/** The steps of a task: completed ones, the current one with its actions, and upcoming ones. */
import type { ReactNode } from "react";
import { StateMark } from "./state-mark.tsx";

type StepListProps = {
  readonly steps: readonly (readonly [title: string, description: string])[];
  /** The index of the current step, or the number of steps when all are done. */
  readonly current: number;
  /** The content below the current step. */
  readonly children?: ReactNode;
};

export function StepList({ steps, current, children }: StepListProps): ReactNode {
  return (
    <ol className="tw-steps">
      {steps.map(([title, description], index) => (
        <li key={title} aria-current={index === current ? "step" : undefined}>
          <p className="tw-state">
            <StateMark tone={index < current ? "good" : index === current ? "pending" : "off"} />
            <b>
              {index + 1}. {title}
            </b>
            {index < current && <span>done</span>}
          </p>
          <p>{description}</p>
          {index === current && <div className="tw-steps__actions">{children}</div>}
        </li>
      ))}
    </ol>
  );
}
