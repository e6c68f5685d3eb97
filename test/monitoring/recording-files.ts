/** Finds and reads recordings: the lab's and the prototype's, plain or gzipped, also while they grow. */
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { constants, gunzipSync } from "node:zlib";
import type { Recording, RecordingEntry } from "./lab/recording.ts";
import { convertPrototype, type PrototypeEntry } from "./prototype-recording.ts";

const RECORDINGS_DIRECTORY = join(import.meta.dirname, "recordings");

/** The paths of the recordings in the repository. */
export const listCommittedRecordings = (): readonly string[] =>
  readdirSync(RECORDINGS_DIRECTORY)
    .filter((name) => /[.]jsonl([.]gz)?$/.test(name))
    .toSorted()
    .map((name) => join(RECORDINGS_DIRECTORY, name));

function parseLine(line: string, index: number): unknown {
  try {
    return JSON.parse(line) ?? {};
  } catch {
    throw new Error(`line ${index + 1} is not JSON`);
  }
}

/** Throws if the file is in neither format. A last line without its line feed is still being written, and is left out. */
export function loadRecording(path: string): Recording {
  const bytes = readFileSync(path);
  const isGzipped = bytes[0] === 0x1f && bytes[1] === 0x8b;
  const plain = isGzipped ? gunzipSync(bytes, { finishFlush: constants.Z_SYNC_FLUSH }) : bytes;
  const lines = plain.toString("utf8").split("\n").slice(0, -1).map(parseLine);
  const [head, ...entries] = lines as RecordingEntry[];
  if (head?.kind === "head") {
    return { head, entries: entries.filter((entry) => entry.kind !== "head") };
  }
  if (!(lines as PrototypeEntry[]).some(({ kind }) => kind === "layers")) {
    throw new Error("it begins with no head, and has no layers as the prototype's recordings have");
  }
  return convertPrototype(lines as PrototypeEntry[]);
}
