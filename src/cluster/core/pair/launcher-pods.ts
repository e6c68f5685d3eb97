/**
 * The pods in which agents may look for a VM's QEMU. Any pod can imitate the labels and the environment of a launcher, so the
 * operator passes on the uids that KubeVirt reports for each replica's own instance.
 *
 * They are in the GuestPair's notes and not in its spec: after a rollback an earlier operator drops them there, whereas it would
 * leave a field of the spec outdated, and newer agents would refuse every new standby.
 */
import { vmiAnnotations } from "../../../api/vmi-contract.ts";
import type { PairSide, PairView } from "../guest/pair-view.ts";
import { findOwnerSide } from "../guest/power-view.ts";
import type { Vmi } from "../objects/cluster-objects.ts";
import type { GuestNotes } from "../objects/guest-notes.ts";

/** An instance that KubeVirt has migrated also owns a few completed pods. */
const PODS_MAX = 16;

export const listActivePods = ({ status }: Vmi, node: string): readonly string[] =>
  Object.entries(status?.activePods ?? {})
    .flatMap(([uid, podNode]) => (podNode === node ? [uid] : []))
    .toSorted()
    .slice(0, PODS_MAX);

/**
 * A replica without a pod keeps its last uids: a QEMU can outlive its instance, and no other pod ever gets them. So does the
 * side that is `held`, unless it is or may become a standby: it must have no QEMU when a primary can overwrite its volumes.
 */
export function planLauncherPods(
  view: PairView,
  nowMs: number,
  held?: PairSide,
): NonNullable<GuestNotes["launcherPods"]> {
  const entries = view.sides.flatMap((side): readonly (readonly [string, readonly string[]])[] => {
    const { node, vmi } = side;
    if (isOverdueStandby(view, side, nowMs) || (side === held && side !== findOwnerSide(view))) {
      return [[node, []]];
    }
    const active = side !== held && vmi !== undefined && isReplica(vmi, view) ? listActivePods(vmi, node) : [];
    const uids = active.length > 0 ? active : view.notes.launcherPods?.[node];
    return uids === undefined ? [] : [[node, uids]];
  });
  return Object.fromEntries(entries);
}

/** KubeVirt's default grace period, and some time for it to act. */
const STANDBY_GRACE_MS = 35_000;

/**
 * A deleted standby cannot respond to the power button, so it would block a drain and its own successor for the VM's grace period,
 * which is an hour for Windows. An agent kills a standby's QEMU when it has no pod any more.
 */
function isOverdueStandby({ primary }: PairView, { vmi, report }: PairSide, nowMs: number): boolean {
  const deletedForMs = nowMs - Date.parse(vmi?.metadata.deletionTimestamp ?? "");
  return primary !== undefined && report?.role === "standby" && deletedForMs > STANDBY_GRACE_MS;
}

/** A user can create an instance with a replica's name, but not with these annotations. */
function isReplica({ metadata: { uid, annotations = {} } }: Vmi, { pair, notes: { migration } }: PairView): boolean {
  const isMigrationSource = migration !== undefined && uid === migration.instanceUid;
  return (
    isMigrationSource ||
    (annotations[vmiAnnotations.guest] === pair.spec.guest && vmiAnnotations.startedAs in annotations)
  );
}
