/**
 * State of a guest's S3 copies: `copies/record.json` in the guest's store, written atomically, next to the layers that
 * it describes. Without it the next copy is a full one.
 *
 *   copies/layers/CCCC-NNNNNNNNNN.qcow2    staged layers, see copy-layer.ts
 */
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { MessageFailure, parseJsonText } from "../../../lib/message-parsers.ts";
import { ignoreMissing, writeDurably } from "../store/durable-files.ts";
import type { CopiedLayer, CopyChain, CopyPart, CopyTarget } from "./copy-plan.ts";

export type CopiedPoint = {
  readonly number: number;
  /** This and the other times of the point are in ISO 8601. */
  readonly at: string;
  readonly keptAt: string; // When the vault committed the point.
  readonly copiedAt: string;
  readonly lockedUntil: string;
};

/** A layer that is ready to be sent. */
export type StagedLayer = {
  readonly chain: string;
  readonly target: CopyTarget;
  readonly part: CopyPart;
  readonly layer: Omit<CopiedLayer, "versionId">;
  /** The id of the multipart upload; null before it has begun. */
  readonly uploadId: string | null;
};

export type CopyRecord = {
  readonly version: 1;
  /** The bucket that this record describes. With another bucket the copies start over. */
  readonly bucket: string;
  /** The chains in use, the oldest first. */
  readonly chains: readonly CopyChain[];
  /** The copied points, the oldest first. */
  readonly points: readonly CopiedPoint[];
  /** The layers that wait to be sent, in the order in which they are sent. */
  readonly staged: readonly StagedLayer[];
};

const FILE = "record.json";
const POINTS_MAX = 1_000;

export const copiesDirectory = (store: string): string => join(store, "copies");

export const newCopyRecord = (bucket: string): CopyRecord => ({
  version: 1,
  bucket,
  chains: [],
  points: [],
  staged: [],
});

/** Returns undefined if there is no record of this version. Then everything is copied again, which loses nothing. */
export async function readCopyRecord(directory: string): Promise<CopyRecord | undefined> {
  const bytes = await readFile(join(directory, FILE)).catch(ignoreMissing);
  try {
    const record = bytes === undefined ? undefined : (parseJsonText(bytes) as CopyRecord | null);
    // Only vaults write the file, and always atomically, so only its version is checked.
    return (record?.version as number | undefined) === 1 ? (record ?? undefined) : undefined;
  } catch (error) {
    if (error instanceof MessageFailure) {
      return undefined;
    }
    throw error;
  }
}

export async function writeCopyRecord(directory: string, record: CopyRecord): Promise<void> {
  await writeDurably(join(directory, FILE), `${JSON.stringify(record)}\n`);
}

/** Records that `chain` has copied `point`, and drops the older chains, which are not continued. */
export function finishPoint(record: CopyRecord, chain: CopyChain, point: CopiedPoint): CopyRecord {
  const finished = { ...chain, copiedPoint: point.number };
  // The previous chain may have copied a newer point while the new chain was being filled.
  const points = [...record.points.filter(({ number }) => number !== point.number), point].sort(
    (a, b) => a.number - b.number,
  );
  const later = record.chains.slice(record.chains.findIndex(({ id }) => id === chain.id) + 1);
  return { ...record, chains: [finished, ...later], points: points.slice(-POINTS_MAX) };
}

export const replaceChain = (record: CopyRecord, chain: CopyChain): CopyRecord => ({
  ...record,
  chains: record.chains.map((each) => (each.id === chain.id ? chain : each)),
});

/** The chain's finished points stay in the store. */
export const dropChain = (record: CopyRecord, { id }: CopyChain): CopyRecord => ({
  ...record,
  chains: record.chains.filter((chain) => chain.id !== id),
  staged: record.staged.filter(({ chain }) => chain !== id),
});
