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
import { sendRequest } from "./submit-change.ts";
import {
  readNamespace,
  readScope,
  readVm,
  readVerifiedVms,
  type Session,
  sortObjects,
  type Command,
} from "../shell/session.ts";
import { formatTable } from "../../../lib/table.ts";
import { CliFailure, usageError } from "../../../lib/cli-failure.ts";
import { pickFlags } from "../shell/command.ts";

export const FAULTS_COMMAND: Command = {
  summary: "show the faults of protected VMs, and clear isolated components",
  usage: "[NAME...] | clear NAME [COMPONENT] | clear -A NODE",
  arguments: { min: 0, max: 100, completes: "fault" },
  flags: pickFlags("all-namespaces", "output", "no-headers", "yes", "wait", "timeout"),
  outputs: ["table", "wide", "json", "yaml"],
  waits: { isDefault: true, until: "the operator has cleared the fault", timeoutMs: 5 * 60_000 },
  details: [
    "Shows what failed, where, how often and since when, what was done about it, and what you should do. A " +
      "component that is OutOfService is still faulty; one that is InService has recovered. An Isolated component " +
      "has failed so often within an hour (spec.failover.isolateAfterFaults) that no new replica is created " +
      "there until you clear it, even if it works again.",
    "clear returns a component to service. COMPONENT is a component from the table, such as " +
      "disk/system, or a NODE, or NODE/COMPONENT. Without it, all of the VM's faults are cleared. " +
      "With -A, it clears a NODE or NODE/COMPONENT for all VMs.",
  ],
  examples: [
    { line: "faults -A", summary: "all protected VMs; -o wide shows the remedy beside each fault" },
    { line: "faults clear web node-a/host", summary: "after node-a got its new power supply" },
    { line: "faults clear -A node-a", summary: "everything on node-a, for all of its VMs" },
  ],
  run: runFaults,
};

/** As the first argument, this is a subcommand rather than a VM name. */
export const CLEAR_SUBCOMMAND = "clear";

async function runFaults(session: Session): Promise<number> {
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
