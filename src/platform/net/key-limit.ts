/**
 * Limit on the data under one TLS key. RFC 8446, 5.5 allows about 362 GiB per AES-GCM key, which a busy VM replicates within an
 * hour, and neither Node nor OpenSSL enforces that.
 *
 * The client enforces it for both directions. A process with bulk connections sends a KeyUpdate, which every TLS 1.3 peer answers
 * with its own while the data flows. Any other process closes the connection at the limit, which small messages reach after years.
 */
import type { TLSSocket } from "node:tls";

/** Returns false if the update could not begin. */
export type UpdateKeys = () => boolean;
/** Calls `open`, which must create exactly one TLS socket, and returns that socket with the means to update its keys. */
export type KeyUpdater = (open: () => TLSSocket) => { readonly socket: TLSSocket; readonly updateKeys: UpdateKeys };

export type KeyLimits = { readonly updateBytes: number; readonly closeBytes: number; readonly checkEveryMs: number };

/** The margin covers the traffic between two checks, and the block that each record adds. */
const KEY_LIMITS: KeyLimits = { updateBytes: 64 * 2 ** 30, closeBytes: 256 * 2 ** 30, checkEveryMs: 2_000 };

let keyUpdater: KeyUpdater = (open) => ({ socket: open(), updateKeys: () => false });

/** Applies to the connections that this process opens from now on. It is injected, because most processes must not load koffi. */
export function setKeyUpdater(updater: KeyUpdater): void {
  keyUpdater = updater;
}

/** Opens a client's socket, and watches its volume until it closes. */
export function openWithKeyLimit(open: () => TLSSocket, limits = KEY_LIMITS): TLSSocket {
  const { socket, updateKeys } = keyUpdater(open);
  let keyStartBytes = 0;
  const timer = setInterval(() => {
    const bytes = socket.bytesRead + socket.bytesWritten;
    if (bytes - keyStartBytes >= limits.updateBytes && updateKeys()) {
      keyStartBytes = bytes;
    } else if (bytes - keyStartBytes >= limits.closeBytes) {
      socket.destroy(new Error("the connection has reached the limit of data under one TLS key"));
    }
  }, limits.checkEveryMs).unref();
  return socket.once("close", () => clearInterval(timer));
}
