/**
 * Mutual TLS listener on one port of several local addresses.
 *
 * A client needs a certificate from our CA to complete the handshake. Handshakes are limited to `handshakeTimeoutMs`
 * each and `handshakesMax` at a time; the oldest is evicted, because a legitimate one takes milliseconds. Authenticated
 * connections are limited per peer. The oldest is evicted here too, because a peer that reconnects after a partition
 * has abandoned it.
 *
 * A client that negotiates certificate renewal (renewal/renewal.ts) is handed over with any certificate, and counts as a
 * handshake until it leaves.
 *
 * An address that cannot be bound yet (its interface is down, or the previous process holds the port) is retried.
 * `open` rejects only if no address can be bound.
 */
import { createServer, type Server, type TlsOptions, type TLSSocket } from "node:tls";
import type { AddressInfo, Socket } from "node:net";
import { RENEWAL_PROTOCOL } from "../../lib/alpn.ts";
import { isIssuedByAny, readCertificate } from "./certificate.ts";
import { NetFailure, noCommonProtocol, parseNetFailure, type Target } from "./net-failure.ts";
import { AUTHENTICATION_TIMEOUT_MS, SocketPool } from "./connection-limit.ts";
import { unmapIpv4Address } from "./frame-connection.ts";
import { listenOn } from "./listen.ts";
import { encodePeerUri, type PeerIdentity, type PeerService } from "./peer-identity.ts";
import type { ExpectedPeer } from "./secure-connect.ts";
import { assertPeer, readPeerIdentity, TlsCredentials } from "./tls.ts";

export type ListenLimits = {
  readonly handshakesMax: number;
  readonly handshakeTimeoutMs: number;
  readonly connectionsMax: number;
  readonly connectionsPerPeerMax: number;
};

const LISTEN_LIMITS: ListenLimits = {
  handshakesMax: 64,
  handshakeTimeoutMs: AUTHENTICATION_TIMEOUT_MS,
  connectionsMax: 4_096,
  connectionsPerPeerMax: 1_024,
};

/** One of several installations that a listener serves. */
export type Tenant = {
  readonly name: string;
  readonly credentials: TlsCredentials;
  readonly onRenewal: (socket: TLSSocket) => void;
};
/** Selects the tenant by the client's SNI. */
export type FindTenant = (serverName: string) => Tenant | undefined;

export type SecureListenerOptions = {
  readonly hosts: readonly string[];
  /** 0 lets the kernel choose; only sensible with one host. */
  readonly port: number;
  readonly credentials: TlsCredentials | FindTenant;
  readonly onRenewal?: ((socket: TLSSocket) => void) | undefined;
  readonly expected: ExpectedPeer;
  /** Additional accepted services, with any name. */
  readonly extraServices?: readonly PeerService[] | undefined;
  readonly limits?: Partial<ListenLimits> | undefined;
  /** Application protocols (ALPN), the preferred one first. A client that offers only others is refused. */
  readonly protocols?: readonly string[] | undefined;
  /** Also refuses a client that offers none. The quorum's clients and the checks of a server's certificate offer none. */
  readonly requiresProtocol?: boolean | undefined;
  /** `host` is the local address that accepted the connection, and `tenant` the one whose CA issued the peer's certificate. */
  readonly onSocket: (socket: TLSSocket, peer: PeerIdentity, host: string, tenant: string | undefined) => void;
  /** A connection was refused, or an address cannot be bound. Called for the log, which limits the rate. */
  readonly onProblem: (failure: NetFailure, remote: Target | undefined) => void;
};

const REBIND_MS = 1_000;

export class SecureListener {
  readonly #options: SecureListenerOptions;
  readonly #limits: ListenLimits;
  readonly #servers = new Map<string, Server>();
  readonly #handshakes: SocketPool;
  readonly #connections = new Map<string, Set<TLSSocket>>();
  readonly #remotes = new WeakMap<Socket, Target>();
  readonly #stopWatching: (() => void) | undefined;
  #connectionCount = 0;
  #closed = false;

  private constructor(options: SecureListenerOptions) {
    this.#options = options;
    this.#limits = { ...LISTEN_LIMITS, ...options.limits };
    this.#handshakes = new SocketPool(this.#limits.handshakesMax);
    const own = options.credentials instanceof TlsCredentials ? options.credentials : undefined;
    this.#stopWatching = own?.onReloaded((failure) => {
      if (failure !== undefined) {
        options.onProblem(failure, undefined);
        return;
      }
      for (const server of this.#servers.values()) {
        server.setSecureContext(own.material());
      }
    });
  }

  static async open(options: SecureListenerOptions): Promise<SecureListener> {
    const listener = new SecureListener(options);
    const outcomes = await Promise.all(options.hosts.map((host) => listener.#bind(host)));
    const failure = outcomes.find((outcome) => outcome !== undefined);
    if (listener.#servers.size === 0 && failure !== undefined) {
      await listener.close();
      throw failure;
    }
    return listener;
  }

  /** The addresses that are bound now. */
  get hosts(): readonly string[] {
    return [...this.#servers.keys()];
  }

  get port(): number {
    const [server] = this.#servers.values();
    return (server?.address() as AddressInfo | null | undefined)?.port ?? this.#options.port;
  }

  get connectionCount(): number {
    return this.#connectionCount;
  }

  /** Stops listening and ends every connection. */
  async close(): Promise<void> {
    this.#closed = true;
    this.#stopWatching?.();
    const closing = [...this.#servers.values()].map((server) => new Promise((resolve) => server.close(resolve)));
    for (const socket of [...this.#handshakes.sockets, ...[...this.#connections.values()].flatMap((set) => [...set])]) {
      socket.destroy();
    }
    this.#servers.clear();
    await Promise.all(closing);
  }

  async #bind(host: string): Promise<NetFailure | undefined> {
    const { port, credentials, onProblem, onRenewal, protocols = [] } = this.#options;
    const hasTenants = !(credentials instanceof TlsCredentials);
    const renews = hasTenants || onRenewal !== undefined;
    const allProtocols = renews ? [...protocols, RENEWAL_PROTOCOL] : [...protocols];
    const server = createServer({
      ...(hasTenants ? selectByServerName(credentials) : credentials.material()),
      ...(allProtocols.length === 0 ? {} : { ALPNProtocols: allProtocols }),
      requestCert: true,
      rejectUnauthorized: !renews, // #authorize rejects them instead.
      handshakeTimeout: this.#limits.handshakeTimeoutMs,
      noDelay: true,
    });
    this.#watch(server, host);
    try {
      await listenOn(server, { host, port });
    } catch (error) {
      const failure = parseNetFailure(error, { host, port });
      onProblem(failure, undefined);
      this.#bindLater(host);
      return failure;
    }
    if (this.#closed) {
      server.close();
      return undefined;
    }
    server.on("error", (error) => {
      onProblem(parseNetFailure(error, { host, port }), undefined);
    });
    this.#servers.set(host, server);
    return undefined;
  }

  #bindLater(host: string): void {
    setTimeout(() => {
      if (!this.#closed) {
        void this.#bind(host);
      }
    }, REBIND_MS).unref();
  }

  #watch(server: Server, host: string): void {
    server.on("connection", (socket: Socket) => this.#admit(socket));
    server.on("tlsClientError", (error, socket) => {
      const remote = this.#remoteOf(socket);
      const failure = this.#handshakeFailure(error, socket, remote);
      socket.destroy(); // Node leaves that to us, even after its own timeout.
      if (failure !== undefined) {
        this.#options.onProblem(failure, remote);
      }
    });
    server.on("secureConnection", (socket) => {
      socket.on("error", () => undefined); // Errors are ignored until the socket's owner listens for them.
      const { credentials, onRenewal } = this.#options;
      const { servername } = socket as { readonly servername?: unknown };
      const trust =
        credentials instanceof TlsCredentials ? { credentials, onRenewal } : credentials(String(servername));
      if (trust === undefined) {
        socket.destroy();
      } else if (socket.alpnProtocol === RENEWAL_PROTOCOL) {
        trust.onRenewal?.(socket);
      } else {
        this.#handshakes.delete(socket);
        this.#authorize(socket, host, trust);
      }
    });
  }

  /** A raw connection, before any byte was read. */
  #admit(socket: Socket): void {
    this.#remotes.set(socket, remoteOf(socket));
    const oldest = this.#handshakes.add(socket);
    if (oldest !== undefined) {
      const limit = this.#limits.handshakesMax;
      this.#options.onProblem(tooMany(limit, `${limit} handshakes are in progress`), remoteOf(oldest));
      oldest.destroy();
    }
  }

  #authorize(
    socket: TLSSocket,
    host: string,
    { credentials, name }: Pick<Tenant, "credentials"> & Partial<Pick<Tenant, "name">>,
  ): void {
    const remote = remoteOf(socket);
    try {
      assertTrusted(socket, name === undefined ? undefined : credentials);
      const peer = readPeerIdentity(socket);
      const revoked = credentials.enforceRevocations(socket);
      if (revoked !== undefined) {
        throw revoked;
      }
      if (this.#options.extraServices?.includes(peer.service) !== true) {
        assertPeer(peer, this.#options.expected.service, this.#options.expected.name);
      }
      this.#assertProtocol(socket, remote);
      if (this.#connectionCount >= this.#limits.connectionsMax) {
        const limit = this.#limits.connectionsMax;
        throw tooMany(limit, `${limit} connections are open`);
      }
      // A tenant can issue any number of names, so it counts as one peer.
      this.#track(socket, name ?? encodePeerUri(peer), remote);
      this.#options.onSocket(socket, peer, host, name);
    } catch (error) {
      if (!(error instanceof NetFailure)) {
        throw error;
      }
      this.#options.onProblem(error, remote);
      socket.destroy();
    }
  }

  #assertProtocol({ alpnProtocol }: TLSSocket, remote: Target): void {
    if (this.#options.requiresProtocol === true && typeof alpnProtocol !== "string") {
      throw noCommonProtocol(remote);
    }
  }

  #track(socket: TLSSocket, peer: string, remote: Target): void {
    const sockets = this.#connections.get(peer) ?? new Set<TLSSocket>();
    this.#connections.set(peer, sockets.add(socket));
    this.#connectionCount += 1;
    socket.once("close", () => {
      this.#connectionCount -= 1;
      sockets.delete(socket);
      if (sockets.size === 0 && this.#connections.get(peer) === sockets) {
        this.#connections.delete(peer);
      }
    });
    const [oldest] = sockets;
    if (sockets.size > this.#limits.connectionsPerPeerMax && oldest !== undefined) {
      sockets.delete(oldest);
      const limit = this.#limits.connectionsPerPeerMax;
      this.#options.onProblem(tooMany(limit, `${peer} has ${limit} connections open`), remote);
      oldest.destroy();
    }
  }

  /** Undefined if the client merely connected and left, such as a port probe, or if we ended the connection. */
  #handshakeFailure(error: Error, socket: TLSSocket, remote: Target): NetFailure | undefined {
    const code = (error as { code?: unknown }).code;
    if (code === "ERR_TLS_HANDSHAKE_TIMEOUT") {
      const afterMs = this.#limits.handshakeTimeoutMs;
      return new NetFailure(
        { code: "HandshakeTimedOut", afterMs },
        `${remote.host} connected but did not finish the TLS handshake within ${afterMs} ms: it is overloaded or not a Twinrun peer`,
        { cause: error },
      );
    }
    if (code !== "ECONNRESET") {
      return parseNetFailure(error, remote);
    }
    // Node reports an untrusted certificate as a reset. The real error is on the socket.
    const untrusted = socket.authorizationError as unknown;
    return typeof untrusted === "string"
      ? parseNetFailure(Object.assign(new Error(untrusted, { cause: error }), { code: untrusted }), remote)
      : undefined;
  }

  /** Works also for a socket that is closed. `_parent` is the raw socket below it; only the log depends on that. */
  #remoteOf(socket: TLSSocket): Target {
    const raw = (socket as { _parent?: Socket })._parent;
    return (raw === undefined ? undefined : this.#remotes.get(raw)) ?? remoteOf(socket);
  }
}

const selectByServerName = (findTenant: FindTenant): TlsOptions => ({
  minVersion: "TLSv1.3",
  SNICallback: (serverName, use): void => {
    const context = findTenant(serverName)?.credentials.options().secureContext;
    const message = "no tenant has the client's CA: run `twinrun join` here with an invitation of its installation";
    use(
      context === undefined
        ? new NetFailure({ code: "UntrustedCertificate", reason: "UNKNOWN_TENANT" }, message)
        : null,
      context,
    );
  },
});

/** A tenant's CA is checked again, because a client can resume a session that it has opened with another tenant. */
function assertTrusted(socket: TLSSocket, tenant: TlsCredentials | undefined): void {
  const isOfTenant = (): boolean =>
    tenant === undefined ||
    isIssuedByAny(readCertificate(socket.getPeerCertificate().raw)?.pem ?? "", tenant.material().ca.toString());
  if (!socket.authorized || !isOfTenant()) {
    const code = socket.authorized ? "UNABLE_TO_GET_ISSUER_CERT" : String(socket.authorizationError);
    throw parseNetFailure(Object.assign(new Error(code), { code }), remoteOf(socket));
  }
}

function tooMany(limit: number, reason: string): NetFailure {
  return new NetFailure(
    { code: "TooManyConnections", limit },
    `connection rejected because ${reason}: find the client that opens them`,
  );
}

function remoteOf(socket: Socket): Target {
  return { host: unmapIpv4Address(socket.remoteAddress), port: socket.remotePort ?? 0 };
}
