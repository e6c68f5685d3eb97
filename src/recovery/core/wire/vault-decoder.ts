/**
 * Streaming decoder for the frames of vault-wire.ts.
 *
 * Every length is checked before memory is allocated. Invalid input throws, and so does every later push, because the
 * stream cannot be resynchronized. The payloads of returned frames stay valid indefinitely.
 */
import { FrameSplitter } from "../../../lib/frame-splitter.ts";
import { type Parse, parseJsonText } from "../../../lib/message-parsers.ts";
import {
  aMessageFromVault,
  aMessageToVault,
  BLOCK_BYTES_MAX,
  type DiskRun,
  type FromVault,
  HASH_BYTES,
  RUNS_PER_FRAME_MAX,
  SECTOR_BYTES,
  type ToVault,
  VAULT_FRAME_TYPES,
  VAULT_HEADER_BYTES,
  VAULT_MAGIC,
  VAULT_PAYLOAD_BYTES_MAX,
  type VaultFrame,
  type VaultFrameTag,
  VaultWireFailure,
} from "./vault-wire.ts";

type Header = { readonly tag: VaultFrameTag; readonly length: number };

export class VaultDecoder {
  readonly #parse: Parse<ToVault | FromVault>;
  readonly #frames = new FrameSplitter(VAULT_HEADER_BYTES, decodeHeader);

  /** `from`: the sender of the stream. */
  constructor(from: "courier" | "vault") {
    this.#parse = from === "courier" ? aMessageToVault : aMessageFromVault;
  }

  /** The frames that end in `chunk`, in order. */
  push(chunk: Uint8Array): readonly VaultFrame[] {
    return this.#frames.push(chunk, (payload, { tag }) => this.#decode(tag, payload));
  }

  #decode(tag: VaultFrameTag, payload: Uint8Array<ArrayBuffer>): VaultFrame {
    const view = new DataView(payload.buffer);
    switch (tag) {
      case "message":
        return { tag, message: this.#parse(parseJsonText(payload), "message") };
      case "blocks":
        return decodeBlocks(payload, view);
      case "zeros": {
        const { runs, end } = decodeRuns(view, 4, 16);
        if (end !== payload.length) {
          throw invalidFrame("a zeros frame with trailing bytes");
        }
        return { tag, disk: view.getUint8(0), runs };
      }
      case "hashes":
        if ((payload.length - 8) % HASH_BYTES !== 0 || payload.length === 8) {
          throw invalidFrame("a truncated hash");
        }
        return { tag, disk: view.getUint8(0), firstGranule: view.getUint32(4, true), hashes: payload.subarray(8) };
    }
  }
}

const TAGS = new Map(Object.entries(VAULT_FRAME_TYPES).map(([tag, type]) => [type as number, tag as VaultFrameTag]));
const PAYLOAD_BYTES_MIN: Readonly<Record<VaultFrameTag, number>> = {
  message: 2,
  blocks: 12 + 12 + 1,
  zeros: 8 + 16,
  hashes: 8 + HASH_BYTES,
};

function decodeHeader(view: DataView): Header {
  const tag = TAGS.get(view.getUint8(2));
  const length = view.getUint32(4, true);
  if (view.getUint16(0, true) !== VAULT_MAGIC || tag === undefined || view.getUint8(3) !== 0) {
    throw invalidFrame("an invalid frame header");
  }
  if (length < PAYLOAD_BYTES_MIN[tag] || length > VAULT_PAYLOAD_BYTES_MAX[tag]) {
    throw invalidFrame(`a ${tag} frame of ${length} bytes`);
  }
  return { tag, length };
}

function decodeBlocks(payload: Uint8Array, view: DataView): VaultFrame {
  const rawBytes = view.getUint32(4, true);
  const { runs, end } = decodeRuns(view, 8, 12);
  const isCompressed = view.getUint8(1) === 1;
  const data = payload.subarray(end);
  const fits = runs.reduce((sum, { bytes }) => sum + bytes, 0) === rawBytes && rawBytes <= BLOCK_BYTES_MAX;
  if (!fits || data.length === 0 || (!isCompressed && data.length !== rawBytes) || view.getUint8(1) > 1) {
    throw invalidFrame("blocks whose data does not match their runs");
  }
  return { tag: "blocks", disk: view.getUint8(0), runs, isCompressed, rawBytes, data };
}

/** Decodes the run count at `at` and the runs after it. `end` is the offset that follows them. */
function decodeRuns(view: DataView, at: number, runBytes: 12 | 16): { readonly runs: DiskRun[]; readonly end: number } {
  const count = view.getUint32(at, true);
  const end = at + 4 + count * runBytes;
  if (count === 0 || count > RUNS_PER_FRAME_MAX || end > view.byteLength) {
    throw invalidFrame(`${count} runs`);
  }
  const runs = Array.from({ length: count }, (_, index) => {
    const position = at + 4 + index * runBytes;
    const offset = Number(view.getBigUint64(position, true));
    const bytes = runBytes === 12 ? view.getUint32(position + 8, true) : Number(view.getBigUint64(position + 8, true));
    if (
      offset % SECTOR_BYTES !== 0 ||
      bytes % SECTOR_BYTES !== 0 ||
      bytes === 0 ||
      !Number.isSafeInteger(offset + bytes)
    ) {
      throw invalidFrame(`a run of ${bytes} bytes at ${offset}`);
    }
    return { offset, bytes };
  });
  return { runs, end };
}

function invalidFrame(problem: string): VaultWireFailure {
  const message = `the peer sent ${problem}: it is not Twinrun, or runs another version`;
  return new VaultWireFailure({ code: "BadVaultFrame", problem }, message);
}
