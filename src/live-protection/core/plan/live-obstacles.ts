/** Preflight checks for migrating a guest out of its unprotected VMI. A restart avoids all of these blockers. */
import { isTrue } from "../../../api/conditions.ts";
import { listGuestObstacles } from "../../../api/guest-obstacles.ts";
import { isWrittenDisk } from "../../../api/written-disk.ts";
import { readObjects, readText } from "../../../lib/json-merge.ts";
import { type Vmi } from "../../../cluster/core/objects/cluster-objects.ts";
import { listFetchedDisks } from "../../../cluster/core/objects/fetched-disks.ts";
import { type InstanceOutline, readPluggableParts } from "../../../cluster/core/objects/instance-outline.ts";
import { type Hindrance } from "../../../cluster/core/objects/migration-notes.ts";
import { type GuestSource, listClaimVolumes } from "../../../cluster/core/guest/guest-source.ts";
import { findFormerGuest } from "../../../cluster/core/sides/given-back.ts";

/** Returns the first blocker in the guest's spec or its VMI, if any. */
export function findLiveObstacle(source: GuestSource, instance: Vmi): Hindrance | undefined {
  const { outline } = instance;
  // A QEMU that the hook has configured aborts at the end of a migration; see SourceQemu.findBlockers.
  if (outline === undefined || findFormerGuest(instance) !== undefined) {
    return differs("it was started under an earlier protection, and still has the hook of that one");
  }
  return findSpecObstacle(source) ?? findDifference(source, outline) ?? findInstanceObstacle(outline);
}

function findSpecObstacle(source: GuestSource): Hindrance | undefined {
  const onPod = listGuestObstacles(source.spec).find(({ code }) => code === "AddressBelongsToPod");
  if (onPod !== undefined) {
    return { reason: "PodNetwork", message: onPod.message };
  }
  const disk = findUncopiedDisk(source);
  const message = `disk ${disk ?? ""} is read-only and on a volume, so it is not copied, and the VM would read zeros from it`;
  return disk === undefined ? undefined : { reason: "DiskNotCopied", message };
}

function findUncopiedDisk(source: GuestSource): string | undefined {
  const onClaims = listClaimVolumes(source).map((volume) => readText(volume, "name"));
  const fetched = listFetchedDisks(source);
  return readObjects(source.spec, "domain", "devices", "disks")
    .filter((disk) => !isWrittenDisk(disk))
    .map((disk) => readText(disk, "name") ?? "")
    .find((name) => onClaims.includes(name) && !fetched.has(name));
}

const SIZES = ["sockets", "threadsPerSocket", "memoryBytes"] as const;

const differs = (message: string): Hindrance => ({ reason: "InstanceDiffers", message });

/** The other side is made from the template, so the guest would lose or gain whatever differs. */
function findDifference({ spec, virtualMachine }: GuestSource, outline: InstanceOutline): Hindrance | undefined {
  const wanted = readPluggableParts(spec);
  const device =
    sayUnequal("volume", outline.volumes, wanted.volumes) ??
    sayUnequal("interface", outline.interfaces, wanted.interfaces);
  if (device !== undefined) {
    return differs(device);
  }
  if (outline.isResized || SIZES.some((size) => outline[size] !== wanted[size])) {
    return differs("its CPUs or its memory were changed since it was started");
  }
  return isTrue(virtualMachine?.status?.conditions, "RestartRequired")
    ? differs("its VirtualMachine was changed since it was started (condition RestartRequired); revert the change")
    : undefined;
}

function sayUnequal(what: string, running: readonly string[], wanted: readonly string[]): string | undefined {
  const extra = running.find((name) => !wanted.includes(name));
  if (extra !== undefined) {
    return `it runs with ${what} ${extra}, which is not in its VirtualMachine; add it there, or unplug it`;
  }
  const missing = wanted.find((name) => !running.includes(name));
  return missing === undefined
    ? undefined
    : `it runs without ${what} ${missing} of its VirtualMachine; plug it in, or remove it there`;
}

function findInstanceObstacle({ cpuModel, isMigrating, isPaused }: InstanceOutline): Hindrance | undefined {
  if (cpuModel === "host-passthrough") {
    return {
      reason: "NoTargetNode",
      message: "it uses the CPU of its node (host-passthrough), which no other node can provide",
    };
  }
  if (isMigrating) {
    return { reason: "MigrationBlocked", message: "KubeVirt is migrating it; wait until that has ended" };
  }
  return isPaused ? { reason: "GuestPaused", message: "it is paused; resume it (virtctl unpause)" } : undefined;
}
