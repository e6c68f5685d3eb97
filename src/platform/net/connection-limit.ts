/**
 * Bounds a server's connections without refusing new ones. With Node's `maxConnections`, anybody who can reach the port can fill it
 * with idle connections and shut out every peer.
 */
import type { EventEmitter } from "node:events";
import type { Socket } from "node:net";
import type { TLSSocket } from "node:tls";
import { startLateTimer } from "../telemetry/late-timer.ts";

/** A real peer authenticates within milliseconds. */
export const AUTHENTICATION_TIMEOUT_MS = 3_000;

/** Sockets by remote address. A TLS socket counts as its underlying TCP socket, because both have the same addresses. */
export class SocketPool {
  readonly #sizeMax: number;
  readonly #byAddress = new Map<string, Map<string, Socket>>();
  #size = 0;

  constructor(sizeMax: number) {
    this.#sizeMax = sizeMax;
  }

  get sockets(): readonly Socket[] {
    return [...this.#byAddress.values()].flatMap((group) => [...group.values()]);
  }

  /** Beyond the limit, returns the socket that the caller has to close: the oldest one of the address that has the most. */
  add(socket: Socket): Socket | undefined {
    const [address, key] = keysOf(socket);
    this.#remove(address, key);
    const group = this.#byAddress.get(address) ?? new Map<string, Socket>();
    this.#byAddress.set(address, group.set(key, socket));
    this.#size += 1;
    socket.once("close", () => {
      if (group.get(key) === socket) {
        this.#remove(address, key);
      }
    });
    return this.#size > this.#sizeMax ? this.#evict() : undefined;
  }

  /** Whether the socket was in the pool. */
  delete(socket: Socket): boolean {
    return this.#remove(...keysOf(socket));
  }

  #evict(): Socket | undefined {
    const [address, group] = [...this.#byAddress].reduce((most, each) => (each[1].size > most[1].size ? each : most));
    const [key = ""] = group.keys();
    const oldest = group.get(key);
    this.#remove(address, key);
    return oldest;
  }

  #remove(address: string, key: string): boolean {
    const group = this.#byAddress.get(address);
    if (group?.delete(key) !== true) {
      return false;
    }
    this.#size -= 1;
    if (group.size === 0) {
      this.#byAddress.delete(address);
    }
    return true;
  }
}

const keysOf = ({ remoteAddress = "", remotePort = 0, localAddress = "" }: Socket): [string, string] => [
  remoteAddress,
  `${remotePort} ${localAddress}`,
];

/**
 * Allows a TCP server `countMax` anonymous connections, each for `timeoutMs`, and as many authenticated ones. Returns the function
 * that marks a connection as authenticated; no anonymous one can displace it then.
 */
export function limitConnections(
  server: EventEmitter,
  countMax: number,
  timeoutMs = AUTHENTICATION_TIMEOUT_MS,
): (socket: Socket) => void {
  const [anonymous, authenticated] = [new SocketPool(countMax), new SocketPool(countMax)];
  server.on("connection", (socket: Socket) => {
    anonymous.add(socket)?.destroy();
    if (Number.isFinite(timeoutMs)) {
      const stopTimer = startLateTimer(timeoutMs, () => {
        if (anonymous.delete(socket)) {
          socket.destroy();
        }
      });
      socket.once("close", stopTimer);
    }
  });
  return (socket) => {
    if (!socket.destroyed && anonymous.delete(socket)) {
      authenticated.add(socket)?.destroy();
    }
  };
}

/** {@link limitConnections} for mutual TLS. A client that is not accepted is disconnected after its handshake. */
export function admitPeers(
  server: EventEmitter,
  countMax: number,
  accepts: (socket: TLSSocket) => boolean,
  timeoutMs?: number,
): void {
  const markAuthenticated = limitConnections(server, countMax, timeoutMs);
  server.prependListener("secureConnection", (socket: TLSSocket) => {
    if (accepts(socket)) {
      markAuthenticated(socket);
    } else {
      socket.destroy();
    }
  });
}
