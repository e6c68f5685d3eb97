/**
 * Accepts content that no engine has written: that of a restore, of a failback, or of an administrator who has created the file
 * VM@NODE.restored. It gets an ordinary replica record at once, so that a later loss of it is noticed like any other.
 */
import { randomUUID } from "node:crypto";
import { encodeTime } from "../../../lib/encode-time.ts";
import { statPinned } from "../../../platform/linux/pinned-files.ts";
import type { Log } from "../../../platform/telemetry/log.ts";
import { deriveProvenance } from "../../core/provenance.ts";
import { findEntry, type ReplicaName, type VolumeEntry } from "../../core/replica-record.ts";
import { type Inspection, type InspectionInput, inspectVolumes } from "./volume-inspection.ts";
import type { ReplicaVolume } from "./volume-list.ts";
import { hashBlocks, isBlankDisk, matchWrittenSamples, sampleFirmware, withVolume } from "./volume-samples.ts";
import { VolumeTracker } from "./volume-tracker.ts";

const RESTORED_SAMPLES_MAX = 32;

type RestoredContent = {
  /** The offsets of some blocks that the restore has changed, by disk. */
  readonly changed?: ReadonlyMap<string, { readonly offsets: readonly number[] }>;
  /** The volumes that retain their entry, and so stay lost. */
  readonly rejected?: readonly string[];
};

/** Replaces the record with one of the present content. The volumes get new identities, because their history ends here. */
export async function recordRestoredVolumes(
  { replica, files }: Pick<InspectionInput, "replica" | "files">,
  { volumes, images, onNode, record }: Inspection,
  { changed, rejected = [] }: RestoredContent,
): Promise<void> {
  const entries: VolumeEntry[] = [];
  for (const volume of volumes) {
    const before = findEntry(record, volume.name);
    const isRetained = before !== undefined && rejected.includes(volume.name);
    entries.push(isRetained ? before : await createEntry(replica, volume, before, changed?.get(volume.name)?.offsets));
  }
  await files.write(
    {
      version: 1,
      guest: replica.guest,
      node: replica.node,
      serial: Math.max(onNode?.serial ?? 0, record?.serial ?? 0) + 1,
      state: "Consistent",
      time: encodeTime(Date.now()),
      generation: onNode?.generation,
      provenance: deriveProvenance(undefined, "none"),
      volumes: entries,
    },
    images.filter(({ name }) => !rejected.includes(name)),
  );
  await files.clearRestored();
}

/**
 * The changed blocks tell the content from what the disk had before. So does a block that the VM wrote after the restored state,
 * and one that it wrote earlier tells it from the VM's image.
 */
async function createEntry(
  replica: ReplicaName,
  volume: ReplicaVolume,
  before: VolumeEntry | undefined,
  changed: readonly number[] = [],
): Promise<VolumeEntry> {
  const { template, claim, written = [], restored = [] } = before ?? {};
  const blank = { name: volume.name, id: randomUUID(), isTagged: false, isWritten: false, samples: [] };
  const tracker = new VolumeTracker(replica, volume, { ...blank, template, claim }, 1);
  await tracker.tag();
  await tracker.refresh();
  const { entry } = tracker;
  if (volume.kind !== "disk") {
    return entry;
  }
  const offsets = new Set([...changed, ...[...written, ...restored, ...entry.samples].map(({ offset }) => offset)]);
  return withVolume(volume.path, async (disk) => {
    await disk.file.datasync();
    const matches = await matchWrittenSamples(disk, written);
    return {
      ...entry,
      written: written.filter((_, index) => matches[index] === true),
      restored: await hashBlocks(disk, [...offsets].slice(0, RESTORED_SAMPLES_MAX)),
    };
  });
}

/** Like `inspectVolumes`, but first applies the file VM@NODE.restored. That is removed even if it is refused. */
export async function inspectMarkedVolumes(input: InspectionInput, log: Log): Promise<Inspection> {
  const { files } = input;
  const markedAtMs = await files.readRestoredAtMs();
  const found = await inspectVolumes(input);
  if (markedAtMs === undefined) {
    return found;
  }
  const modified = found.images.filter(({ path }) => (statPinned(path)?.mtimeMs ?? Infinity) > markedAtMs);
  const blank = await listBlankLosses(found);
  if (modified.length > 0 || blank.length > 0) {
    log.warn(
      { blank, modified: modified.map(({ name }) => name) },
      "the .restored file does not apply to volumes that are blank, or were modified after it: fill them, and then create it again",
    );
  }
  if (modified.length > 0 || (blank.length > 0 && blank.length === found.losses.size)) {
    await files.clearRestored();
    return found;
  }
  await recordRestoredVolumes(input, found, { rejected: blank });
  log.info({}, "the .restored file has accepted the present content of the volumes");
  return inspectVolumes({ ...input, onNode: await files.readOnNode() });
}

/** Nobody can fill lost firmware state by hand, so its loss can be accepted, but only once a refused boot has reported it. */
async function listBlankLosses({ volumes, losses, record, onNode }: Inspection): Promise<readonly string[]> {
  const names: string[] = [];
  for (const volume of volumes.filter(({ name }) => losses.has(name))) {
    const { template, isWritten = true } = findEntry(record, volume.name) ?? {};
    const isBlank =
      volume.kind === "disk"
        ? isWritten && (await withVolume(volume.path, isBlankDisk))
        : onNode?.isRefused !== true && sampleFirmware(volume, template).length === 0;
    names.push(...(isBlank ? [volume.name] : []));
  }
  return names;
}
