/** Fault list: each failed component, the automatic action taken, and the remedy. */
import { type ReactNode, useState } from "react";
import type { FaultStatus } from "../../../api/fault.ts";
import { toSentence } from "../../core/protection-summary.ts";
import type { ProtectedVmView } from "../../../cluster/core/objects/vm-views.ts";
import { formatAgeOf } from "../../../lib/age.ts";
import { useConsole } from "../live.tsx";
import { clearFault } from "../vm-operations.ts";
import { SelectField } from "./form-controls.tsx";
import { OperationButton, type SentOperation } from "./operation-button.tsx";
import { FAULT_STATE_LABELS } from "../../core/cluster-alerts.ts";

const ORDER: readonly FaultStatus["state"][] = ["Isolated", "OutOfService", "InService"];

type FaultListProps = {
  readonly vm: ProtectedVmView;
  readonly nowMs: number;
  readonly onSent: (sent: SentOperation) => void;
};

export function FaultList({ vm, nowMs, onSent }: FaultListProps): ReactNode {
  const { cluster } = useConsole();
  const faults = (vm.status?.faults ?? []).toSorted((one, other) => rank(one) - rank(other));
  if (faults.length === 0) {
    return null;
  }
  return (
    <section className="tw-section" aria-labelledby="faults">
      <h2 id="faults">Faults</h2>{" "}
      <ul className="tw-faults">
        {faults.map((fault) => {
          const { node, component, state, count, lastAt, message, done, remedy } = fault;
          const target = `${node}/${component}`;
          return (
            <li key={`${target}/${fault.code}`} className={`tw-fault-item tw-fault-item--${state}`}>
              <p>
                <b>
                  {component} of {node}
                </b>{" "}
                <span className="tw-fault-item__state">{FAULT_STATE_LABELS[state]}</span>
              </p>
              <p>
                {toSentence(message)} Seen {count > 1 && `${count} times, last `}
                {formatAgeOf(lastAt, nowMs)} ago. {toSentence(done)}
              </p>
              {state !== "InService" && (
                <p>
                  <b>What to do:</b> {toSentence(remedy)}
                </p>
              )}
              <OperationButton
                operation={clearFault(cluster, vm, target, state === "Isolated" ? "Return to service" : "Clear")}
                vm={vm}
                variant={state === "Isolated" ? "secondary" : "link"}
                onSent={onSent}
              />
            </li>
          );
        })}
      </ul>
      <ClearSeveral vm={vm} onSent={onSent} />{" "}
    </section>
  );
}

/** Clears all faults of a VM, those of one node, or those of one component on every node. */
function ClearSeveral({ vm, onSent }: { readonly vm: ProtectedVmView } & Pick<FaultListProps, "onSent">): ReactNode {
  const { cluster } = useConsole();
  const [selected, setSelected] = useState("all");
  const { faults = [] } = vm.status ?? {};
  const options = new Map([
    ["all", "All"],
    ...faults.map(({ node }) => [node, `All of ${node}`] as const),
    ...faults.map(({ component }) => [component, `${component} of any node`] as const),
  ]);
  return faults.length < 2 ? null : (
    <div className="tw-inline">
      <SelectField label="Several faults" options={[...options]} value={selected} onChange={setSelected} />
      <OperationButton operation={clearFault(cluster, vm, selected, "Clear them")} vm={vm} onSent={onSent} />
    </div>
  );
}

const rank = ({ state, lastAt }: FaultStatus): number => ORDER.indexOf(state) * 1e14 - Date.parse(lastAt);
