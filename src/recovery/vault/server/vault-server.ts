/**
 * TLS server of a vault. Sites send points and read their own, operators read all; see recovery/core/wire/vault-wire.ts.
 *
 * A source's access is append-only: no message deletes, shortens or overwrites a point, and the name in its certificate
 * selects the only directory that it can reach. A refused peer is sent the reason, and gets a moment to read it.
 */
import { type TLSSocket } from "node:tls";
import { FrameConnection } from "../../../platform/net/frame-connection.ts";
import { encodePeerUri } from "../../../platform/net/peer-identity.ts";
import { ProblemLog } from "../../../platform/net/problem-log.ts";
import { SecureListener } from "../../../platform/net/secure-listener.ts";
import { type TlsCredentials } from "../../../platform/net/tls.ts";
import { type Endpoint } from "../../../lib/endpoint.ts";
import { type Whereabouts } from "../../../replication/core/journal/recovery-order.ts";
import { VaultDecoder } from "../../core/wire/vault-decoder.ts";
import {
  encodeVaultMessage,
  VAULT_MEMORY_PROTOCOL,
  VAULT_PROTOCOL_1,
  VAULT_PROTOCOLS,
  type VaultFrame,
  type VaultFrameParts,
} from "../../core/wire/vault-wire.ts";
import { type Log } from "../../../platform/telemetry/log.ts";
import { type CourierHost, CourierSession } from "./courier-session.ts";
import { FrameQueue } from "./frame-queue.ts";
import { type ReaderHost, ReaderSession } from "./reader-session.ts";
import { type ActiveCourier } from "../guests/point-sink.ts";
import { toRefusal, VaultRefusal } from "../guests/vault-refusal.ts";
import { type RefusedSender } from "../guests/refused-senders.ts";

export interface VaultHost extends CourierHost {
  /** Throws a {@link VaultRefusal} for a peer with a valid certificate that the configuration does not name. */
  readerOf(peer: FrameConnection<unknown>["peer"]): ReaderHost;
  /** `sender` is set if the refused peer is a courier that sends disks. */
  noteRefused(refusal: VaultRefusal, sender?: RefusedSender): void;
}

export type VaultServerOptions = {
  readonly listen: Endpoint;
  readonly credentials: TlsCredentials;
  readonly host: VaultHost;
  readonly log: Log;
};

const FIRST_WORD_MS = 30_000;
const KEEP_ALIVE_MS = 30_000;
const READ_REFUSAL_MS = 2_000;
const MESSAGE_LENGTH_MAX = 4_096;

export class VaultServer {
  readonly #listener: SecureListener;
  readonly #talks: Set<PeerTalk>;

  private constructor(listener: SecureListener, talks: Set<PeerTalk>) {
    this.#listener = listener;
    this.#talks = talks;
  }

  static async open({ listen, credentials, host, log }: VaultServerOptions): Promise<VaultServer> {
    const talks = new Set<PeerTalk>();
    const problems = new ProblemLog(log);
    const listener = await SecureListener.open({
      hosts: [listen.host],
      port: listen.port,
      credentials,
      expected: { service: "site" },
      alsoServices: ["operator"],
      protocols: [...VAULT_PROTOCOLS, VAULT_MEMORY_PROTOCOL],
      onSocket: (socket: TLSSocket, peer) => {
        // A peer that lost power sends no FIN, and a courier may be silent for long.
        socket.setKeepAlive(true, KEEP_ALIVE_MS);
        const connection = new FrameConnection({ socket, peer, decoder: new VaultDecoder("courier") });
        const isOfMemory = socket.alpnProtocol === VAULT_MEMORY_PROTOCOL;
        const isVersion2 = VAULT_PROTOCOLS.some((name) => name === socket.alpnProtocol && name !== VAULT_PROTOCOL_1);
        const talk = new PeerTalk(connection, {
          host,
          isOfMemory,
          isVersion2,
          log: log.child({ peer: encodePeerUri(peer) }),
        });
        talks.add(talk);
        connection.onClosed = (reason) => {
          talks.delete(talk);
          void talk.end();
          if (reason.tag === "failed" && reason.failure.detail.code !== "ConnectionLost") {
            problems.write(reason.failure, { peer: encodePeerUri(peer) });
          }
        };
      },
      onProblem: (failure, remote) => {
        problems.write(failure, { remote });
      },
    });
    log.info({ hosts: listener.hosts, port: listener.port }, "vault listens");
    return new VaultServer(listener, talks);
  }

  get port(): number {
    return this.#listener.port;
  }

  /** Ends every connection; sources connect again. */
  async disconnect(): Promise<void> {
    await Promise.all(
      [...this.#talks].map((talk) => {
        talk.close();
        return talk.end();
      }),
    );
  }

  async close(): Promise<void> {
    const closing = this.#listener.close();
    await this.disconnect();
    await closing;
  }
}

type PeerOptions = {
  readonly host: VaultHost;
  readonly isOfMemory: boolean;
  readonly isVersion2: boolean;
  readonly log: Log;
};

/** One connection. Its first message determines whether the peer is a courier or a reader. */
class PeerTalk implements ActiveCourier {
  readonly #connection: FrameConnection<VaultFrame>;
  readonly #host: VaultHost;
  readonly #isOfMemory: boolean;
  readonly #isVersion2: boolean;
  readonly #log: Log;
  readonly #turns: FrameQueue;
  readonly #silence: NodeJS.Timeout;
  #courier: CourierSession | undefined;
  #reader: ReaderSession | undefined;
  #sender: RefusedSender | undefined;
  #failure: unknown;
  #ending: Promise<void> | undefined;

  constructor(connection: FrameConnection<VaultFrame>, { host, isOfMemory, isVersion2, log }: PeerOptions) {
    this.#connection = connection;
    this.#host = host;
    this.#isOfMemory = isOfMemory;
    this.#isVersion2 = isVersion2;
    this.#log = log;
    this.#turns = new FrameQueue(connection, (frame) => this.#take(frame));
    this.#silence = setTimeout(() => {
      connection.close();
    }, FIRST_WORD_MS);
  }

  async leave(refusal: VaultRefusal): Promise<void> {
    this.#refuse(refusal);
    await this.end();
  }

  supersede(): void {
    const farewell = this.#courier?.encodeFarewell();
    if (farewell !== undefined) {
      this.#sayLast(farewell);
    }
  }

  tellSite(elsewhere: Whereabouts | null): void {
    this.#connection.send(encodeVaultMessage({ tag: "site", elsewhere }));
  }

  close(): void {
    this.#connection.close();
  }

  /** Resolves when this peer's last write has ended. */
  end(): Promise<void> {
    clearTimeout(this.#silence);
    this.#ending ??= this.#turns.end().then(async () => {
      this.#courier?.end(this, this.#failure);
      await this.#reader?.end();
    });
    return this.#ending;
  }

  async #take(frame: VaultFrame): Promise<void> {
    clearTimeout(this.#silence);
    try {
      await this.#answer(frame);
    } catch (error) {
      const refusal = toRefusal(error);
      if (refusal === undefined) {
        throw error; // A bug.
      }
      this.#failure = error;
      this.#refuse(refusal, this.#sender);
    }
  }

  async #answer(frame: VaultFrame): Promise<void> {
    if (this.#courier !== undefined) {
      return this.#courier.take(frame);
    }
    if (frame.tag !== "message") {
      throw new VaultRefusal("BadRequest", "a DR sender must send hello first");
    }
    if (frame.message.tag === "hello") {
      return this.#greet(frame.message);
    }
    this.#reader ??= new ReaderSession(this.#host.readerOf(this.#connection.peer), this.#isVersion2, async (parts) => {
      this.#connection.send(parts);
      await this.#connection.drained();
    });
    return this.#reader.answer(frame.message);
  }

  async #greet(hello: Parameters<VaultHost["admit"]>[1]): Promise<void> {
    const { service, name } = this.#connection.peer;
    if (service !== "site" || this.#reader !== undefined) {
      throw new VaultRefusal(
        "NotAllowed",
        "only a source may send points, over a separate connection and with the certificate of its site",
      );
    }
    this.#sender = this.#isOfMemory ? undefined : { site: name, uid: hello.guest.uid, name: hello.guest.name };
    const send = (parts: VaultFrameParts): void => {
      this.#connection.send(parts);
    };
    const greeting = {
      site: name,
      hello,
      courier: this,
      isOfMemory: this.#isOfMemory,
      acceptsZeros: this.#isVersion2,
      send,
    };
    this.#courier = await CourierSession.begin(this.#host, greeting);
    if (this.#courier === undefined) {
      this.#sayLast([]);
    }
  }

  #refuse(refusal: VaultRefusal, sender?: RefusedSender): void {
    const { code } = refusal.detail;
    this.#host.noteRefused(refusal, sender);
    this.#log.warn({ code, guest: this.#courier?.guest.name }, refusal.message);
    this.#sayLast(encodeVaultMessage({ tag: "refused", code, message: refusal.message.slice(0, MESSAGE_LENGTH_MAX) }));
  }

  /** Sends a last message. The peer closes when it has read it; otherwise this side closes after a moment. */
  #sayLast(parts: VaultFrameParts): void {
    this.#connection.send(parts);
    void this.end();
    setTimeout(() => {
      this.#connection.close();
    }, READ_REFUSAL_MS).unref();
  }
}
