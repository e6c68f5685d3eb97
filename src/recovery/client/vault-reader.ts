/**
 * Reads from a vault of recovery points (recovery/core/wire/vault-wire.ts): which guests it has, what a disk held at a point, and
 * that a guest runs elsewhere from now on. One question at a time.
 *
 * Whatever the vault sends is checked: parts of a disk have to come whole and in order. A vault that falls silent ends the
 * conversation.
 */
import { type TLSSocket } from "node:tls";
import { Failure } from "../../lib/failure.ts";
import {
  type Whereabouts,
  type ClusterTest,
  type KeptGuest,
  type ReturnProgress,
} from "../../replication/core/journal/recovery-order.ts";
import { VaultDecoder } from "../core/wire/vault-decoder.ts";
import {
  type DiskRun,
  encodeVaultMessage,
  type FromVault,
  HASH_BYTES,
  type ToVault,
  type GuestScope,
  VAULT_PROTOCOL_1,
  VAULT_PROTOCOLS,
  type VaultFrame,
  type VaultRefusalCode,
} from "../core/wire/vault-wire.ts";
import { parseNetFailure, type Target } from "../../platform/net/net-failure.ts";
import { connectSecurely } from "../../platform/net/secure-connect.ts";
import { type TlsCredentials } from "../../platform/net/tls.ts";

export type VaultReadFailureDetail = {
  /** `Silent` and `Unexpected` are about the conversation, the others the vault's own. */
  readonly code: VaultRefusalCode | "Silent" | "Unexpected";
};
export class VaultReadFailure extends Failure<VaultReadFailureDetail> {}

export type VaultReaderOptions = {
  readonly target: Target;
  readonly credentials: TlsCredentials;
  readonly signal?: AbortSignal | undefined;
  /** How long the vault may say nothing while it is asked. */
  readonly silenceMs?: number | undefined;
};

export type PointPlace = { readonly guest: string; readonly point: number; readonly disk: number };
export type PointPart = DiskRun & PointPlace;
type DifferenceWanted = Omit<Extract<ToVault, { readonly tag: "differenceWanted" }>, "tag">;
export type DiskFrame = Extract<VaultFrame, { readonly tag: "blocks" | "zeros" }>;

const CONNECT_MS_MAX = 10_000;
const SILENCE_MS_MAX = 60_000;

export class VaultReader {
  readonly #socket: TLSSocket;
  readonly #target: Target;
  readonly #silenceMs: number;
  readonly #frames: AsyncIterator<VaultFrame, void>;

  private constructor(socket: TLSSocket, target: Target, silenceMs: number) {
    this.#socket = socket;
    this.#target = target;
    this.#silenceMs = silenceMs;
    this.#frames = this.#receive();
    socket.on("timeout", () => {
      const says = `the vault at ${target.host} port ${target.port} has said nothing for ${silenceMs / 1_000} s`;
      socket.destroy(new VaultReadFailure({ code: "Silent" }, says));
    });
  }

  /** Rejects with a NetFailure. */
  static async open({
    target,
    credentials,
    signal,
    silenceMs = SILENCE_MS_MAX,
  }: VaultReaderOptions): Promise<VaultReader> {
    const { socket } = await connectSecurely({
      target,
      credentials,
      expected: { service: "vault" },
      timeoutMs: CONNECT_MS_MAX,
      protocols: VAULT_PROTOCOLS,
      signal,
    });
    return new VaultReader(socket, target, silenceMs);
  }

  /** With a name, returns that guest with its manifest; with null, all guests that this reader may see, without manifests. */
  async listGuests(name: string | null, scope: GuestScope = {}): Promise<readonly KeptGuest[]> {
    const known = this.#socket.alpnProtocol === VAULT_PROTOCOL_1 ? {} : scope;
    const { guests } = await this.#ask({ tag: "guestsWanted", name, ...known }, "guests");
    return guests;
  }

  /** Retention leaves the point alone for an hour from now. */
  async pin(guest: string, point: number): Promise<void> {
    await this.#ask({ tag: "pinWanted", guest, point }, "pinned");
  }

  /** The vault keeps the result for its report. The same test may be told more than once. */
  async tellTested(guest: string, test: ClusterTest): Promise<void> {
    await this.#ask({ tag: "tested", guest, ...test }, "testNoted");
  }

  /** The guest runs here from now on. Returns its generation. */
  async supersede(wanted: Omit<Extract<ToVault, { readonly tag: "startWanted" }>, "tag">): Promise<number> {
    const { generation } = await this.#ask({ tag: "startWanted", ...wanted }, "started");
    return generation;
  }

  /** Has the vault go on with a guest's return from this cluster, or call it off. */
  async followReturn(
    wanted: Extract<ToVault, { readonly tag: "returnWanted" | "returnCalledOff" }>,
  ): Promise<ReturnProgress> {
    const { phase, readBytes, obstacle } = await this.#ask(wanted, "returnProgress");
    return { phase, readBytes, obstacle };
  }

  /** Null: its source may run the guest. `takesBack`: it can bring its disks to a point of the vault's. */
  async findOtherSite(guest: string, takesBack: boolean, known?: Whereabouts): Promise<Whereabouts | null> {
    const isSent = known !== undefined && this.#socket.alpnProtocol !== VAULT_PROTOCOL_1;
    const superseded = isSent ? { generation: known.generation, at: known.at } : undefined;
    const { elsewhere } = await this.#ask({ tag: "siteWanted", guest, takesBack, superseded }, "site");
    return elsewhere;
  }

  /**
   * The disks hold that point. Null: the guest is ours again; else it still runs there, and another point follows. Rejects where the
   * vault does not give it back any more.
   */
  async tellReturned(guest: string, point: number): Promise<Whereabouts | null> {
    const { elsewhere } = await this.#ask({ tag: "returned", guest, point }, "site");
    return elsewhere;
  }

  /** 16 bytes a granule, as vault-wire.ts says. */
  async readHashes(place: PointPlace, firstGranule: number, count: number): Promise<Buffer> {
    this.#send({ tag: "pointHashesWanted", ...place, firstGranule, count });
    const hashes: Uint8Array[] = [];
    for (let left = count; left > 0;) {
      const frame = await this.#next();
      if (frame.tag === "message") {
        this.#expect(frame.message, "readEnd");
      }
      if (frame.tag !== "hashes" || frame.firstGranule !== firstGranule + count - left) {
        throw unexpected(`${frame.tag} in place of hashes`);
      }
      hashes.push(frame.hashes);
      left -= frame.hashes.length / HASH_BYTES;
    }
    return Buffer.concat(hashes);
  }

  /**
   * The runs of a disk, and all that has changed there since the newest of these points. False, and the runs alone, where the vault
   * has none of them any more.
   */
  async readDifference(wanted: DifferenceWanted, take: (frame: DiskFrame) => Promise<void>): Promise<boolean> {
    const { isKnown } = await this.#ask({ tag: "differenceWanted", ...wanted }, "difference");
    for (;;) {
      const frame = await this.#next();
      if (frame.tag === "message") {
        this.#expect(frame.message, "readEnd");
        return isKnown;
      }
      if (frame.tag === "hashes" || frame.disk !== wanted.disk) {
        throw unexpected(`${frame.tag} of disk ${frame.disk}`);
      }
      await take(frame);
    }
  }

  /** All of a part of a disk, in its order. */
  async *read(part: PointPart): AsyncGenerator<DiskFrame> {
    this.#send({ tag: "readWanted", ...part });
    let at = part.offset;
    for (;;) {
      const frame = await this.#next();
      if (frame.tag === "message") {
        this.#expect(frame.message, "readEnd");
        if (at !== part.offset + part.bytes) {
          throw unexpected(`${at - part.offset} of ${part.bytes} bytes of a disk`);
        }
        return;
      }
      if (frame.tag === "hashes" || frame.disk !== part.disk) {
        throw unexpected(`${frame.tag} of disk ${frame.disk}`);
      }
      for (const { offset, bytes } of frame.runs) {
        if (offset !== at || at + bytes > part.offset + part.bytes) {
          throw unexpected(`${bytes} bytes at ${offset} in place of ${at}`);
        }
        at += bytes;
      }
      yield frame;
    }
  }

  close(): void {
    this.#socket.destroy();
  }

  async #ask<Tag extends FromVault["tag"]>(
    question: ToVault,
    tag: Tag,
  ): Promise<Extract<FromVault, { readonly tag: Tag }>> {
    this.#send(question);
    const frame = await this.#next();
    if (frame.tag !== "message") {
      throw unexpected(`${frame.tag} in place of ${tag}`);
    }
    return this.#expect(frame.message, tag);
  }

  #expect<Tag extends FromVault["tag"]>(
    message: ToVault | FromVault,
    tag: Tag,
  ): Extract<FromVault, { readonly tag: Tag }> {
    if (message.tag === "refused") {
      throw new VaultReadFailure({ code: message.code }, `the vault refuses: ${message.message}`);
    }
    if (message.tag !== tag) {
      throw unexpected(`${message.tag} in place of ${tag}`);
    }
    return message as Extract<FromVault, { readonly tag: Tag }>;
  }

  #send(question: ToVault): void {
    for (const part of encodeVaultMessage(question)) {
      this.#socket.write(part);
    }
  }

  /** The vault's silence counts only while the reader waits for a frame, because the reader's own disk may be slow. */
  async #next(): Promise<VaultFrame> {
    this.#socket.setTimeout(this.#silenceMs);
    const next = await this.#frames.next();
    this.#socket.setTimeout(0);
    if (next.done === true) {
      throw parseNetFailure(new Error("the vault ended the conversation"), this.#target);
    }
    return next.value;
  }

  /** The socket is read only as fast as frames are taken. */
  async *#receive(): AsyncGenerator<VaultFrame, void> {
    const decoder = new VaultDecoder("vault");
    try {
      for await (const chunk of this.#socket) {
        yield* decoder.push(chunk as Buffer);
      }
    } catch (error) {
      throw error instanceof Failure ? error : parseNetFailure(error, this.#target);
    }
  }
}

const unexpected = (what: string): VaultReadFailure =>
  new VaultReadFailure({ code: "Unexpected" }, `the vault sent ${what}: it is of another version, or damaged`);
