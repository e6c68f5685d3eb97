/**
 * Links between the two servers of a pair store. Each dials every address of the other and sends each message on all
 * of them, so the loss of a link delays nothing. A silent connection is replaced, because TCP would take long to
 * resume it after a partition.
 */
import type { TLSSocket } from "node:tls";
import type { Endpoint } from "../../../lib/endpoint.ts";
import { formatHostPort } from "../../../lib/host-port.ts";
import { SocketPool } from "../../../platform/net/connection-limit.ts";
import { FrameConnection } from "../../../platform/net/frame-connection.ts";
import { NetFailure, parseNetFailure } from "../../../platform/net/net-failure.ts";
import { encodePeerUri, type PeerIdentity } from "../../../platform/net/peer-identity.ts";
import { ProblemLog } from "../../../platform/net/problem-log.ts";
import { connectSecurely, type SecureSocket } from "../../../platform/net/secure-connect.ts";
import type { TlsCredentials } from "../../../platform/net/tls.ts";
import type { Log } from "../../../platform/telemetry/log.ts";
import { sleep } from "../../../platform/telemetry/sleep.ts";
import { PAIR_LINKS_MAX, type PairStoreReport } from "../../core/pair-store-report.ts";
import type { PairPeer } from "./pair-members.ts";
import type { PairMessage } from "./pair-message.ts";
import { PAIR_MESSAGE_BYTES_MAX, PAIR_PROTOCOL, PairMessageDecoder, PairMessageEncoder } from "./pair-wire.ts";

export type PairLinksOptions = {
  readonly credentials: TlsCredentials;
  readonly log: Log;
  readonly onMessage: (message: PairMessage) => void;
};

type Link = {
  readonly stop: AbortController;
  send?: ((message: PairMessage) => void) | undefined;
  /** Undefined until the first attempt has ended. */
  isUp?: boolean;
};

const ACK_MS = 250;
const SILENCE_MS = 2_000;
const REDIAL_MS = 250;

export class PairLinks {
  readonly #options: PairLinksOptions;
  readonly #problems: ProblemLog;
  /** By address. */
  readonly #links = new Map<string, Link>();
  readonly #accepted = new SocketPool(2 * PAIR_LINKS_MAX);
  #peerNode: string | undefined;

  constructor(options: PairLinksOptions) {
    this.#options = options;
    this.#problems = new ProblemLog(options.log);
  }

  get report(): Pick<PairStoreReport, "peerNode" | "links"> {
    const links = [...this.#links].map(([address, { isUp = false }]) => ({ address, isUp }));
    return { peerNode: this.#peerNode, links };
  }

  /** Connections to remaining addresses stay open. Without a peer, all are closed. */
  setPeer(peer: PairPeer | undefined): void {
    const isReplaced = peer?.node !== this.#peerNode;
    const endpoints = new Map(peer?.endpoints.map((endpoint) => [formatHostPort(endpoint), endpoint]));
    this.#peerNode = peer?.node;
    for (const socket of isReplaced ? [...this.#accepted.sockets] : []) {
      socket.destroy();
    }
    for (const [address, { stop }] of this.#links) {
      if (isReplaced || !endpoints.has(address)) {
        stop.abort();
        this.#links.delete(address);
      }
    }
    endpoints.forEach((endpoint, address) => {
      if (!this.#links.has(address)) {
        const link = { stop: new AbortController() };
        this.#links.set(address, link);
        void this.#redial(link, endpoint);
      }
    });
  }

  send(message: PairMessage): void {
    for (const link of this.#links.values()) {
      link.send?.(message);
    }
  }

  /** Takes a connection that the peer has dialed. Throws a {@link NetFailure} if it is from somebody else. */
  accept(socket: TLSSocket, peer: PeerIdentity): void {
    this.#assertPeer(peer);
    this.#accepted.add(socket)?.destroy();
    const connection = new FrameConnection({ socket, peer, decoder: new PairMessageDecoder() });
    let ackAtMs = 0;
    const acknowledge = (): void => {
      if (performance.now() >= ackAtMs) {
        ackAtMs = performance.now() + ACK_MS;
        connection.send([Uint8Array.of(0)]);
      }
    };
    closeWhenSilent(connection);
    connection.onPart = acknowledge;
    connection.onFrame = (message) => {
      // With a shared certificate, only the message shows which server has dialed.
      if (message.node !== this.#peerNode) {
        connection.destroy(this.#refuse(`node ${message.node}`));
        return;
      }
      acknowledge();
      this.#options.onMessage(message);
    };
    connection.onClosed = (reason) => {
      if (reason.tag === "failed" && reason.failure.detail.code !== "ConnectionLost") {
        this.#problems.write(reason.failure, { remote: connection.remote });
      }
    };
  }

  #assertPeer(peer: PeerIdentity): void {
    const names = this.#peerNode === undefined ? [] : [this.#peerNode, this.#options.credentials.identity.name];
    if (peer.service !== "quorum" || !names.includes(peer.name)) {
      throw this.#refuse(encodePeerUri(peer));
    }
  }

  #refuse(presented: string): NetFailure {
    const expected = this.#peerNode ?? "nobody";
    return new NetFailure(
      { code: "WrongCertificate", expected, presented },
      `the other server of the pair is ${expected}, not ${presented}: check --pair-file, and give it a quorum certificate with its node's name, or the same as this one`,
    );
  }

  async #redial(link: Link, target: Endpoint): Promise<void> {
    const { credentials, log } = this.#options;
    const { signal } = link.stop;
    const setUp = (isUp: boolean, why?: string): void => {
      if (isUp !== link.isUp && !signal.aborted) {
        log[isUp ? "info" : "warn"]({ address: formatHostPort(target), why }, `pair link is ${isUp ? "up" : "down"}`);
      }
      link.isUp = isUp;
    };
    const dial = { target, credentials, signal, timeoutMs: SILENCE_MS, protocols: [PAIR_PROTOCOL] };
    while (!signal.aborted) {
      try {
        const connected = await connectSecurely({ ...dial, expected: { service: "quorum" } });
        await this.#sendUntilClosed(link, connected, () => setUp(true));
        setUp(false, "the connection was closed: see the log of the other server");
      } catch (error) {
        setUp(false, parseNetFailure(error, target).message);
      }
      await sleep(REDIAL_MS, signal);
    }
  }

  async #sendUntilClosed(link: Link, { socket, peer }: SecureSocket, onAck: () => void): Promise<void> {
    const decoder = { push: () => ["ack"] };
    const connection = new FrameConnection({ socket, peer, decoder, backlogBytesMax: 2 * PAIR_MESSAGE_BYTES_MAX });
    const close = (): void => connection.destroy();
    link.stop.signal.addEventListener("abort", close);
    try {
      this.#assertPeer(peer);
      const encoder = new PairMessageEncoder();
      link.send = (message) => connection.send([encoder.encode(message)]);
      connection.onFrame = onAck;
      closeWhenSilent(connection);
      await new Promise((resolve) => connection.addCloseListener(resolve));
    } finally {
      link.send = undefined;
      link.stop.signal.removeEventListener("abort", close);
      close();
    }
  }
}

function closeWhenSilent<Frame>(connection: FrameConnection<Frame>): void {
  let receivedBytes = 0;
  let silentMs = 0;
  // Counting intervals, not time, discounts a pause of this process.
  const timer = setInterval(() => {
    silentMs = connection.receivedBytes === receivedBytes ? silentMs + ACK_MS : 0;
    receivedBytes = connection.receivedBytes;
    if (silentMs >= SILENCE_MS) {
      connection.destroy();
    }
  }, ACK_MS);
  connection.addCloseListener(() => clearInterval(timer));
}
