/**
 * Copies a guest's disks out of their volumes.
 *
 * It reads from the side that runs the guest or ran it last, because the other has only the acknowledged writes. A
 * running guest is pre-copied until few changes remain, then paused, compared in full, and resumed.
 */
import { virtualMachineNameOf } from "../../api/recover-from.ts";
import type { RetiredVolume } from "../../api/retired-volumes.ts";
import type { ProtectedVmView, GuestPairView } from "../../cluster/core/objects/vm-views.ts";
import { formatImageBytes } from "../core/image-limits.ts";
import { findObject, kinds, listObjects } from "../../platform/kube/cluster-reader.ts";
import { hasKubeCode } from "../../platform/kube/kube-failure.ts";
import type { KubeObject, ObjectRef } from "../../platform/kube/kube-object.ts";
import { present } from "../../lib/assert.ts";
import { CliFailure, usageError } from "../../lib/cli-failure.ts";
import { type Json, readObject, readPath, mergeJson } from "../../lib/json-merge.ts";
import { valueOr } from "../../lib/known.ts";
import { type BlockTarget, copyBlocks, type CopyProgress } from "./block-copy.ts";
import {
  assertNotRestarted,
  chooseDisks,
  type CurrentSide,
  decideCurrentSide,
  type StoppedGuestState,
  type GuestDisk,
  listGuestDisks,
} from "./export-plan.ts";
import { tryReadPair, readVm } from "../../cluster/informers/guest-reading.ts";
import { assertStillRetired, chooseRetiredVolumes, listContentWarnings, toGuestDisk } from "./retired-export.ts";
import { removeTransferPod, type TransferPod } from "./transfer-pod.ts";
import type { TransferSession } from "./transfer-session.ts";
import { transfer } from "./volume-transfer.ts";
import { FIRMWARE_DISK } from "../../lib/firmware-image.ts";
import { STATE_CLAIM_LABEL, hasPersistentState, STATE_VOLUME } from "../../cluster/core/objects/persistent-state.ts";
import { expandSpec, hasPresets } from "../../cluster/core/objects/spec-expansion.ts";
import { parseNotes } from "../../cluster/core/objects/guest-notes.ts";
import { applyHardware } from "../../cluster/core/objects/hardware-changes.ts";

export type FoundExport = {
  readonly vm: ProtectedVmView;
  readonly side: CurrentSide;
  /** The guest's spec, written as in a VirtualMachine. */
  readonly machine: Json;
  /** The disks to export. */
  readonly disks: readonly GuestDisk[];
  /** Set if the disks are these retired volumes. `side` is then their former replica. */
  readonly retired?: readonly RetiredVolume[];
};

/** Finds the volumes to read. Throws a CliFailure that says what to do. */
export async function findExport(
  session: TransferSession,
  { namespace, name }: { readonly namespace: string; readonly name: string },
  isOva: boolean,
): Promise<FoundExport> {
  const { switches, texts } = session.invocation;
  const vm = await readVm(session, namespace, name);
  const pair = await tryReadPair(session, vm);
  const claim = texts.get("retired");
  if (claim !== undefined) {
    return findRetiredExport(session, { vm, pair: valueOr(pair, undefined), claim, isOva });
  }
  const side = decideCurrentSide(vm, pair, switches.has("live"));
  const machine = await applyPresets(
    session,
    applyDiskOverrides(await readMachine(session, vm), vm),
    side,
    valueOr(pair, undefined),
  );
  const all = listGuestDisks({ vm, pair: valueOr(pair, undefined), side, machine });
  const disks = chooseDisks(all, texts.get("disk"), isOva);
  const isPersistent = hasPersistentState(readObject(machine, "template", "spec"));
  if (isPersistent) {
    session.terminal.log(isOva ? OVA_HAS_KEYS : IMAGE_HAS_NO_KEYS);
  }
  return {
    vm,
    side,
    machine,
    disks: isPersistent && isOva ? [...disks, await findFirmwareVolume(session, side)] : disks,
  };
}

type RetiredQuery = {
  readonly vm: ProtectedVmView;
  readonly pair: GuestPairView | undefined;
  readonly claim: string;
  readonly isOva: boolean;
};

/** No replica writes to a retired volume, so the VM's state does not matter. */
async function findRetiredExport(
  session: TransferSession,
  { vm, pair, claim, isOva }: RetiredQuery,
): Promise<FoundExport> {
  if (session.invocation.texts.get("disk") !== undefined) {
    throw usageError("--retired selects the volume: omit --disk");
  }
  const machine = expandSpec(await readMachine(session, vm), pair && parseNotes(pair)?.expansion);
  const retired = chooseRetiredVolumes(vm, machine, claim, isOva);
  const { node = "", namespace, replica = "" } = present(retired[0], "a retired volume");
  for (const warning of listContentWarnings(retired)) {
    session.terminal.log(warning);
  }
  const disks = retired.map(toGuestDisk);
  if (disks.at(-1)?.disk === FIRMWARE_DISK) {
    session.terminal.log(OVA_HAS_KEYS);
  }
  return { vm, side: { node, vmi: { namespace, name: replica }, isRunning: false }, machine, disks, retired };
}

const OVA_HAS_KEYS =
  "the OVA includes the UEFI variables and TPM state, which can unlock encrypted disks: store it securely";
const IMAGE_HAS_NO_KEYS = "a disk image has no UEFI variables or TPM state: export an OVA to include them";

async function findFirmwareVolume(
  session: TransferSession,
  { vmi: { namespace, name } }: CurrentSide,
): Promise<GuestDisk> {
  const labelSelector = `${STATE_CLAIM_LABEL}=${name}`;
  const claims = await listObjects<KubeObject>(session, kinds.claim, { namespace, labelSelector });
  const existing = claims.filter(({ metadata }) => metadata.deletionTimestamp === undefined);
  // If KubeVirt has created a claim next to the operator's, it uses its own.
  const found = existing.find(({ metadata }) => !metadata.name.startsWith(STATE_VOLUME)) ?? existing[0];
  // Earlier releases of KubeVirt set no label, and used a fixed name.
  return { disk: FIRMWARE_DISK, namespace, claim: found?.metadata.name ?? `${STATE_CLAIM_LABEL}-${name}` };
}

/** A preference may be all that gives the VM its TPM. Tenants cannot read the pair's expansion, but their running VMI has it. */
async function applyPresets(
  session: TransferSession,
  machine: Json,
  side: CurrentSide,
  pair: GuestPairView | undefined,
): Promise<Json> {
  const expansion = pair && parseNotes(pair)?.expansion;
  if (expansion !== undefined || !hasPresets(machine)) {
    return expandSpec(machine, expansion);
  }
  const instance = await findObject(session, { kind: kinds.vmi, ...side.vmi });
  return mergeJson(machine, { template: { spec: { domain: readObject(instance, "spec", "domain") } } });
}

/** A template lacks the disks that a resize has added. Only the status shows which overrides have taken effect. */
function applyDiskOverrides(machine: Json, { metadata, spec, status }: ProtectedVmView): Json {
  const present = status?.hardware?.disks?.map(({ name }) => name);
  const disks = spec?.hardware?.disks?.filter(({ name, state }) => present?.includes(name) === (state !== "Absent"));
  return disks === undefined || spec?.virtualMachineTemplate === undefined
    ? machine
    : applyHardware(machine, { disks }, { name: metadata.name, isTemplate: true });
}

async function readMachine(session: TransferSession, { metadata, spec }: ProtectedVmView): Promise<Json> {
  const name = virtualMachineNameOf({ metadata, spec });
  if (name === undefined) {
    return readObject(spec, "virtualMachineTemplate", "spec");
  }
  const { namespace } = metadata;
  const found = await findObject<KubeObject & { readonly spec?: Json }>(session, {
    kind: kinds.virtualMachine,
    namespace,
    name,
  });
  return found?.spec ?? {};
}

/** Calls `copy` with the destination of a disk, which retains the data of earlier passes and attempts. */
export type DiskSink = (
  disk: string,
  bytes: number,
  copy: (target: BlockTarget) => Promise<CopyProgress>,
) => Promise<CopyProgress>;

export type ExportCopyOptions = FoundExport & {
  /** The image of the pods that hold the volumes. */
  readonly image: string;
  readonly sink: DiskSink;
  /** Called when the guest is paused or resumed. */
  readonly onPause?: (isPaused: boolean) => void;
};

/** Resolves when the destination has a consistent copy of all disks. */
export async function copyDisks(session: TransferSession, options: ExportCopyOptions): Promise<void> {
  const { vm, side, disks, retired } = options;
  const { namespace = "", name } = vm.metadata;
  const targets: DiskCopy[] = [];
  try {
    const stopped = side.isRunning || retired !== undefined ? undefined : await readStoppedState(session, vm, side);
    for (const disk of disks) {
      const target = await prepareCopy(session, options, disk);
      targets.push(target);
      await copyOnce(session, target);
    }
    if (retired !== undefined) {
      assertStillRetired(await readVm(session, namespace, name), retired);
    } else if (stopped === undefined) {
      await copyPaused(session, options, targets);
    } else {
      const now = await readVm(session, namespace, name);
      const sideNow = decideCurrentSide(now, await tryReadPair(session, now), false);
      assertNotRestarted(name, stopped, await readStoppedState(session, vm, sideNow));
    }
  } finally {
    for (const { pod } of targets) {
      await removeTransferPod(session, pod.volume);
    }
  }
}

async function readStoppedState(
  session: TransferSession,
  vm: ProtectedVmView,
  side: CurrentSide,
): Promise<StoppedGuestState> {
  const instance = await findObject(session, { kind: kinds.vmi, ...side.vmi });
  const pair = valueOr(await tryReadPair(session, vm), undefined);
  return { side, instance: instance?.metadata.uid, cycle: pair?.spec?.power?.cycle };
}

type DiskCopy = { readonly disk: string; readonly pod: TransferPod; readonly sink: DiskSink };

async function prepareCopy(
  session: TransferSession,
  { side, image, sink }: ExportCopyOptions,
  { disk, namespace, claim }: GuestDisk,
): Promise<DiskCopy> {
  const found = await findObject(session, { kind: kinds.claim, namespace, name: claim });
  if (found === undefined) {
    throw new CliFailure(
      "Failed",
      `there is no claim ${namespace}/${claim}, on which ${disk} should be; see: kubectl twinrun doctor`,
    );
  }
  const firmware = disk === FIRMWARE_DISK ? "any" : undefined;
  const volume = { namespace, claim, isBlock: readPath(found, "spec", "volumeMode") === "Block", firmware } as const;
  // While the guest runs, a volume that only one node can use is read on that node.
  return { disk, sink, pod: { volume, access: "read", image, node: side.isRunning ? side.node : undefined } };
}

function copyOnce(session: TransferSession, { disk, pod, sink }: DiskCopy): Promise<CopyProgress> {
  return transfer(session, {
    pod,
    bytes: 0,
    copy: (source, onProgress) =>
      sink(disk, source.bytes, (target) => copyBlocks({ source, target, signal: session.signal, onProgress })),
  });
}

/** A running guest's disk is copied in passes, until a pass finds few changes, or no fewer than the pass before. */
const PASSES_MAX = 4;
const CONVERGED_BYTES = 64 * 2 ** 20;

async function copyPaused(
  session: TransferSession,
  options: ExportCopyOptions,
  targets: readonly DiskCopy[],
): Promise<void> {
  const { side } = options;
  const { terminal, signal } = session;
  for (let [pass, previousBytes] = [1, Infinity]; pass < PASSES_MAX; pass += 1) {
    const changed = await copyAll(session, targets);
    terminal.log(`${formatImageBytes(changed)} had changed meanwhile`);
    if (changed <= CONVERGED_BYTES || changed > previousBytes / 2) {
      break;
    }
    previousBytes = changed;
  }
  await callVmiSubresource(session, side, "pause").catch(async (error: unknown) => {
    await assertSameSide(session, options);
    throw error;
  });
  options.onPause?.(true);
  const pausedAtMs = performance.now();
  try {
    signal.throwIfAborted();
    await copyAll(session, targets);
  } finally {
    await resume(session, options);
    options.onPause?.(false);
  }
  await assertSameSide(session, options);
  terminal.log(`the VM was paused for ${((performance.now() - pausedAtMs) / 1_000).toFixed(1)} s`);
}

async function copyAll(session: TransferSession, targets: readonly DiskCopy[]): Promise<number> {
  let bytes = 0;
  for (const target of targets) {
    bytes += (await copyOnce(session, target)).sentBytes;
  }
  return bytes;
}

/** Resumes the guest also after ^C: the guest would otherwise stay paused. */
async function resume(session: TransferSession, options: ExportCopyOptions): Promise<void> {
  const uncancellable = { ...session, call: {} };
  const { side, vm } = options;
  await callVmiSubresource(uncancellable, side, "unpause").catch(async (cause: unknown) => {
    // A takeover may have resumed it.
    await assertSameSide(uncancellable, options);
    const { namespace, name } = side.vmi;
    const message = `${vm.metadata.name} is still paused: resume it with: virtctl unpause vmi ${name} -n ${namespace}`;
    throw new CliFailure("Failed", message, { cause });
  });
}

/** Resumes a guest that an earlier attempt may have left paused. KubeVirt refuses that for one that is not paused. */
export async function ensureUnpaused(session: TransferSession, side: CurrentSide): Promise<void> {
  await callVmiSubresource(session, side, "unpause").catch((error: unknown) => {
    if (!hasKubeCode(error, "Conflict", "Refused", "NotFound")) {
      throw error;
    }
  });
}

/** All blocks must come from the same side, from the first to the last. */
async function assertSameSide(
  session: TransferSession,
  { vm: { metadata, status }, side }: ExportCopyOptions,
): Promise<void> {
  const now = await readVm(session, metadata.namespace ?? "", metadata.name);
  const node = now.status?.primary?.node;
  if (node !== side.node || now.status?.term !== status?.term) {
    const message = `${metadata.name} has moved to another node while its disk was read (it is on ${node ?? "none"} now)`;
    throw new CliFailure("Refused", `${message}: start the same command again, which reads what differs`);
  }
}

async function callVmiSubresource(
  { cluster, call }: Pick<TransferSession, "cluster" | "call">,
  { vmi }: CurrentSide,
  subresource: "pause" | "unpause",
): Promise<void> {
  const ref: ObjectRef = { kind: { ...kinds.vmi, apiVersion: "subresources.kubevirt.io/v1" }, ...vmi };
  await cluster.putSubresource(ref, subresource, {}, call);
}
