/** The part of `spec.hardware` that waits for a restart, and the checks that it has to pass before the VM is stopped for it. */
import { DISK_BYTES_MAX, POD_NETWORK } from "../../../api/hardware-limits.ts";
import type { HardwareSpec } from "../../../api/hardware-spec.ts";
import { applyMasquerade } from "../../../api/pod-network.ts";
import { isSameJson, type Json, asText } from "../../../lib/json-merge.ts";
import { parseQuantity } from "../../../lib/quantity.ts";
import { findNetworkChangeRefusal } from "../../../cluster/core/guest/guest-networks.ts";
import { type GuestSource, listWritableVolumes, readGuestSource } from "../../../cluster/core/guest/guest-source.ts";
import type { PairView } from "../../../cluster/core/guest/pair-view.ts";
import type { Action, Observed } from "../../../cluster/core/guest/plan-types.ts";
import { buildResizedSpec, readAppliedHardware } from "../../../cluster/core/guest/resized-spec.ts";
import { readMemorySize } from "../../../cluster/core/objects/guest-size.ts";
import { listHardwareChanges } from "../../../cluster/core/objects/hardware-changes.ts";
import { expandSpec, hasPresets, pinPresets } from "../../../cluster/core/objects/spec-expansion.ts";
import { formatBlockers, listTemplateBlockers } from "../../../cluster/core/objects/template-blockers.ts";
import { readHardware, readItemName } from "../../../cluster/core/objects/vm-hardware.ts";
import type { GuestContext } from "../../../cluster/core/pair/pair-spec.ts";
import { findSideMismatch } from "../../../cluster/core/pair/replica-fit.ts";
import { findRestartBlocker } from "../../../cluster/core/sides/start-check.ts";
import { findAttachProblem } from "../../../cluster/core/sides/detached-volumes.ts";
import { listCdDriveChanges } from "../cd/drive-presence.ts";
import { planAddedClaims } from "./added-claims.ts";
import { findChangedClaim, planAttachedClaims } from "./attached-claims.ts";
import type { VmSpec } from "../../../api/kube-types.ts";

export type PendingChange = {
  /** Empty if no restart is needed. */
  readonly changes: readonly string[];
  /** What is wrong with the request, and the fix. */
  readonly problem?: string | undefined;
  /** These create the claims of new disks, and of the copies of attached ones. */
  readonly actions: readonly Action[];
};

function listChanges(observed: Observed): readonly string[] {
  const [applied, requested] = [readAppliedHardware(observed), observed.protectedVm.spec.hardware];
  return isSameJson(applied, requested)
    ? []
    : listHardwareChanges(buildResizedSpec(observed, applied), buildResizedSpec(observed, requested));
}

/** The spec after the restart, if KubeVirt has to expand it for the checks. */
export function findPendingPresets(observed: Observed): Json | undefined {
  const spec = listChanges(observed).length === 0 ? {} : buildResizedSpec(observed, observed.protectedVm.spec.hardware);
  return hasPresets(spec) ? pinPresets(spec, observed.virtualMachine?.status) : undefined;
}

export function findPendingChange(context: GuestContext, view: PairView): PendingChange {
  const { observed } = context;
  const { hardware } = observed.protectedVm.spec;
  const changes = [...listChanges(observed), ...listCdDriveChanges(observed, view)];
  if (hardware === undefined && changes.length === 0) {
    return { changes, actions: [] };
  }
  const spec = buildResizedSpec(observed, hardware);
  const invalid = findInvalidSize(spec, hardware) ?? findInvalidDevice(spec, hardware) ?? findChangedClaim(observed);
  return invalid !== undefined || changes.length === 0
    ? { changes, problem: invalid, actions: [] }
    : { changes, ...checkChange(context, view, spec) };
}

function checkChange(context: GuestContext, view: PairView, spec: VmSpec): Omit<PendingChange, "changes"> {
  const { observed, source } = context;
  const { pendingExpansion: result } = observed;
  if (result !== undefined && result.tag !== "expanded") {
    return { problem: result.message, actions: [] };
  }
  const next = readGuestSource(expandSpec(spec, result?.expansion ?? source.expansion), source.virtualMachine);
  const problem =
    findBlocker(context, next) ??
    findSmallNode(view, next) ??
    findUnfitNode(observed, view, next) ??
    findAttachProblem(context, view, next);
  const plans =
    problem === undefined
      ? [planAddedClaims, planAttachedClaims].map((plan) => plan(context, view, next))
      : [{ problem, actions: [] }];
  return plans.find((plan) => plan.problem !== undefined) ?? { actions: plans.flatMap(({ actions }) => actions) };
}

function findInvalidSize(spec: VmSpec, { cpus, memory, instancetype }: HardwareSpec = {}): string | undefined {
  if (spec.instancetype === undefined) {
    return instancetype === undefined
      ? undefined
      : "spec.hardware.instancetype: the VM has no instance type; set cpus and memory instead";
  }
  return (cpus ?? memory) === undefined
    ? undefined
    : "spec.hardware: the VM's instance type sets its CPUs and memory; set instancetype instead";
}

function findInvalidDevice(spec: VmSpec, { disks = [], interfaces = [] }: HardwareSpec = {}): string | undefined {
  const hardware = readHardware(spec);
  const growable = listWritableVolumes(readGuestSource(spec, undefined)).map(readItemName);
  const present = disks.filter(({ state }) => state !== "Absent");
  const isIn = (items: readonly { readonly name: string }[], name: string): boolean =>
    items.some((each) => each.name === name);
  return [
    ...present
      .filter(({ name }) => !isIn(hardware.disks, name))
      .map(({ name }) => `disks: new disk ${name} needs a size or a claimName`),
    ...present
      .filter(({ cdrom, claimName }) => cdrom === true && claimName === undefined)
      .map(({ name }) => `disks: CD ${name} needs a claimName`),
    ...present
      .filter(({ name, size }) => size !== undefined && !growable.includes(name))
      .map(({ name }) => `disks: ${name} cannot grow, because it is not a writable disk on a claim`),
    ...present
      .filter(({ size = "" }) => (parseQuantity(size) ?? 0) > DISK_BYTES_MAX)
      .map(({ name }) => `disks: ${name} must not be larger than 64Ti`),
    ...(disks.length > 0 && hardware.disks.length === 0 ? ["disks: the VM needs a disk"] : []),
    ...interfaces
      .filter(({ name, state }) => state !== "Absent" && !isIn(hardware.nics, name))
      .map(({ name }) => `interfaces: new interface ${name} needs a network`),
    ...hardware.nics
      .filter(({ network }) => network === POD_NETWORK)
      .slice(1)
      .map(({ name }) => `interfaces: ${name} needs another network, because only one can be on the pod network`),
  ].map((problem) => `spec.hardware.${problem}`)[0];
}

function findBlocker({ observed, source }: GuestContext, next: GuestSource): string | undefined {
  const spec = applyMasquerade(next.spec, observed.protectedVm.spec.allowMasquerade);
  return (
    formatBlockers(
      listTemplateBlockers({ metadata: { annotations: next.annotations }, spec }, observed.settings.hookMode),
    ) ?? findNetworkChangeRefusal(observed, source, { ...next, spec })
  );
}

/** Finds a node that cannot schedule the new hardware. The VM boots with that only if both replicas fit. */
function findUnfitNode(observed: Observed, view: PairView, next: GuestSource): string | undefined {
  const [[first, second], context] = [view.sides, { observed, source: next }];
  const mismatch = findSideMismatch(context, first) ?? findSideMismatch(context, second, first);
  const problem =
    mismatch === undefined ? findRestartBlocker(observed, view, next) : `the VM could not start again: ${mismatch}`;
  return problem === undefined ? undefined : `spec.hardware: ${problem}`;
}

function findSmallNode({ sides }: PairView, { spec }: GuestSource): string | undefined {
  const memory = readMemorySize(spec) ?? "";
  const pageSize = asText(spec.domain?.memory?.hugepages?.pageSize);
  const resource = pageSize === undefined ? "memory" : `hugepages-${pageSize}`;
  const small = sides.find(
    ({ state }) =>
      (parseQuantity(state.node?.status?.allocatable?.[resource] ?? "") ?? Infinity) < (parseQuantity(memory) ?? 0),
  );
  return small && `spec.hardware: node ${small.node} cannot allocate ${memory} of ${resource}; request less`;
}
