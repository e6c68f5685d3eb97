/** Loose ProtectedVM and GuestPair types for the CLI and the console, which must tolerate objects from other versions. */
import type { GuestPairSpec, GuestPairStatus } from "../../../api/guest-pair.ts";
import type { ProtectedVmConditionType } from "../../../api/conditions.ts";
import type { LiveProtectionStatus } from "../../../api/live-protection.ts";
import type { ProtectedVmSpec, ProtectedVmStatus } from "../../../api/protected-vm.ts";
import { virtualMachineNameOf } from "../../../api/recover-from.ts";
import type { ClusterObject } from "./cluster-objects.ts";
import type { KubeCondition } from "./object-views.ts";
import { parseQuantity } from "../../../lib/quantity.ts";

export type ProtectedVmView = Omit<ClusterObject, "spec"> & {
  readonly spec?: Partial<ProtectedVmSpec>;
  readonly status?: Partial<ProtectedVmStatus>;
};
export type GuestPairView = Omit<ClusterObject, "spec"> & {
  readonly spec?: Partial<GuestPairSpec>;
  readonly status?: Partial<GuestPairStatus>;
};
export type SideStatusView = NonNullable<GuestPairStatus["sides"]>[number];

/** A stopped VM of a Helm release may have no Ready, which then follows from Running. */
export function findVmCondition(
  vm: { readonly status?: ProtectedVmView["status"] | undefined },
  type: ProtectedVmConditionType,
): KubeCondition | undefined {
  const found = vm.status?.conditions?.find((each) => each.type === type);
  if (found !== undefined || type !== "Ready") {
    return found;
  }
  const running = findVmCondition(vm, "Running");
  return running === undefined || running.status === "True"
    ? undefined
    : { ...running, type, ...(running.status === "False" && { reason: "NotRunning" }) };
}

/** True if the status describes an earlier generation of the spec. */
export const isStatusBehind = ({ metadata, status }: ProtectedVmView): boolean =>
  status?.observedGeneration !== undefined && status.observedGeneration !== metadata.generation;

/** Returns the live protection in progress, or undefined once it has completed or was refused. */
export function findMigration({ status }: ProtectedVmView): LiveProtectionStatus | undefined {
  const live = status?.liveProtection;
  return live?.phase === "Moved" || live?.phase === "Refused" ? undefined : live;
}

/** Returns the progress of the current migration or resync. The disks' percentages are no substitute: they count unchanged data. */
export const findSyncPercent = (vm: ProtectedVmView): number | undefined =>
  (findMigration(vm) ?? vm.status?.resync)?.percent;

/** Lists the actual nodes, falling back to the requested ones. */
export function listNodes(vm: ProtectedVmView): readonly string[] {
  const actual = listActualNodes(vm).filter((node) => node !== undefined);
  return actual.length === 2 ? actual : (vm.spec?.placement?.nodes ?? actual);
}

function listActualNodes(vm: ProtectedVmView): readonly (string | undefined)[] {
  const migration = findMigration(vm);
  const { primary, standby } = vm.status ?? {};
  return migration === undefined ? [primary?.node, standby?.node] : [migration.sourceNode, migration.targetNode];
}

/** True for a guest whose VirtualMachine exists independently of its protection. */
export const isAdopted = (vm: ProtectedVmView): boolean => virtualMachineNameOf(vm) !== undefined;

/** Status of a replication link, as reported by the operator. */
export type SideLink = {
  readonly name: string;
  readonly alive: boolean;
  readonly carriesData?: boolean | undefined;
  readonly rttMs?: number | undefined;
};
export type ReplicationSummary = {
  readonly links: readonly SideLink[];
  readonly epoch: number | undefined;
  readonly lagMs: number | undefined;
};

export function readReplicationSummary({ status }: ProtectedVmView): ReplicationSummary {
  const reported = (status ?? {}) as {
    readonly links?: readonly SideLink[];
    readonly checkpoint?: { readonly epoch?: number };
    readonly standby?: { readonly lagMs?: number };
  };
  return { links: reported.links ?? [], epoch: reported.checkpoint?.epoch, lagMs: reported.standby?.lagMs };
}

type VmSize = { readonly cpus: number; readonly memoryBytes: number; readonly storageBytes: number };

export function readVmSize(vm: { readonly status?: ProtectedVmView["status"] }): VmSize | undefined {
  const { cpus, memory = "", disks = [] } = vm.status?.hardware ?? {};
  const storageBytes = disks.reduce((sum, { bytes = 0 }) => sum + bytes, 0);
  return cpus === undefined ? undefined : { cpus, memoryBytes: parseQuantity(memory) ?? 0, storageBytes };
}
