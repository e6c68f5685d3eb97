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
import { sendRequest } from "./run-changes.ts";
import { readNamespace, readScope, readVm, readVerifiedVms, type Session } from "../shell/session.ts";
import { formatTable } from "../../../lib/table.ts";
import { CliFailure, usageError } from "../../../lib/cli-failure.ts";

/** As the first argument, this is a subcommand rather than a VM name. */
export const CLEAR_SUBCOMMAND = "clear";

export async function runFaults(session: Session): Promise<number> {
  const [subcommand, ...names] = session.invocation.names;
  return subcommand === CLEAR_SUBCOMMAND ? clearFaults(session, names) : showFaults(session);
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
    throw usageError("faults clear needs one NAME, and takes one COMPONENT, NODE or NODE/COMPONENT");
  }
  if (session.invocation.switches.has("all-namespaces")) {
    throw usageError("faults clear is for one protected VM: omit --all-namespaces");
  }
  const vm = await readVm(session, await readNamespace(session), name);
  const offer = offerClear(vm, target);
  if (offer.tag === "refused") {
    throw new CliFailure("Refused", offer.message);
  }
  await confirm(session, offer.confirmation);
  return sendRequest(session, vm, offer.request);
}
