/** `faults` lists the faults of protected VMs; `faults clear` returns a component to service. */
import { offerClear } from "../../core/confirmations.ts";
import { confirm } from "../shell/confirm.ts";
import {
  encodeFaults,
  listFaultColumns,
  listShownFaults,
  type ShownFault,
  writeRemedies,
} from "../../core/fault-table.ts";
import { encodeOutput } from "../../../platform/kube/object-text.ts";
import { sendRequest } from "./run-changes.ts";
import { readNamespace, readScope, readVm, readVerifiedVms, type Session } from "../shell/session.ts";
import { writeTable } from "../../../lib/table.ts";
import { CliFailure, usageWrong } from "../../../lib/cli-failure.ts";

/** As the first argument, this is a subcommand rather than a VM name. */
export const CLEAR_WORD = "clear";

export async function runFaults(session: Session): Promise<number> {
  const [word, ...names] = session.invocation.names;
  return word === CLEAR_WORD ? clearFaults(session, names) : showFaults(session);
}

async function showFaults(session: Session): Promise<number> {
  const { invocation, terminal } = session;
  const namespace = await readScope(session);
  const shown = listShownFaults(await readVerifiedVms(session, namespace));
  const output = invocation.texts.get("output");
  if (output === "json" || output === "yaml") {
    terminal.print([encodeOutput(encodeFaults(shown), output)]);
  } else if (shown.length === 0) {
    terminal.say(
      `Nothing has failed${namespace === undefined ? "" : ` in namespace ${namespace}; -A shows all namespaces`}.`,
    );
  } else {
    printFaults(session, shown, { withNamespace: namespace === undefined, isWide: output === "wide" });
  }
  return 0;
}

function printFaults(
  { invocation, terminal }: Session,
  shown: readonly ShownFault[],
  table: { readonly withNamespace: boolean; readonly isWide: boolean },
): void {
  const headless = invocation.switches.has("no-headers");
  const columns = listFaultColumns({ ...table, withName: true, nowMs: Date.now() });
  terminal.print(writeTable(columns, shown, { paint: terminal.paint, headless }));
  if (!table.isWide && !headless) {
    terminal.print(writeRemedies(shown));
  }
}

async function clearFaults(session: Session, [name, what = "all", ...more]: readonly string[]): Promise<number> {
  if (name === undefined || more.length > 0) {
    throw usageWrong("faults clear needs one NAME, and takes one COMPONENT, NODE or NODE/COMPONENT");
  }
  if (session.invocation.switches.has("all-namespaces")) {
    throw usageWrong("faults clear is for one protected VM: omit --all-namespaces");
  }
  const vm = await readVm(session, await readNamespace(session), name);
  const offer = offerClear(vm, what);
  if (offer.tag === "refused") {
    throw new CliFailure("Refused", offer.says);
  }
  await confirm(session, offer.question);
  return sendRequest(session, vm, offer.request);
}
