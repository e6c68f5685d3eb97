/** Volume protocol server (src/transfer/core/volume-frames.ts), which runs in the transfer pod. */
import type { Readable, Writable } from "node:stream";
import { messageOf } from "../../lib/failure.ts";
import {
  decodeNumber,
  encodeNumbers,
  encodeVolumeHeader,
  HASHED_BLOCKS_MAX,
  VOLUME_BLOCK_BYTES,
  type VolumeFrame,
  VolumeFrameDecoder,
  VolumeProtocolFailure,
} from "../core/volume-frames.ts";
import { RawVolume } from "../../platform/linux/raw-volume.ts";

export type VolumeServerOptions = {
  readonly path: string;
  readonly access: "read" | "write";
  readonly input: Readable;
  readonly output: Writable;
  readonly onRequest: () => void;
  /** Completes before a flush is confirmed. */
  readonly onFlush?: (() => Promise<void>) | undefined;
};

/** Resolves to true when the client closes the session, and to false after sending it an error. */
export async function serveVolume({
  path,
  access,
  input,
  output,
  onRequest,
  onFlush,
}: VolumeServerOptions): Promise<boolean> {
  const decoder = new VolumeFrameDecoder();
  const server = new VolumeServer(path, access);
  const serve = async (request: VolumeFrame): Promise<void> => {
    onRequest();
    const payload = await server.respond(request);
    if (request.type === "flush") {
      await onFlush?.();
    }
    await send(output, { ...request, payload });
  };
  try {
    for await (const part of input) {
      for (const request of decoder.push(part as Buffer)) {
        await serve(request);
      }
    }
    return true;
  } catch (error) {
    const message = messageOf(error);
    await send(output, { type: "failed", offset: 0, payload: Buffer.from(message.slice(0, 4_096)) });
    return false;
  } finally {
    await server.close();
  }
}

async function send(output: Writable, frame: VolumeFrame): Promise<void> {
  output.write(encodeVolumeHeader(frame));
  await new Promise<void>((resolve, reject) => {
    output.write(frame.payload, (error) => {
      if (error === undefined || error === null) {
        resolve();
      } else {
        reject(error);
      }
    });
  });
}

const NOTHING = new Uint8Array(0);

class VolumeServer {
  readonly #path: string;
  readonly #access: "read" | "write";
  #volume: RawVolume | undefined;

  constructor(path: string, access: "read" | "write") {
    this.#path = path;
    this.#access = access;
  }

  async respond(request: VolumeFrame): Promise<Uint8Array> {
    if (request.type === "open") {
      this.#volume = await RawVolume.open(this.#path, this.#access, decodeNumber(request, 0));
      return encodeNumbers(this.#volume.bytes, this.#volume.allocatedBytes);
    }
    if (this.#volume === undefined) {
      throw new VolumeProtocolFailure("the volume was not opened");
    }
    return executeRequest(this.#volume, request);
  }

  async close(): Promise<void> {
    await this.#volume?.close();
  }
}

async function executeRequest(volume: RawVolume, request: VolumeFrame): Promise<Uint8Array> {
  const { type, offset, payload } = request;
  switch (type) {
    case "hash":
      return hashBlocks(volume, offset, Math.min(HASHED_BLOCKS_MAX, decodeNumber(request, 0)));
    case "read":
      return volume.read(offset, Math.min(VOLUME_BLOCK_BYTES, decodeNumber(request, 0)));
    case "write":
      await volume.write(offset, payload);
      return NOTHING;
    case "flush":
      await volume.flush();
      return NOTHING;
    case "open":
    case "failed":
      throw new VolumeProtocolFailure(`${type} is not a valid request here`);
  }
}

async function hashBlocks(volume: RawVolume, offset: number, count: number): Promise<Buffer> {
  const hashes: Buffer[] = [];
  for (let at = offset; hashes.length < count && at < volume.bytes; at += VOLUME_BLOCK_BYTES) {
    hashes.push(await volume.hash(at, VOLUME_BLOCK_BYTES));
  }
  return Buffer.concat(hashes);
}
