/**
 * The replication links between the two engines of a guest: the primary dials every link, the standby listens on all.
 *
 * A link is a pair of addresses; it has at most one connection that we dialled, and a lost one is dialled again with
 * exponential backoff, from 50 ms to 1 s. A connection that lived for a second resets the backoff; one that ended sooner was
 * refused, and trying that again quickly would only cost both sides handshakes. The dialling side binds its end to the
 * link's own address, so that two links never share a path by accident of routing.
 *
 * An attempt that gets no answer is aborted after a second and retried, because the kernel's own retries come at 1,
 * 3 and 7 s and a repaired link has to be found sooner.
 */
import { FrameConnection, type ClosedReason, type FrameSource } from "../../../platform/net/frame-connection.ts";
import { noCommonProtocol, parseNetFailure, type NetFailure } from "../../../platform/net/net-failure.ts";
import { connectSecurely } from "../../../platform/net/secure-connect.ts";
import { SecureListener, type ListenLimits } from "../../../platform/net/secure-listener.ts";
import { sleep } from "../../../platform/telemetry/sleep.ts";
import type { TlsCredentials } from "../../../platform/net/tls.ts";
import type { Link } from "../../core/assignment.ts";
import { REVISION_PROTOCOLS } from "../../core/revision.ts";

export type PeerLinksOptions<Frame> = {
  readonly links: readonly Link[];
  readonly port: number;
  readonly credentials: TlsCredentials;
  /** Only connections with a certificate of this node are accepted. */
  readonly peerNode: string;
  readonly createDecoder: () => FrameSource<Frame>;
  /** Set `onFrame` and `onClosed` of the connection before returning. */
  readonly onConnected: (link: Link, connection: FrameConnection<Frame>) => void;
  /** An attempt failed, or a client was rejected. For the log and for the link's condition. */
  readonly onProblem: (link: Link | undefined, failure: NetFailure) => void;
  readonly timing?: DialTiming | undefined;
  readonly limits?: Partial<ListenLimits> | undefined;
};

export type DialTiming = {
  readonly firstPauseMs: number;
  readonly lastPauseMs: number;
  readonly attemptTimeoutMs: number;
};

export const DIAL_TIMING: DialTiming = { firstPauseMs: 50, lastPauseMs: 1_000, attemptTimeoutMs: 1_000 };
const STABLE_AFTER_MS = 1_000;
const LISTEN_LIMITS: Partial<ListenLimits> = { handshakesMax: 16, connectionsMax: 16, connectionsPerPeerMax: 8 };

/**
 * Returns the backoff before a link is redialled. `lifetimeMs` is the lifetime of its connection, or 0 if it never connected.
 */
export function planPauseMs(previousMs: number, lifetimeMs: number, { firstPauseMs, lastPauseMs }: DialTiming): number {
  return lifetimeMs >= STABLE_AFTER_MS ? firstPauseMs : Math.min(previousMs * 2, lastPauseMs);
}

/** Dials every link until closed. */
export class PeerDialer<Frame> {
  readonly #options: PeerLinksOptions<Frame>;
  readonly #stop = new AbortController();
  readonly #connections = new Set<FrameConnection<Frame>>();

  constructor(options: PeerLinksOptions<Frame>) {
    this.#options = options;
    for (const link of options.links) {
      void this.#dialLoop(link);
    }
  }

  /** Ends every connection and dials no more. */
  close(): void {
    this.#stop.abort();
    for (const connection of this.#connections) {
      connection.close();
    }
  }

  async #dialLoop(link: Link): Promise<void> {
    const timing = this.#options.timing ?? DIAL_TIMING;
    let pauseMs = timing.firstPauseMs;
    while (!this.#stop.signal.aborted) {
      pauseMs = planPauseMs(pauseMs, await this.#dial(link), timing);
      await sleep(pauseMs, this.#stop.signal);
    }
  }

  /** Makes one attempt. Resolves when it has failed or its connection has ended, with the life of the connection in ms. */
  async #dial(link: Link): Promise<number> {
    const { port, credentials, peerNode, timing = DIAL_TIMING } = this.#options;
    try {
      const { socket, peer } = await connectSecurely({
        target: { host: link.peerHost, port },
        credentials,
        expected: { service: "node", name: peerNode },
        timeoutMs: timing.attemptTimeoutMs,
        localHost: link.localHost,
        protocols: REVISION_PROTOCOLS,
        signal: this.#stop.signal,
      });
      if (typeof socket.alpnProtocol !== "string") {
        socket.destroy();
        throw noCommonProtocol({ host: link.peerHost, port });
      }
      return await this.#serve(link, new FrameConnection({ socket, peer, decoder: this.#options.createDecoder() }));
    } catch (error) {
      if (!this.#stop.signal.aborted) {
        this.#options.onProblem(link, parseNetFailure(error, { host: link.peerHost, port }));
      }
      return 0;
    }
  }

  async #serve(link: Link, connection: FrameConnection<Frame>): Promise<number> {
    const startedMs = performance.now();
    this.#connections.add(connection);
    const ended = new Promise<ClosedReason>((resolve) => connection.addCloseListener(resolve));
    this.#options.onConnected(link, connection);
    await ended;
    this.#connections.delete(connection);
    return performance.now() - startedMs;
  }
}

/** Listens on the link's own addresses. */
export class PeerListener {
  readonly #listener: SecureListener;

  private constructor(listener: SecureListener) {
    this.#listener = listener;
  }

  /** Rejects with a NetFailure only if no link's address can be bound. Otherwise the failed addresses are retried. */
  static async open<Frame>(options: PeerLinksOptions<Frame>): Promise<PeerListener> {
    const { links, port, credentials, createDecoder } = options;
    const linkOf = (host: string | undefined): Link | undefined => links.find((link) => link.localHost === host);
    const listener = await SecureListener.open({
      hosts: [...new Set(links.map((link) => link.localHost))],
      port,
      credentials,
      expected: { service: "node", name: options.peerNode },
      limits: { ...LISTEN_LIMITS, ...options.limits },
      protocols: REVISION_PROTOCOLS,
      requiresProtocol: true,
      onSocket: (socket, peer, host) => {
        const link = linkOf(host);
        if (link !== undefined) {
          options.onConnected(link, new FrameConnection({ socket, peer, decoder: createDecoder() }));
        }
      },
      onProblem: (failure) => {
        options.onProblem(undefined, failure);
      },
    });
    return new PeerListener(listener);
  }

  /** The addresses that are bound now. */
  get hosts(): readonly string[] {
    return this.#listener.hosts;
  }

  get port(): number {
    return this.#listener.port;
  }

  /** Stops listening and ends every connection that came in. */
  close(): Promise<void> {
    return this.#listener.close();
  }
}
