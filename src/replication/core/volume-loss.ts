/**
 * Decides whether a volume is still the one that a replica's record describes (replica-record.ts).
 *
 * An identity proves that a volume is another one, but its absence proves nothing, because most backups omit it. Then the samples
 * decide, and one match is enough: a restored volume shares only some blocks with its successor. A sample is withdrawn before the
 * write that changes the last one completes, so only writes in flight at a power loss can leave a good volume without a match.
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
};

/** `Foreign`: it belongs to another replica, and so must not be overwritten either. */
export type VolumeLoss = "Erased" | "Replaced" | "Foreign";

/** With fewer samples, writes in flight could have changed them all. */
const SAMPLES_MIN = 4;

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
  return evaluateSamples(entry, evidence);
}

/** A file that could not be given its tag may still have an earlier one. */
const readIdentity = ({ isTagged }: VolumeEntry, { tag, copy }: VolumeEvidence): string | undefined =>
  (isTagged ? tag : undefined) ?? (copy && encodeTag(copy, findEntry(copy, copy.image)?.id ?? ""));

function evaluateSamples(entry: VolumeEntry, { tag, samples }: VolumeEvidence): VolumeLoss | undefined {
  const isOtherFile = entry.isTagged && tag === undefined;
  const count = entry.samples.length;
  if (samples === "erased") {
    return count > 0 || (isOtherFile && entry.isWritten) ? "Erased" : undefined;
  }
  return samples === "differ" && count >= (isOtherFile ? 1 : SAMPLES_MIN) ? "Replaced" : undefined;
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
  Foreign: "belongs to another VM or replica",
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
