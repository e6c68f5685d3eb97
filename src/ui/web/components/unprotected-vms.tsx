/** The VirtualMachines that have no ProtectedVM. */
import { type ReactNode, useMemo } from "react";
import { virtualMachineNameOf } from "../../../api/recover-from.ts";
import type { ClusterObject } from "../../../cluster/core/objects/cluster-objects.ts";
import { readText } from "../../../lib/json-merge.ts";
import type { Feed } from "../live-store.ts";
import { PageLink, useFeed, useVms } from "../live.tsx";
import { useRowLimit } from "./row-limit.tsx";

const keyOf = ({ metadata }: ClusterObject): string => `${metadata.namespace ?? ""}/${metadata.name}`;

/** Sorted by name. Empty until the ProtectedVMs are known, because all VMs would seem unprotected. */
export function useUnprotectedVms(): Feed<ClusterObject> {
  const all = useFeed<ClusterObject>("VirtualMachine");
  const { feed } = useVms();
  return useMemo(() => {
    const taken = new Set(feed.objects.map((vm) => `${vm.metadata.namespace ?? ""}/${virtualMachineNameOf(vm) ?? ""}`));
    const objects = feed.liveAtMs === 0 ? [] : all.objects.filter((each) => !taken.has(keyOf(each)));
    return { ...all, objects: objects.sort((one, other) => (keyOf(one) < keyOf(other) ? -1 : 1)) };
  }, [all, feed]);
}

export function UnprotectedVmTable({ machines }: { readonly machines: readonly ClusterObject[] }): ReactNode {
  const [rows, showAll] = useRowLimit(machines);
  return machines.length === 0 ? null : (
    <section className="tw-section tw-section--plain" aria-labelledby="unprotected">
      <header className="tw-section__head">
        <h2 id="unprotected">Without protection</h2>
        <p>These VMs stop when their node fails.</p>
      </header>
      <table className="tw-table">
        <thead>
          <tr>
            <th scope="col">Name</th>
            <th scope="col">State</th>
            <td />
          </tr>
        </thead>
        <tbody>
          {rows.map((machine) => (
            <tr key={keyOf(machine)}>
              <th scope="row">
                {machine.metadata.name}
                <small>{machine.metadata.namespace}</small>
              </th>
              <td>{readText(machine, "status", "printableStatus") ?? "—"}</td>
              <td className="tw-table__actions">
                <PageLink
                  to={{ tag: "protect" }}
                  query={{ machine: keyOf(machine) }}
                  aria-label={`Protect ${keyOf(machine)}`}
                  className="pf-v6-c-button pf-m-secondary"
                >
                  Protect
                </PageLink>
              </td>
            </tr>
          ))}
        </tbody>
      </table>
      {showAll}
    </section>
  );
}
