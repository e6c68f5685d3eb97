/** `retired` lists the retired volumes of protected VMs; `retired release` gives them up. */
import type { RetiredVolume } from "../../../api/retired-volumes.ts";
import { listRetired } from "../../../cluster/core/objects/retired-views.ts";
import { usageError } from "../../../lib/cli-failure.ts";
import type { Column } from "../../../lib/table.ts";
import { offerRelease } from "../../core/release-request.ts";
import { listRetiredColumns } from "../../core/retired-table.ts";
import { readNamespace, readScope, readVerifiedVms, readVm, type Session, type Command } from "../shell/session.ts";
import { submitChange } from "./submit-change.ts";
import { pickFlags } from "../shell/command.ts";
import { printStructured, printTable } from "../shell/output.ts";

export const RETIRED_COMMAND: Command = {
  summary: "show the retired volumes of protected VMs, and release them",
  usage: "[NAME...] | release NAME CLAIM...",
  arguments: { min: 0, max: 300, completes: "retired" },
  flags: pickFlags("all-namespaces", "output", "no-headers", "yes", "wait", "timeout"),
  outputs: ["table", "json", "yaml"],
  waits: { isDefault: true, until: "the volumes are released", timeoutMs: 300_000 },
  details: [
    "A retired volume has data of a VM, but no replica uses it: a detached disk, a replica that may have writes that " +
      "the primary lacks, or the previous standby while its successor is being copied. Only the last kind is deleted " +
      "automatically. To use the data, pass the claim to `export --retired` or `failover --force-owner --retired`.",
    "release deletes the claims with their data. A claim that you created is not deleted, but may be overwritten.",
  ],
  examples: [
    { line: "retired -A", summary: "all retired volumes of the cluster" },
    { line: "retired release web data-3f9a1c", summary: "shows what is lost, and asks you to type the VM's name" },
  ],
  run: runRetired,
};

/** As the first argument, this is a subcommand rather than a VM name. */
export const RELEASE_SUBCOMMAND = "release";

type RetiredRow = RetiredVolume & { readonly protectedVm: { readonly namespace: string; readonly name: string } };

async function runRetired(session: Session): Promise<number> {
  const [subcommand, ...names] = session.invocation.names;
  return subcommand === RELEASE_SUBCOMMAND ? releaseVolumes(session, names) : showRetired(session);
}

async function showRetired(session: Session): Promise<number> {
  const { terminal } = session;
  const scope = await readScope(session);
  const rows = (await readVerifiedVms(session, scope)).flatMap((vm) => {
    const { namespace = "", name } = vm.metadata;
    return listRetired(vm).map((volume): RetiredRow => ({ protectedVm: { namespace, name }, ...volume }));
  });
  if (printStructured(session, { retiredVolumes: rows })) {
    return 0;
  }
  if (rows.length === 0) {
    terminal.log(`No retired volumes${scope === undefined ? "" : ` in namespace ${scope}; -A shows all namespaces`}.`);
  } else {
    const columns: readonly Column<RetiredRow>[] = [
      { header: "NAMESPACE", cell: ({ protectedVm }) => protectedVm.namespace },
      { header: "NAME", cell: ({ protectedVm }) => protectedVm.name },
      ...listRetiredColumns(Date.now()),
    ];
    printTable(session, columns.slice(scope === undefined ? 0 : 1), rows);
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
