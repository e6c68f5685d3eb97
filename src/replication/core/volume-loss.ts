/**
 * Decides whether a volume is still the one that a replica's record describes (replica-record.ts).
 *
 * An identity proves that a volume is another one, but its absence proves nothing, because most backups omit it. Then the samples
 * decide, and one match is enough: a restored volume shares only some blocks with its successor. A sample is withdrawn before the
 * write that changes the last one completes, so only writes in flight at a power loss can leave a good volume without a match.
 *
 * A volume that is recognized may still be an older state of the VM: a snapshot, a clone, or the image that it was created from.
 * Those lack the blocks that were written last.
 */
import type { EngineContent } from "./engine-content.ts";
import { omitUndefined } from "../../lib/omit-undefined.ts";
import type { Generation } from "./generation.ts";
import { findEntry, type ReplicaName, type ReplicaRecord, type VolumeEntry } from "./replica-record.ts";

export const FIRMWARE_VOLUMES = { variables: "firmware.variables", tpm: "firmware.tpm" } as const;

/** What was read from a volume. */
export type VolumeEvidence = {
  readonly tag: string | undefined;
  /** The record beside an image. */
  readonly copy: ReplicaRecord | undefined;
  /** `erased`: the sampled blocks are zeros, or the firmware state is a new one. Without samples, `erased` means a blank volume. */
  readonly samples: "match" | "differ" | "erased";
  /** For each of the entry's samples of written blocks, whether the volume has it. */
  readonly written: readonly boolean[];
  /** A sector has a version that the VM has overwritten since. */
  readonly hasOverwrittenVersion?: boolean;
  /** One of the entry's samples of restored content does not match. */
  readonly differsFromRestored?: boolean;
  /** The record beside an image is older than the node's. */
  readonly isBehindNode: boolean;
  readonly device: DeviceEvidence | undefined;
};

export type DeviceEvidence = {
  readonly id: string | undefined;
  readonly claim: string | undefined;
  readonly isBlank: boolean;
  /** The record of another replica on this node has the device's identifier. */
  readonly isRecordedElsewhere: boolean;
};

/** `Foreign`: its data may be someone else's, and so must not be overwritten either. */
export type VolumeLoss = "Erased" | "Replaced" | "Outdated" | "Foreign";

/** With fewer samples, writes in flight could have changed them all. */
export const DECISIVE_SAMPLES = 4;

export const encodeTag = ({ guest, node }: ReplicaName, id: string): string => `${guest}@${node}/${id}`;

export function findVolumeLoss(
  replica: ReplicaName,
  entry: VolumeEntry,
  evidence: VolumeEvidence,
): VolumeLoss | undefined {
  const identity = readIdentity(entry, evidence);
  if (identity !== undefined && identity !== encodeTag(replica, entry.id)) {
    return identity.startsWith(encodeTag(replica, "")) ? "Replaced" : "Foreign";
  }
  const loss = evaluateContent(entry, evidence);
  const isSuspect = isOtherVolume(entry, evidence) || loss !== undefined;
  if (isSuspect && isForeignDevice(entry, evidence)) {
    return "Foreign";
  }
  return loss ?? (isOutdated(entry, evidence) ? "Outdated" : undefined);
}

const evaluateContent = (entry: VolumeEntry, evidence: VolumeEvidence): VolumeLoss | undefined =>
  evaluateSamples(entry, evidence) ?? evaluateRestored(evidence);

const hasChanged = (recorded: string | undefined, found: string | undefined): boolean =>
  recorded !== undefined && found !== undefined && recorded !== found;

/** True for another file or device than the recorded one. It may still be a good copy. */
const isOtherVolume = (entry: VolumeEntry, { tag, device }: VolumeEvidence): boolean =>
  (entry.isTagged && tag === undefined) ||
  hasChanged(entry.device, device?.id) ||
  hasChanged(entry.claim, device?.claim);

/**
 * A device's name may lead to another disk after a reboot. A new claim was made for this replica, whatever it contains.
 * The disk of a VM from the same image matches the samples, so only that VM's record reveals it.
 */
function isForeignDevice(entry: VolumeEntry, { device, samples, written }: VolumeEvidence): boolean {
  if (device === undefined || device.isBlank || (device.claim !== undefined && device.claim !== entry.claim)) {
    return false;
  }
  return written.at(-1) !== true && (device.isRecordedElsewhere || (samples !== "match" && !written.includes(true)));
}

const isOutdated = (entry: VolumeEntry, evidence: VolumeEvidence): boolean =>
  evidence.isBehindNode ||
  evidence.hasOverwrittenVersion === true ||
  isMissingLastWrites(evidence.written, isOtherVolume(entry, evidence) ? 1 : DECISIVE_SAMPLES);

/**
 * True if, from some sample on, more than three in four are missing, and at least `countMin`. An older state may have a few of
 * them, because a write need not change a block. Of a disk that was hardly written, all samples have to be missing.
 */
export function isMissingLastWrites(matches: readonly boolean[], countMin = DECISIVE_SAMPLES): boolean {
  if (matches.length > 1 && !matches.includes(true)) {
    return true;
  }
  return matches.some((_, from) => {
    const missingCount = matches.slice(from).filter((isFound) => !isFound).length;
    return missingCount >= countMin && 4 * missingCount > 3 * (matches.length - from);
  });
}

/** A file that could not be given its tag may still have an earlier one. */
const readIdentity = ({ isTagged }: VolumeEntry, { tag, copy }: VolumeEvidence): string | undefined =>
  (isTagged ? tag : undefined) ?? (copy && encodeTag(copy, findEntry(copy, copy.image)?.id ?? ""));

const evaluateRestored = ({ differsFromRestored }: VolumeEvidence): VolumeLoss | undefined =>
  differsFromRestored === true ? "Replaced" : undefined;

function evaluateSamples(entry: VolumeEntry, evidence: VolumeEvidence): VolumeLoss | undefined {
  const { samples } = evidence;
  const isOther = isOtherVolume(entry, evidence);
  const count = entry.samples.length;
  if (samples === "erased") {
    return count > 0 || (isOther && entry.isWritten) ? "Erased" : undefined;
  }
  return samples === "differ" && count >= (isOther ? 1 : DECISIVE_SAMPLES) ? "Replaced" : undefined;
}

/**
 * The loss of each volume of a replica that has no record of them, although the VM has run: its node was reinstalled, or
 * is new. A single blank disk may be one that the VM never used.
 */
export function findUnrecordedLosses(
  { guest, node }: ReplicaName,
  disks: ReadonlyMap<string, VolumeEvidence>,
  { trustsCopies }: { readonly trustsCopies: boolean },
): ReadonlyMap<string, VolumeLoss> {
  const areBlank = [...disks.values()].every(({ samples }) => samples === "erased");
  const isOfOther = ({ copy }: VolumeEvidence): boolean =>
    trustsCopies && copy !== undefined && (copy.guest !== guest || (copy.node !== node && copy.state !== "Consistent"));
  return new Map(
    [...disks]
      .filter(([, evidence]) => areBlank || isOfOther(evidence))
      .map(([name]) => [name, areBlank ? "Erased" : "Replaced"]),
  );
}

const LOSS_TEXTS: Readonly<Record<VolumeLoss, string>> = {
  Erased: "is empty",
  Replaced: "is not the volume that the VM wrote to",
  Outdated: "is an older copy, without the VM's last writes",
  Foreign: "belongs to another VM or replica, or has unknown data",
};

function describeLoss([name, loss]: readonly [string, VolumeLoss]): string {
  switch (name) {
    case FIRMWARE_VOLUMES.tpm:
      return "the TPM's state is lost";
    case FIRMWARE_VOLUMES.variables:
      return "the UEFI variables are lost";
    default:
      return `disk ${name} ${LOSS_TEXTS[loss]}`;
  }
}

type ContentInput = {
  readonly record: ReplicaRecord | undefined;
  readonly losses: ReadonlyMap<string, VolumeLoss>;
  readonly generation: Generation | undefined;
};

/** Undefined while the content is unknown. */
export function describeContent({ record, losses, generation }: ContentInput): EngineContent | undefined {
  const state = losses.size > 0 ? "Empty" : record?.state;
  if (state === undefined) {
    return undefined;
  }
  const names = new Set([...(record?.volumes ?? []).map(({ name }) => name), ...losses.keys()]);
  const volumes = [...names].map((name): EngineContent["volumes"][number] =>
    losses.has(name)
      ? { name, state: "Empty" }
      : { name, ...omitUndefined({ id: findEntry(record, name)?.id }), state: record?.state ?? state },
  );
  const messages = {
    Empty: [...losses].map(describeLoss).join(", ").slice(0, 1_024),
    Inconsistent: "a resync has overwritten only a part of its disks",
    Consistent: undefined,
  };
  const time = state === "Empty" ? undefined : record?.time;
  return { state, ...omitUndefined({ time, message: messages[state], generation }), volumes };
}
