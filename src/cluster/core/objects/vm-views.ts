/**
 * ProtectedVMs and GuestPairs as the command line and the web console show them: no field of a newer or older version makes them
 * refuse one.
 */
import { type GuestPairSpec, type GuestPairStatus } from "../../../api/guest-pair.ts";
import { type ProtectedVmConditionType } from "../../../api/conditions.ts";
import { type LiveProtectionStatus } from "../../../api/live-protection.ts";
import { type ProtectedVmSpec, type ProtectedVmStatus } from "../../../api/protected-vm.ts";
import { machineNameOf } from "../../../api/recover-from.ts";
import { type ClusterObject } from "./cluster-objects.ts";
import { type KubeCondition } from "./object-views.ts";

export type ShownVm = Omit<ClusterObject, "spec"> & {
  readonly spec?: Partial<ProtectedVmSpec>;
  readonly status?: Partial<ProtectedVmStatus>;
};
export type ShownPair = Omit<ClusterObject, "spec"> & {
  readonly spec?: Partial<GuestPairSpec>;
  readonly status?: Partial<GuestPairStatus>;
};
export type ShownSide = NonNullable<GuestPairStatus["sides"]>[number];

export function findVmCondition(vm: ShownVm, type: ProtectedVmConditionType): KubeCondition | undefined {
  return vm.status?.conditions?.find((each) => each.type === type);
}

/** Whether the status is about an earlier version of the spec. */
export const isStatusBehind = ({ metadata, status }: ShownVm): boolean =>
  status?.observedGeneration !== undefined && status.observedGeneration !== metadata.generation;

/** The live protection of a guest that is on its way; undefined once the guest has moved or was refused. */
export function findMigration({ status }: ShownVm): LiveProtectionStatus | undefined {
  const live = status?.liveProtection;
  return live?.phase === "Moved" || live?.phase === "Refused" ? undefined : live;
}

/** How much of the guest the second node has: as the copy under way tells, else the disk that is furthest behind. */
export function findSyncPercent(vm: ShownVm): number | undefined {
  const { disks = [], resync } = vm.status ?? {};
  const copy = findMigration(vm) ?? resync;
  if (copy !== undefined) {
    return copy.percent;
  }
  return disks.length === 0 ? undefined : Math.min(...disks.map(({ syncPercent }) => syncPercent));
}

/** The nodes of its sides as they are, else as they are asked for. */
export function listNodes(vm: ShownVm): readonly string[] {
  const actual = listActualNodes(vm).filter((node) => node !== undefined);
  return actual.length === 2 ? actual : (vm.spec?.placement?.nodes ?? actual);
}

function listActualNodes(vm: ShownVm): readonly (string | undefined)[] {
  const migration = findMigration(vm);
  const { primary, standby } = vm.status ?? {};
  return migration === undefined ? [primary?.node, standby?.node] : [migration.sourceNode, migration.targetNode];
}

/** A guest that existed before its protection and goes on after it. */
export const isAdopted = (vm: ShownVm): boolean => machineNameOf(vm) !== undefined;

/** What an operator tells of the way between both sides, if it tells it. */
export type SideLink = {
  readonly name: string;
  readonly alive: boolean;
  readonly carriesData?: boolean | undefined;
  readonly rttMs?: number | undefined;
};
export type BetweenSides = {
  readonly links: readonly SideLink[];
  readonly epoch: number | undefined;
  readonly lagMs: number | undefined;
};

export function findBetweenSides({ status }: ShownVm): BetweenSides {
  const told = (status ?? {}) as {
    readonly links?: readonly SideLink[];
    readonly checkpoint?: { readonly epoch?: number };
    readonly standby?: { readonly lagMs?: number };
  };
  return { links: told.links ?? [], epoch: told.checkpoint?.epoch, lagMs: told.standby?.lagMs };
}
