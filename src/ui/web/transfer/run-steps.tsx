/** The steps of an import or export, with the current step's progress and controls. */
import { type ReactNode, useEffect, useRef } from "react";
import type { Tone } from "../../core/protection-summary.ts";
import { Button } from "../components/button.tsx";
import { AlertBox } from "../components/alert-box.tsx";
import { StateMark } from "../components/state-mark.tsx";
import { toPageSentence, toPageText } from "./page-messages.ts";
import type { TransferState, TransferRun } from "./transfer-run.ts";
import "./transfer.css";

type RunStepsProps<Job, Result> = {
  readonly run: TransferRun<Job, Result>;
  /** The user performs the last step, once the run is done. */
  readonly steps: readonly string[];
  /** The content of the last step, once the run is done. */
  readonly children: ReactNode;
  readonly onBack: () => void;
};

const PHASE_LABELS = {
  running: "in progress",
  waiting: "waiting",
  stopped: "stopped",
  failed: "failed",
  done: "waiting for you",
} as const;
const TONES_OF_PHASES = {
  running: "pending",
  waiting: "pending",
  stopped: "off",
  failed: "needsAttention",
  done: "pending",
} as const;

export function RunSteps<Job, Result>({ run, steps, children, onBack }: RunStepsProps<Job, Result>): ReactNode {
  const { phase, step, logLines } = run.state;
  const current = phase === "done" ? steps.length - 1 : step;
  const list = useRef<HTMLOListElement>(null);
  // The button that had the focus is gone when the steps replace the form, and again when they are done.
  useEffect(() => {
    const focused = document.activeElement;
    if (focused === document.body || focused?.checkVisibility() !== true) {
      list.current?.focus();
    }
  }, [phase]);
  const describe = (index: number): readonly [Tone, string] => {
    if (index === current) {
      return [TONES_OF_PHASES[phase], PHASE_LABELS[phase]];
    }
    return index < current ? ["good", "done"] : ["off", "pending"];
  };
  return (
    <div className="tw-transfer">
      <ol className="tw-transfer__steps" ref={list} tabIndex={-1} aria-label="Steps">
        {steps.map((label, index) => (
          <li key={label} aria-current={index === current ? "step" : undefined}>
            <p className="tw-state" aria-live={index === current ? "polite" : undefined}>
              <StateMark tone={describe(index)[0]} />
              <b>{label}</b>
              <span>{describe(index)[1]}</span>
            </p>
            {index === current && (
              <div className="tw-transfer__current">
                {phase === "done" ? children : <CurrentStep run={run} label={label} onBack={onBack} />}
              </div>
            )}
          </li>
        ))}
      </ol>
      {logLines.length > 0 && (
        <section className="tw-section" aria-labelledby="transfer-log">
          <h2 id="transfer-log">Log</h2>
          <ol className="tw-transfer__log">
            {logLines.map((line, index) => (
              <li key={index}>{toPageText(line)}</li>
            ))}
          </ol>
        </section>
      )}
    </div>
  );
}

type CurrentStepProps<Job, Result> = Pick<RunStepsProps<Job, Result>, "run" | "onBack"> & { readonly label: string };

function CurrentStep<Job, Result>({ run, label, onBack }: CurrentStepProps<Job, Result>): ReactNode {
  const { phase, line, share } = run.state;
  return (
    <>
      <div className={phase === "running" ? "" : "tw-stale"}>
        <progress value={share ?? 0} aria-label={label} />
        <p className="tw-transfer__line">{line === "" && phase === "running" ? "Starting" : line}</p>
      </div>
      <ProblemAlert state={run.state} />
      <div className="tw-head__actions">
        <Button
          variant={run.isBusy ? "secondary" : "primary"}
          onPress={() => {
            run[run.isBusy ? "stop" : "start"]();
          }}
        >
          {run.isBusy ? "Stop" : "Resume"}
        </Button>
        {!run.isBusy && (
          <Button variant="link" onPress={onBack}>
            Back to the form
          </Button>
        )}
      </div>
    </>
  );
}

function ProblemAlert({
  state: { phase, problem, mustSignIn },
}: {
  readonly state: TransferState<unknown>;
}): ReactNode {
  if (phase === "waiting") {
    return (
      <AlertBox tone="warning" title={toPageSentence(problem)}>
        <p>Progress is saved. This page retries automatically.</p>
      </AlertBox>
    );
  }
  if (phase === "failed") {
    return (
      <AlertBox tone="danger" title={toPageSentence(problem)}>
        <p>Progress is saved.{mustSignIn && " Sign in again in another tab, then resume here."}</p>
      </AlertBox>
    );
  }
  return phase === "stopped" ? <AlertBox tone="info" title="Stopped. Progress is saved." /> : null;
}
