/** `snapshot` and `restore`: named recovery points, and rolling a VM back to a point or copying a disk from it. */
import type { ListedSnapshot } from "../../../api/snapshot-schemas.ts";
import type { ProtectedVmView } from "../../../cluster/core/objects/vm-views.ts";
import { formatAge } from "../../../lib/age.ts";
import { usageError } from "../../../lib/cli-failure.ts";
import { type Column, formatTable } from "../../../lib/table.ts";
import { encodeOutput } from "../../../platform/kube/object-text.ts";
import { resolveRestoreTarget } from "../../core/restore-target.ts";
import {
  defaultSnapshotName,
  listSnapshots,
  offerClaimCopy,
  offerRestore,
  offerSnapshot,
  offerSnapshotDeletion,
  type SnapshotOffer,
} from "../../core/snapshot-changes.ts";
import { readNamespace, readVm, type Session } from "../shell/session.ts";
import { readUsername } from "./run-changes.ts";
import { submitChange } from "./submit-change.ts";
import { isClaimName } from "../../../api/hardware-limits.ts";

export async function runSnapshot(session: Session): Promise<number> {
  const { names, switches } = session.invocation;
  const [vmName = "", name] = names;
  if (switches.has("list") && name !== undefined) {
    throw usageError("snapshot --list takes only the VM's NAME");
  }
  if (switches.has("delete") && name === undefined) {
    throw usageError(
      `snapshot --delete needs the snapshot, as in: kubectl twinrun snapshot ${vmName} before-patch --delete`,
    );
  }
  const vm = await readVm(session, await readNamespace(session), vmName);
  if (switches.has("list")) {
    printSnapshots(session, vm);
    return 0;
  }
  const offer = switches.has("delete") ? offerSnapshotDeletion : offerSnapshot;
  const change = offer(vm, name ?? defaultSnapshotName(Date.now()), new Date().toISOString());
  return submit(session, vm, change, switches.has("delete"));
}

export async function runRestore(session: Session): Promise<number> {
  const { names, texts } = session.invocation;
  const [[vmName = "", typed = ""], claim, disk] = [names, texts.get("to-claim"), texts.get("disk")];
  if (disk !== undefined && (claim === undefined || !isClaimName(disk))) {
    throw usageError("--disk names one disk for --to-claim; without --to-claim, a restore rolls back all disks");
  }
  const vm = await readVm(session, await readNamespace(session), vmName);
  const { target, notes } = resolveRestoreTarget(vm, typed, Date.now());
  for (const note of notes) {
    session.terminal.log(note);
  }
  const id = new Date().toISOString();
  return claim === undefined
    ? submit(session, vm, offerRestore(vm, target, id), true)
    : submit(session, vm, offerClaimCopy(vm, { target, claim, disk }, id), false);
}

async function submit(
  session: Session,
  vm: ProtectedVmView,
  offer: SnapshotOffer,
  isDestructive: boolean,
): Promise<number> {
  const { name, namespace = "" } = vm.metadata;
  const change = { ...offer, patch: offer.patchBy(await readUsername(session)) };
  return submitChange(session, vm, change, { isDestructive, statusCommand: `snapshot ${name} -n ${namespace} --list` });
}

const COLUMNS: readonly Column<ListedSnapshot>[] = [
  { header: "SNAPSHOT", cell: ({ name }) => name },
  { header: "POINT", cell: ({ point }) => String(point) },
  { header: "TIME", cell: ({ at }) => at.replace(/[.]\d+Z$/, "Z") },
  { header: "AGE", cell: ({ at }) => formatAge(Date.now() - Date.parse(at)) },
  { header: "KIND", cell: ({ kind, damaged }) => (damaged === true ? `${kind}, damaged` : kind) },
];

function printSnapshots({ invocation, terminal }: Session, vm: ProtectedVmView): void {
  const [snapshots, request] = [listSnapshots(vm), vm.status?.snapshots?.request];
  const output = invocation.texts.get("output");
  if (output === "json" || output === "yaml") {
    terminal.print([encodeOutput({ protectedVm: vm.metadata.name, snapshots, request }, output)]);
    return;
  }
  if (snapshots.length === 0) {
    terminal.log(`No snapshot of ${vm.metadata.name} is known.`);
  } else {
    terminal.print(
      formatTable(COLUMNS, snapshots, { palette: terminal.paint, noHeaders: invocation.switches.has("no-headers") }),
    );
  }
  if (request !== undefined) {
    const by = request.requestedBy === undefined ? "" : ` by ${request.requestedBy}`;
    terminal.log(`Latest request: ${request.action} ${request.target}${by} (${request.phase}): ${request.message}`);
  }
}
