/** `snapshot` and `restore`: named recovery points, and rolling a VM back to a point or copying a disk from it. */
import type { ListedSnapshot } from "../../../api/snapshot-schemas.ts";
import type { ProtectedVmView } from "../../../cluster/core/objects/vm-views.ts";
import { formatAge } from "../../../lib/age.ts";
import { usageError } from "../../../lib/cli-failure.ts";
import type { Column } from "../../../lib/table.ts";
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
import { type Session, readUsername, type Command, readNamedVm } from "../shell/session.ts";
import { submitChange } from "./submit-change.ts";
import { isClaimName } from "../../../api/hardware-limits.ts";
import { pickFlags, SHARED_FLAGS } from "../shell/command.ts";
import { printStructured, printTable } from "../shell/output.ts";

const SNAPSHOT_FLAGS = {
  list: { help: "list the VM's snapshots" },
  delete: { help: "delete the snapshot" },
  ...pickFlags("output", "no-headers", "yes", "wait", "timeout"),
} as const;

export const SNAPSHOT_COMMAND: Command = {
  summary: "take, list or delete named recovery points of a VM",
  usage: "NAME [SNAPSHOT]",
  arguments: { min: 1, max: 2, completes: "protectedVm" },
  flags: SNAPSHOT_FLAGS,
  outputs: ["table", "json", "yaml"],
  waits: { isDefault: true, until: "the vault has confirmed it", timeoutMs: 30 * 60_000 },
  details: [
    "A snapshot is a recovery point of the VM's disks that the vault retains until you delete it. The VM keeps " +
      "running and stays protected. The default name contains the current time.",
    "A VM without a DRPolicy needs the chart value snapshots.enabled. Its first snapshot copies all disks, and sets " +
      "spec.disasterRecovery.",
  ],
  examples: [
    { line: "snapshot web before-patch", summary: "returns when the vault has stored it" },
    { line: "snapshot web --list", summary: "also shows the progress of a restore" },
    { line: "snapshot web before-patch --delete", summary: "when you no longer need it" },
  ],
  run: runSnapshot,
};

const RESTORE_FLAGS = {
  "to-claim": { value: "CLAIM", help: "restore one disk into this new claim, and leave the VM as it is" },
  disk: { ...SHARED_FLAGS.disk, help: "with --to-claim: the disk to restore (default: the first)" },
  ...pickFlags("yes", "wait", "timeout"),
} as const;

export const RESTORE_COMMAND: Command = {
  summary: "roll a VM's disks back to a snapshot or recovery point, or copy one into a new claim",
  usage: "NAME SNAPSHOT|POINT|TIME",
  arguments: { min: 2, max: 2, completes: "protectedVm" },
  flags: RESTORE_FLAGS,
  waits: { isDefault: true, until: "the VM or the claim is restored", timeoutMs: 120 * 60_000 },
  details: [
    "The VM is shut down, and its present disks are saved as a snapshot. Then the blocks that differ are copied from " +
      "the vault, and the VM boots. A stopped VM stays stopped. A vault at another site must allow restores.",
    "With --to-claim the VM runs on unchanged, and one disk is copied from this cluster's vault: --disk, or the first.",
  ],
  examples: [
    { line: "restore web before-patch", summary: "asks you to type the VM's name first" },
    {
      line: "restore web 14:05",
      summary: "the last point before this local time; also 2h (ago), or 2027-01-31T08:30Z",
    },
    { line: "restore web before-patch --to-claim web-old", summary: "to get single files back" },
    { line: "restore web 812", summary: "a point that `recovery points web` lists" },
  ],
  run: runRestore,
};

async function runSnapshot(session: Session<typeof SNAPSHOT_FLAGS>): Promise<number> {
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
  const vm = await readNamedVm(session);
  if (switches.has("list")) {
    printSnapshots(session, vm);
    return 0;
  }
  const offer = switches.has("delete") ? offerSnapshotDeletion : offerSnapshot;
  const change = offer(vm, name ?? defaultSnapshotName(Date.now()), new Date().toISOString());
  return submit(session, vm, change, switches.has("delete"));
}

async function runRestore(session: Session<typeof RESTORE_FLAGS>): Promise<number> {
  const { names, texts } = session.invocation;
  const [[, typed = ""], claim, disk] = [names, texts.get("to-claim"), texts.get("disk")];
  if (disk !== undefined && (claim === undefined || !isClaimName(disk))) {
    throw usageError("--disk names one disk for --to-claim; without --to-claim, a restore rolls back all disks");
  }
  const vm = await readNamedVm(session);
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

function printSnapshots(session: Session, vm: ProtectedVmView): void {
  const { terminal } = session;
  const [snapshots, request] = [listSnapshots(vm), vm.status?.snapshots?.request];
  if (printStructured(session, { protectedVm: vm.metadata.name, snapshots, request })) {
    return;
  }
  if (snapshots.length === 0) {
    terminal.log(`No snapshot of ${vm.metadata.name} is known.`);
  } else {
    printTable(session, COLUMNS, snapshots);
  }
  if (request !== undefined) {
    const by = request.requestedBy === undefined ? "" : ` by ${request.requestedBy}`;
    terminal.log(`Latest request: ${request.action} ${request.target}${by} (${request.phase}): ${request.message}`);
  }
}
