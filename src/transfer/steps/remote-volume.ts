/** Volume protocol client (src/transfer/core/volume-frames.ts): block access to a volume in the cluster. */
import { KubeFailure } from "../../platform/kube/kube-failure.ts";
import type { PodStream } from "../../platform/kube/pod-stream.ts";
import {
  decodeNumber,
  encodeNumbers,
  encodeVolumeHeader,
  VOLUME_HASH_BYTES,
  type VolumeFrame,
  VolumeFrameDecoder,
  VolumeProtocolFailure,
} from "../core/volume-frames.ts";
import type { BlockStore } from "./block-copy.ts";
import { CliFailure } from "../../lib/cli-failure.ts";

type PendingRequest = { readonly resolve: (response: VolumeFrame) => void; readonly reject: (error: Error) => void };

/** A pod that does not respond within this time is considered gone. */
const RESPONSE_TIMEOUT_MS = 120_000;

export class RemoteVolume implements BlockStore {
  readonly #stream: PodStream;
  readonly #waiting: PendingRequest[] = [];
  readonly #decoder = new VolumeFrameDecoder();
  #sending: Promise<void> = Promise.resolve();
  #failure: Error | undefined;
  #timer: NodeJS.Timeout | undefined;
  bytes = 0;
  isEmpty = false;

  private constructor(stream: PodStream) {
    this.#stream = stream;
    stream.onOutput((part) => this.#onData(part));
    stream.ended
      .catch((error: unknown) => error)
      .then(
        (error) => this.#fail(error ?? new VolumeProtocolFailure("the pod closed the connection")),
        () => undefined,
      );
  }

  /** `bytes`: the minimum size to which a file is extended; 0 leaves it unchanged. */
  static async open(stream: PodStream, bytes: number): Promise<RemoteVolume> {
    const volume = new RemoteVolume(stream);
    const response = await volume.#request({ type: "open", offset: 0, payload: encodeNumbers(bytes) });
    volume.bytes = decodeNumber(response, 0);
    volume.isEmpty = decodeNumber(response, 1) === 0;
    return volume;
  }

  async hash(offset: number, count: number): Promise<readonly Buffer[]> {
    const { payload } = await this.#request({ type: "hash", offset, payload: encodeNumbers(count) });
    const all = Buffer.from(payload.buffer, payload.byteOffset, payload.length);
    return Array.from({ length: all.length / VOLUME_HASH_BYTES }, (_, index) =>
      all.subarray(index * VOLUME_HASH_BYTES, (index + 1) * VOLUME_HASH_BYTES),
    );
  }

  async read(offset: number, bytes: number): Promise<Uint8Array> {
    return (await this.#request({ type: "read", offset, payload: encodeNumbers(bytes) })).payload;
  }

  async write(offset: number, content: Uint8Array): Promise<void> {
    await this.#request({ type: "write", offset, payload: content });
  }

  async flush(): Promise<void> {
    await this.#request({ type: "flush", offset: 0, payload: new Uint8Array(0) });
  }

  async close(): Promise<void> {
    clearTimeout(this.#timer);
    await this.#stream.end();
  }

  /** Closes the connection without waiting for anything. */
  abort(): void {
    clearTimeout(this.#timer);
    this.#stream.close();
  }

  #request(request: VolumeFrame): Promise<VolumeFrame> {
    if (this.#failure !== undefined) {
      return Promise.reject(this.#failure);
    }
    return new Promise((resolve, reject) => {
      this.#waiting.push({ resolve, reject });
      this.#resetTimer();
      this.#sending = this.#sending
        .then(() => this.#stream.write(encodeVolumeHeader(request)))
        .then(() => this.#stream.write(request.payload))
        .catch((error: unknown) => this.#fail(error));
    });
  }

  #resetTimer(): void {
    clearTimeout(this.#timer);
    if (this.#waiting.length > 0) {
      this.#timer = setTimeout(() => {
        const message = `the pod has not answered for ${RESPONSE_TIMEOUT_MS / 1_000} s`;
        this.#fail(new KubeFailure({ code: "TimedOut", afterMs: RESPONSE_TIMEOUT_MS }, message));
        this.#stream.close();
      }, RESPONSE_TIMEOUT_MS);
    }
  }

  #onData(part: Buffer): void {
    try {
      for (const frame of this.#decoder.push(part)) {
        if (frame.type === "failed") {
          throw new CliFailure(
            "Failed",
            `the pod that holds the volume reports: ${Buffer.from(frame.payload).toString()}`,
          );
        }
        this.#waiting.shift()?.resolve(frame);
        this.#resetTimer();
      }
    } catch (error) {
      this.#fail(error);
    }
  }

  #fail(error: unknown): void {
    this.#failure ??= error instanceof Error ? error : new Error(String(error));
    clearTimeout(this.#timer);
    for (const { reject } of this.#waiting.splice(0)) {
      reject(this.#failure);
    }
  }
}
