/** The watchdog's incidents: the page for `kubectl twinrun incidents` and `notify test`. */
import { type ReactNode, useEffect, useState } from "react";
import type { CallRequest } from "../../api/console-protocol.ts";
import { toSentence } from "../../core/protection-summary.ts";
import {
  findStaleness,
  type IncidentReport,
  type IncidentView,
} from "../../../monitoring/watchdog/core/incident-report.ts";
import { formatAgeOf } from "../../../lib/age.ts";
import { parseDuration } from "../../../lib/duration.ts";
import type { Known } from "../../../lib/known.ts";
import { useConsole, useNow } from "../live.tsx";
import { ConfirmButton } from "../components/confirm-button.tsx";
import { TextField } from "../components/form-controls.tsx";
import { AlertBox } from "../components/alert-box.tsx";
import { STATE_UNKNOWN_MESSAGE, PageHead } from "../components/page-head.tsx";
import { StateMark } from "../components/state-mark.tsx";
import { call } from "../api-client.ts";
import { useQuery } from "../use-query.ts";

/** Each query starts a process in the watchdog's pod. */
const POLL_INTERVAL_MS = 60_000;

const TEST_CONFIRMATION = {
  asks: "Send a test notification to the real recipients?",
  explains: ["The test alert is critical, so it takes the route of real critical alerts."],
};

type SendRequest = (request: CallRequest) => Promise<void>;

export function IncidentsPage(): ReactNode {
  const {
    cluster,
    clusters: { systemNamespace },
  } = useConsole();
  const { value, problem, refetch } = useQuery<Known<IncidentReport>>({
    verb: "incidents",
    cluster,
    systemNamespace,
  });
  const nowMs = useNow();
  const [message, setMessage] = useState("");
  useEffect(() => {
    const timer = setInterval(refetch, POLL_INTERVAL_MS);
    return () => {
      clearInterval(timer);
    };
  }, [refetch]);
  const sendRequest: SendRequest = async (request) => {
    setMessage((await call<{ readonly says: string }>(request)).says);
  };
  return (
    <div className={problem === "" ? "" : "tw-stale"}>
      <PageHead title="Incidents" description={problem === "" ? formatSummary(value, nowMs) : STATE_UNKNOWN_MESSAGE}>
        {value?.tag === "known" && (
          <>
            <AcknowledgeButton sendRequest={sendRequest} />
            <ConfirmButton
              label="Send a test notification"
              confirmation={TEST_CONFIRMATION}
              onConfirm={() => sendRequest({ verb: "notify", cluster, systemNamespace })}
            />
          </>
        )}
      </PageHead>
      {problem !== "" && <AlertBox tone="danger" title={toSentence(problem)} />}
      {message !== "" && <AlertBox tone="success" title={toSentence(message)} />}
      {value?.tag === "known" && <Incidents report={value.value} sendRequest={sendRequest} />}
    </div>
  );
}

function formatSummary(response: Known<IncidentReport> | undefined, nowMs: number): string {
  if (response?.tag !== "known") {
    return response === undefined
      ? "Loading"
      : toSentence(response.tag === "unknown" ? response.why : "there is no watchdog");
  }
  if (findStaleness(response.value, nowMs) !== undefined) {
    return STATE_UNKNOWN_MESSAGE;
  }
  const { open } = response.value;
  return open.length === 0
    ? "No incident is open."
    : `${open.length} ${open.length === 1 ? "incident is" : "incidents are"} open.`;
}

function Incidents({
  report,
  sendRequest,
}: {
  readonly report: IncidentReport;
  readonly sendRequest: SendRequest;
}): ReactNode {
  const nowMs = useNow();
  const stale = findStaleness(report, nowMs);
  const open = report.open.toSorted(
    (one, other) => Number(other.severity === "critical") - Number(one.severity === "critical"),
  );
  return (
    <>
      {stale !== undefined && <AlertBox tone="danger" title={toSentence(stale)} />}
      <ul>
        {open.map((each) => (
          <OpenIncident key={`${each.incident} ${each.code}`} view={each} nowMs={nowMs} sendRequest={sendRequest} />
        ))}
      </ul>
      {report.over.length > 0 && (
        <section className="tw-section" aria-labelledby="over">
          <h2 id="over">Resolved in the last day</h2>
          <ol className="tw-log">
            {report.over.map(({ incident, code, endedAt, failed }) => (
              <li key={`${incident} ${code} ${endedAt ?? ""}`}>
                <time dateTime={endedAt}>{formatAgeOf(endedAt, nowMs)} ago</time>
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
function AcknowledgeButton({
  incident,
  sendRequest,
}: {
  readonly incident?: string;
  readonly sendRequest: SendRequest;
}): ReactNode {
  const {
    cluster,
    clusters: { systemNamespace },
  } = useConsole();
  const [typed, setTyped] = useState("");
  const [duration, setDuration] = useState("2h");
  const confirmation = {
    asks: `Acknowledge ${incident ?? "an incident before it is open"}?`,
    explains: ["All notifications for the incident are silenced for this duration, including reminders."],
  };
  const send = async (): Promise<void> => {
    const ms = parseDuration(duration.trim()) ?? 0;
    if (ms < 1_000 || ms > SILENCE_MS_MAX) {
      throw new Error("the duration must be a value such as 30m, 2h or 3d, up to 30d");
    }
    const seconds = Math.round(ms / 1_000);
    await sendRequest({ verb: "acknowledge", cluster, systemNamespace, incident: incident ?? typed.trim(), seconds });
  };
  const label = incident === undefined ? "Acknowledge in advance" : "Acknowledge";
  return (
    <ConfirmButton label={label} confirmLabel="Acknowledge" confirmation={confirmation} onConfirm={send}>
      {incident === undefined && (
        <TextField label="Incident" hint="Such as node/node-a." value={typed} onChange={setTyped} />
      )}
      <TextField
        label="Silence for"
        hint="Such as 30m, 2h or 3d; 30d at most."
        value={duration}
        onChange={setDuration}
      />
    </ConfirmButton>
  );
}

function OpenIncident({
  view,
  nowMs,
  sendRequest,
}: {
  readonly view: IncidentView;
  readonly nowMs: number;
  readonly sendRequest: SendRequest;
}): ReactNode {
  const { incident, severity, startedAt, users, failed, done, remedy } = view;
  return (
    <li className="tw-node">
      <div>
        <h2>{incident}</h2>
        <p className="tw-state">
          <StateMark tone={severity === "critical" ? "needsAttention" : "pending"} />
          <b>{severity}</b>
          <span>for {formatAgeOf(startedAt, nowMs)}</span>
        </p>
        <p>{[users, failed, done].map(toSentence).join(" ")}</p>
        <p>
          <b>What to do:</b> {toSentence(remedy)}
        </p>
      </div>
      <AcknowledgeButton incident={incident} sendRequest={sendRequest} />
    </li>
  );
}
