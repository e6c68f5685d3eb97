/** The steps of an import or export, with the current step's progress and controls. */
import { type ReactNode, useEffect, useRef } from "react";
import { type Tone } from "../../core/protection-summary.ts";
import { Button } from "../components/button.tsx";
import { NoticeBox } from "../components/notice-box.tsx";
import { StateMark } from "../components/state-mark.tsx";
import { toPageSentence, toPageWords } from "./page-words.ts";
import { type TransferState, type TransferRun } from "./transfer-run.ts";
import "./transfer.css";

type RunStepsProps<Wish, Result> = {
  readonly run: TransferRun<Wish, Result>;
  /** The user performs the last step, once the run is done. */
  readonly steps: readonly string[];
  /** The content of the last step, once the run is done. */
  readonly children: ReactNode;
  readonly onBack: () => void;
};

const WORDS = {
  running: "in progress",
  waiting: "waiting",
  stopped: "stopped",
  failed: "failed",
  done: "waiting for you",
} as const;
const TONES_OF_PHASES = {
  running: "mending",
  waiting: "mending",
  stopped: "off",
  failed: "needsYou",
  done: "mending",
} as const;

export function RunSteps<Wish, Result>({ run, steps, children, onBack }: RunStepsProps<Wish, Result>): ReactNode {
  const { phase, step, said } = run.state;
  const present = phase === "done" ? steps.length - 1 : step;
  const list = useRef<HTMLOListElement>(null);
  // The button that had the focus is gone when the steps replace the form, and again when they are done.
  useEffect(() => {
    const focused = document.activeElement;
    if (focused === document.body || focused?.checkVisibility() !== true) {
      list.current?.focus();
    }
  }, [phase]);
  const describe = (index: number): readonly [Tone, string] => {
    if (index === present) {
      return [TONES_OF_PHASES[phase], WORDS[phase]];
    }
    return index < present ? ["good", "done"] : ["off", "pending"];
  };
  return (
    <div className="tw-transfer">
      <ol className="tw-transfer__steps" ref={list} tabIndex={-1} aria-label="Steps">
        {steps.map((says, index) => (
          <li key={says} aria-current={index === present ? "step" : undefined}>
            <p className="tw-state" aria-live={index === present ? "polite" : undefined}>
              <StateMark tone={describe(index)[0]} />
              <b>{says}</b>
              <span>{describe(index)[1]}</span>
            </p>
            {index === present && (
              <div className="tw-transfer__present">
                {phase === "done" ? children : <PresentStep run={run} says={says} onBack={onBack} />}
              </div>
            )}
          </li>
        ))}
      </ol>
      {said.length > 0 && (
        <section className="tw-section" aria-labelledby="said">
          <h2 id="said">Log</h2>
          <ol className="tw-transfer__said">
            {said.map((line, index) => (
              <li key={index}>{toPageWords(line)}</li>
            ))}
          </ol>
        </section>
      )}
    </div>
  );
}

type PresentStepProps<Wish, Result> = Pick<RunStepsProps<Wish, Result>, "run" | "onBack"> & { readonly says: string };

function PresentStep<Wish, Result>({ run, says, onBack }: PresentStepProps<Wish, Result>): ReactNode {
  const { phase, line, share } = run.state;
  return (
    <>
      <div className={phase === "running" ? "" : "tw-old"}>
        <progress value={share ?? 0} aria-label={says} />
        <p className="tw-transfer__line">{line === "" && phase === "running" ? "Starting" : line}</p>
      </div>
      <TroubleNotice state={run.state} />
      <div className="tw-head__do">
        <Button
          look={run.isBusy ? "secondary" : "primary"}
          onPress={() => {
            run[run.isBusy ? "stop" : "start"]();
          }}
        >
          {run.isBusy ? "Stop" : "Resume"}
        </Button>
        {!run.isBusy && (
          <Button look="link" onPress={onBack}>
            Back to the form
          </Button>
        )}
      </div>
    </>
  );
}

function TroubleNotice({
  state: { phase, trouble, mustSignIn },
}: {
  readonly state: TransferState<unknown>;
}): ReactNode {
  if (phase === "waiting") {
    return (
      <NoticeBox tone="warning" title={toPageSentence(trouble)}>
        <p>Progress is saved. This page retries automatically.</p>
      </NoticeBox>
    );
  }
  if (phase === "failed") {
    return (
      <NoticeBox tone="danger" title={toPageSentence(trouble)}>
        <p>Progress is saved.{mustSignIn && " Sign in again in another tab, then resume here."}</p>
      </NoticeBox>
    );
  }
  return phase === "stopped" ? <NoticeBox tone="info" title="Stopped. Progress is saved." /> : null;
}
