/** The watchdog's incidents: the page for `kubectl twinrun incidents` and `notify test`. */
import { type ReactNode, useEffect, useState } from "react";
import { type CallRequest } from "../../api/console-protocol.ts";
import { toSentence } from "../../core/protection-summary.ts";
import {
  findStaleness,
  type IncidentReport,
  type ShownIncident,
} from "../../../monitoring/watchdog/core/incident-report.ts";
import { writeAgeOf } from "../../../lib/age.ts";
import { parseDuration } from "../../../lib/duration.ts";
import { type Known } from "../../../lib/known.ts";
import { useConsole, useNow } from "../live.tsx";
import { ConfirmButton } from "../components/confirm-button.tsx";
import { TextField } from "../components/form-controls.tsx";
import { NoticeBox } from "../components/notice-box.tsx";
import { NOBODY_CAN_SAY, PageHead } from "../components/page-head.tsx";
import { StateMark } from "../components/state-mark.tsx";
import { call } from "../api-client.ts";
import { useQuery } from "../use-query.ts";

/** Each query starts a process in the watchdog's pod. */
const ASK_EVERY_MS = 60_000;

const TEST_QUESTION = {
  asks: "Send a test notification to the real recipients?",
  explains: ["The test alert is critical, so it takes the route of real critical alerts."],
};

type Tell = (request: CallRequest) => Promise<void>;

export function IncidentsPage(): ReactNode {
  const {
    cluster,
    clusters: { systemNamespace },
  } = useConsole();
  const { value, trouble, askAgain } = useQuery<Known<IncidentReport>>({
    verb: "incidents",
    cluster,
    systemNamespace,
  });
  const nowMs = useNow();
  const [said, setSaid] = useState("");
  useEffect(() => {
    const timer = setInterval(askAgain, ASK_EVERY_MS);
    return () => {
      clearInterval(timer);
    };
  }, [askAgain]);
  const tell: Tell = async (request) => {
    setSaid((await call<{ readonly says: string }>(request)).says);
  };
  return (
    <div className={trouble === "" ? "" : "tw-old"}>
      <PageHead title="Incidents" sentence={trouble === "" ? sayIncidents(value, nowMs) : NOBODY_CAN_SAY}>
        {value?.tag === "known" && (
          <>
            <AcknowledgeButton tell={tell} />
            <ConfirmButton
              label="Send a test notification"
              question={TEST_QUESTION}
              onConfirm={() => tell({ verb: "notify", cluster, systemNamespace })}
            />
          </>
        )}
      </PageHead>
      {trouble !== "" && <NoticeBox tone="danger" title={toSentence(trouble)} />}
      {said !== "" && <NoticeBox tone="success" title={toSentence(said)} />}
      {value?.tag === "known" && <Incidents report={value.value} tell={tell} />}
    </div>
  );
}

function sayIncidents(answer: Known<IncidentReport> | undefined, nowMs: number): string {
  if (answer?.tag !== "known") {
    return answer === undefined
      ? "Loading"
      : toSentence(answer.tag === "unknown" ? answer.why : "there is no watchdog");
  }
  if (findStaleness(answer.value, nowMs) !== undefined) {
    return NOBODY_CAN_SAY;
  }
  const { open } = answer.value;
  return open.length === 0
    ? "No incident is open."
    : `${open.length} ${open.length === 1 ? "incident is" : "incidents are"} open.`;
}

function Incidents({ report, tell }: { readonly report: IncidentReport; readonly tell: Tell }): ReactNode {
  const nowMs = useNow();
  const stale = findStaleness(report, nowMs);
  const open = report.open.toSorted(
    (one, other) => Number(other.severity === "critical") - Number(one.severity === "critical"),
  );
  return (
    <>
      {stale !== undefined && <NoticeBox tone="danger" title={toSentence(stale)} />}
      <ul>
        {open.map((each) => (
          <OpenIncident key={`${each.incident} ${each.code}`} shown={each} nowMs={nowMs} tell={tell} />
        ))}
      </ul>
      {report.over.length > 0 && (
        <section className="tw-section" aria-labelledby="over">
          <h2 id="over">Resolved in the last day</h2>
          <ol className="tw-log">
            {report.over.map(({ incident, code, endedAt, failed }) => (
              <li key={`${incident} ${code} ${endedAt ?? ""}`}>
                <time dateTime={endedAt}>{writeAgeOf(endedAt, nowMs)} ago</time>
                <span>
                  <b>{incident}</b> {toSentence(failed)}
                </span>
              </li>
            ))}
          </ol>
        </section>
      )}
    </>
  );
}

/** The watchdog's limit. */
const SILENCE_MS_MAX = 30 * 86_400_000;

/** Without `incident` the user names one, which need not be open yet: before planned work, for example. */
function AcknowledgeButton({ incident, tell }: { readonly incident?: string; readonly tell: Tell }): ReactNode {
  const {
    cluster,
    clusters: { systemNamespace },
  } = useConsole();
  const [typed, setTyped] = useState("");
  const [duration, setDuration] = useState("2h");
  const question = {
    asks: `Acknowledge ${incident ?? "an incident before it is open"}?`,
    explains: ["All notifications for the incident are silenced for this duration, including reminders."],
  };
  const send = async (): Promise<void> => {
    const ms = parseDuration(duration.trim()) ?? 0;
    if (ms < 1_000 || ms > SILENCE_MS_MAX) {
      throw new Error("the duration must be a value such as 30m, 2h or 3d, up to 30d");
    }
    const seconds = Math.round(ms / 1_000);
    await tell({ verb: "acknowledge", cluster, systemNamespace, incident: incident ?? typed.trim(), seconds });
  };
  const label = incident === undefined ? "Acknowledge in advance" : "Acknowledge";
  return (
    <ConfirmButton label={label} verb="Acknowledge" question={question} onConfirm={send}>
      {incident === undefined && (
        <TextField says="Incident" hint="Such as node/node-a." value={typed} onChange={setTyped} />
      )}
      <TextField
        says="Silence for"
        hint="Such as 30m, 2h or 3d; 30d at most."
        value={duration}
        onChange={setDuration}
      />
    </ConfirmButton>
  );
}

function OpenIncident({
  shown,
  nowMs,
  tell,
}: {
  readonly shown: ShownIncident;
  readonly nowMs: number;
  readonly tell: Tell;
}): ReactNode {
  const { incident, severity, startedAt, users, failed, done, remedy } = shown;
  return (
    <li className="tw-node">
      <div>
        <h2>{incident}</h2>
        <p className="tw-state">
          <StateMark tone={severity === "critical" ? "needsYou" : "mending"} />
          <b>{severity}</b>
          <span>for {writeAgeOf(startedAt, nowMs)}</span>
        </p>
        <p>{[users, failed, done].map(toSentence).join(" ")}</p>
        <p>
          <b>What to do:</b> {toSentence(remedy)}
        </p>
      </div>
      <AcknowledgeButton incident={incident} tell={tell} />
    </li>
  );
}
