/** Fault list: each failed component, the automatic action taken, and the remedy. */
import { type ReactNode, useState } from "react";
import type { FaultStatus } from "../../../api/fault.ts";
import { toSentence } from "../../core/protection-summary.ts";
import type { ProtectedVmView } from "../../../cluster/core/objects/vm-views.ts";
import { formatAgeOf } from "../../../lib/age.ts";
import { PageLink, useConsole } from "../live.tsx";
import { clearFault } from "../vm-operations.ts";
import { Button } from "./button.tsx";
import { SelectField } from "./form-controls.tsx";
import { OperationButton, type SentOperation } from "./operation-button.tsx";

const STATE_LABELS: Readonly<Record<FaultStatus["state"], string>> = {
  Isolated: "Isolated",
  OutOfService: "Out of service",
  InService: "Back in service",
};
const ORDER: readonly FaultStatus["state"][] = ["Isolated", "OutOfService", "InService"];
/** A node failure is a fault for each of its VMs, so the list can be long. The most severe come first. */
const INITIAL_ROWS = 100;

type FaultListProps = {
  readonly vms: readonly ProtectedVmView[];
  readonly nowMs: number;
  readonly onSent: (sent: SentOperation) => void;
  /** On a page of its own each fault names its VM. */
  readonly isPage?: boolean;
};

export function FaultList({ vms, nowMs, onSent, isPage = false }: FaultListProps): ReactNode {
  const { cluster } = useConsole();
  const [rowsMax, setRowsMax] = useState(INITIAL_ROWS);
  const faults = vms
    .flatMap((vm) => (vm.status?.faults ?? []).map((fault) => ({ vm, fault })))
    .toSorted((one, other) => rank(one.fault) - rank(other.fault));
  if (faults.length === 0) {
    return null;
  }
  return (
    <section
      className="tw-section"
      aria-labelledby={isPage ? undefined : "faults"}
      aria-label={isPage ? "Faults" : undefined}
    >
      {!isPage && <h2 id="faults">Faults</h2>}
      <ul className="tw-faults">
        {faults.slice(0, rowsMax).map(({ vm, fault }) => {
          const { name, namespace = "" } = vm.metadata;
          const { node, component, state, count, lastAt, message, done, remedy } = fault;
          const target = `${node}/${component}`;
          return (
            <li
              key={`${namespace}/${name}/${target}/${fault.code}`}
              className={`tw-fault-item tw-fault-item--${state}`}
            >
              <p>
                <b>
                  {component} of {node}
                </b>{" "}
                <span className="tw-fault-item__state">{STATE_LABELS[state]}</span>
                {isPage && <PageLink to={{ tag: "machine", namespace, name }}>{name}</PageLink>}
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
      {faults.length > rowsMax && (
        <Button
          onPress={() => {
            setRowsMax(Infinity);
          }}
        >
          Show all {faults.length.toLocaleString("en")}
        </Button>
      )}
      {!isPage && vms.map((vm) => <ClearSeveral key={vm.metadata.name} vm={vm} onSent={onSent} />)}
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
