/** `retired` lists the retired volumes of protected VMs; `retired release` gives them up. */
import type { RetiredVolume } from "../../../api/retired-volumes.ts";
import { listRetired } from "../../../cluster/core/objects/retired-views.ts";
import { usageError } from "../../../lib/cli-failure.ts";
import { type Column, formatTable } from "../../../lib/table.ts";
import { encodeOutput } from "../../../platform/kube/object-text.ts";
import { offerRelease } from "../../core/release-request.ts";
import { listRetiredColumns } from "../../core/retired-table.ts";
import { readNamespace, readScope, readVerifiedVms, readVm, type Session } from "../shell/session.ts";
import { submitChange } from "./submit-change.ts";

/** As the first argument, this is a subcommand rather than a VM name. */
export const RELEASE_SUBCOMMAND = "release";

type RetiredRow = RetiredVolume & { readonly protectedVm: { readonly namespace: string; readonly name: string } };

export async function runRetired(session: Session): Promise<number> {
  const [subcommand, ...names] = session.invocation.names;
  return subcommand === RELEASE_SUBCOMMAND ? releaseVolumes(session, names) : showRetired(session);
}

async function showRetired(session: Session): Promise<number> {
  const { invocation, terminal } = session;
  const scope = await readScope(session);
  const rows = (await readVerifiedVms(session, scope)).flatMap((vm) => {
    const { namespace = "", name } = vm.metadata;
    return listRetired(vm).map((volume): RetiredRow => ({ protectedVm: { namespace, name }, ...volume }));
  });
  const output = invocation.texts.get("output");
  if (output === "json" || output === "yaml") {
    terminal.print([encodeOutput({ retiredVolumes: rows }, output)]);
  } else if (rows.length === 0) {
    terminal.log(`No retired volumes${scope === undefined ? "" : ` in namespace ${scope}; -A shows all namespaces`}.`);
  } else {
    const columns: readonly Column<RetiredRow>[] = [
      { header: "NAMESPACE", cell: ({ protectedVm }) => protectedVm.namespace },
      { header: "NAME", cell: ({ protectedVm }) => protectedVm.name },
      ...listRetiredColumns(Date.now()),
    ];
    const style = { palette: terminal.paint, noHeaders: invocation.switches.has("no-headers") };
    terminal.print(formatTable(columns.slice(scope === undefined ? 0 : 1), rows, style));
  }
  return 0;
}

async function releaseVolumes(session: Session, [name, ...claims]: readonly string[]): Promise<number> {
  if (name === undefined || claims.length === 0) {
    throw usageError("retired release needs a NAME and at least one CLAIM; list them with: kubectl twinrun retired");
  }
  if (session.invocation.switches.has("all-namespaces")) {
    throw usageError("retired release is for one protected VM: omit --all-namespaces");
  }
  const namespace = await readNamespace(session);
  const vm = await readVm(session, namespace, name);
  return submitChange(session, vm, offerRelease(vm, claims, new Date().toISOString()), {
    isDestructive: true,
    statusCommand: `retired ${name} -n ${namespace}`,
  });
}
