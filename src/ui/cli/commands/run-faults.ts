/** `faults` lists the faults of protected VMs; `faults clear` returns a component to service. */
import { offerClear } from "../../core/confirmations.ts";
import { confirm } from "../shell/confirm.ts";
import {
  encodeFaults,
  listFaultColumns,
  listFaultViews,
  type FaultView,
  formatRemedies,
} from "../../core/fault-table.ts";
import { encodeOutput } from "../../../platform/kube/object-text.ts";
import { kinds, listObjects } from "../../../platform/kube/cluster-reader.ts";
import { keyOf } from "../../../platform/kube/kube-object.ts";
import type { ProtectedVmView } from "../../../cluster/core/objects/vm-views.ts";
import { sendRequest } from "./run-changes.ts";
import { readNamespace, readScope, readVm, readVerifiedVms, type Session, sortObjects } from "../shell/session.ts";
import { formatTable } from "../../../lib/table.ts";
import { CliFailure, usageError } from "../../../lib/cli-failure.ts";

/** As the first argument, this is a subcommand rather than a VM name. */
export const CLEAR_SUBCOMMAND = "clear";

export async function runFaults(session: Session): Promise<number> {
  const [subcommand, ...names] = session.invocation.names;
  if (subcommand !== CLEAR_SUBCOMMAND) {
    return showFaults(session);
  }
  return session.invocation.switches.has("all-namespaces") ? clearNode(session, names) : clearFaults(session, names);
}

async function showFaults(session: Session): Promise<number> {
  const { invocation, terminal } = session;
  const namespace = await readScope(session);
  const faults = listFaultViews(await readVerifiedVms(session, namespace));
  const output = invocation.texts.get("output");
  if (output === "json" || output === "yaml") {
    terminal.print([encodeOutput(encodeFaults(faults), output)]);
  } else if (faults.length === 0) {
    terminal.log(
      `Nothing has failed${namespace === undefined ? "" : ` in namespace ${namespace}; -A shows all namespaces`}.`,
    );
  } else {
    printFaults(session, faults, { withNamespace: namespace === undefined, isWide: output === "wide" });
  }
  return 0;
}

function printFaults(
  { invocation, terminal }: Session,
  faults: readonly FaultView[],
  table: { readonly withNamespace: boolean; readonly isWide: boolean },
): void {
  const noHeaders = invocation.switches.has("no-headers");
  const columns = listFaultColumns({ ...table, withName: true, nowMs: Date.now() });
  terminal.print(formatTable(columns, faults, { palette: terminal.paint, noHeaders }));
  if (!table.isWide && !noHeaders) {
    terminal.print(formatRemedies(faults));
  }
}

async function clearFaults(session: Session, [name, target = "all", ...more]: readonly string[]): Promise<number> {
  if (name === undefined || more.length > 0) {
    throw usageError(
      "faults clear needs one NAME, and takes one COMPONENT, NODE or NODE/COMPONENT; for all VMs, use -A NODE",
    );
  }
  const vm = await readVm(session, await readNamespace(session), name);
  const offer = offerClear(vm, target);
  if (offer.tag === "refused") {
    throw new CliFailure("Refused", offer.message);
  }
  await confirm(session, offer.confirmation);
  return sendRequest(session, vm, offer.request);
}

async function clearNode(session: Session, [target, ...more]: readonly string[]): Promise<number> {
  if (target === undefined || more.length > 0 || session.invocation.texts.has("namespace")) {
    throw usageError(
      "faults clear --all-namespaces needs one NODE or NODE/COMPONENT, and takes no NAME or --namespace",
    );
  }
  const vms = sortObjects(await listObjects<ProtectedVmView>(session, kinds.protectedVm)).filter(
    ({ status }) =>
      status?.faults?.some(({ node, component }) => [node, `${node}/${component}`].includes(target)) === true,
  );
  const offers = vms.flatMap((vm) => {
    const offer = offerClear(vm, target);
    return offer.tag === "refused" ? [] : [{ ...offer, vm }];
  });
  const [first] = offers;
  if (first === undefined) {
    throw new CliFailure(
      "Refused",
      `no VM has a fault of ${target}: name a NODE or NODE/COMPONENT of kubectl twinrun faults -A`,
    );
  }
  const explains = offers.map(({ vm, confirmation }) => `${keyOf(vm.metadata)}: ${confirmation.explains.join(" ")}`);
  await confirm(session, { ...first.confirmation, explains });
  for (const { vm, request } of offers) {
    await sendRequest(session, vm, request);
  }
  return 0;
}
