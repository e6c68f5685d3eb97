/** The list of alerts on the overview and the alerts page. */
import type { ReactNode } from "react";
import { formatAgeOf } from "../../../lib/age.ts";
import type { ClusterAlert } from "../../core/cluster-alerts.ts";
import { toSentence } from "../../core/protection-summary.ts";
import { useAlerts } from "../alerts-context.tsx";
import { PageLink, useConsole, useNow } from "../live.tsx";
import { AlertBox } from "./alert-box.tsx";
import { formatNamespaceSuffix, STATE_UNKNOWN_MESSAGE } from "./page-head.tsx";
import { StateMark } from "./state-mark.tsx";
import { VmLinks } from "./vm-links.tsx";

/** Gives an all-clear only after every source has responded. */
export function useAlertTotals(): string {
  const {
    alerts: { length },
    isLoading,
    watchdogProblem,
  } = useAlerts();
  const { namespace } = useConsole();
  if (length > 0) {
    return `${length} ${length === 1 ? "alert is" : "alerts are"} open.`;
  }
  const allClear =
    watchdogProblem === undefined ? `No alert is open${formatNamespaceSuffix(namespace)}.` : STATE_UNKNOWN_MESSAGE;
  return isLoading ? "Loading" : allClear;
}

/** Names the sources that the alerts do not cover. */
export function AlertCoverage(): ReactNode {
  const { unread, watchdog, watchdogProblem, isLive } = useAlerts();
  const missing = [...unread, ...(watchdog?.tag === "unknown" ? ["watchdog incidents"] : [])];
  return (
    isLive && (
      <>
        {watchdogProblem !== undefined && <AlertBox tone="danger" title={toSentence(watchdogProblem)} />}
        {missing.length > 0 && (
          <p className="tw-quiet">Not included, because they cannot be read: {missing.join(", ")}.</p>
        )}
      </>
    )
  );
}

type AlertListProps = {
  readonly alerts: readonly ClusterAlert[];
  readonly renderActions?: (alert: ClusterAlert) => ReactNode;
};

const findOwnVm = ({ area, vms }: ClusterAlert): ClusterAlert["vms"][number] | undefined =>
  (area === "machines" || area === "services") && vms.length === 1 ? vms[0] : undefined;

export function AlertList({ alerts, renderActions }: AlertListProps): ReactNode {
  const nowMs = useNow();
  return (
    <ul className="tw-alerts">
      {alerts.map((alert) => (
        <li key={alert.key} className="tw-node">
          <div>
            <Headline alert={alert} nowMs={nowMs} />
            <p>{alert.sentence}</p>
            {alert.remedy !== undefined && alert.remedy !== "" && (
              <p>
                <b>What to do:</b> {toSentence(alert.remedy)}
              </p>
            )}
            {findOwnVm(alert) === undefined && (
              <VmLinks
                label={alert.fault === undefined ? "Affects" : "Reported by"}
                keys={alert.vms.map(({ metadata }) => `${metadata.namespace ?? ""}/${metadata.name}`)}
              />
            )}
          </div>
          {renderActions !== undefined && <div className="tw-head__actions">{renderActions(alert)}</div>}
        </li>
      ))}
    </ul>
  );
}

function Headline({ alert, nowMs }: { readonly alert: ClusterAlert; readonly nowMs: number }): ReactNode {
  const { tone, subject, word, area, since, incident } = alert;
  const { name, namespace = "" } = findOwnVm(alert)?.metadata ?? {};
  return (
    <p className="tw-state">
      <StateMark tone={tone} />
      <PageLink to={name === undefined ? { tag: area } : { tag: "machine", namespace, name }}>{subject}</PageLink>
      <b>{word}</b>
      {since !== undefined && <span>for {formatAgeOf(since, nowMs)}</span>}
      {incident !== undefined && <small className={`tw-count tw-count--${tone}`}>{incident.severity} incident</small>}
    </p>
  );
}
