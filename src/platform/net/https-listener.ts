/** HTTPS listener that reloads renewed certificates. */
import type { Server } from "node:https";
import type { AddressInfo } from "node:net";
import type { Endpoint } from "../../lib/endpoint.ts";
import type { TlsCredentials } from "./tls.ts";

/** `close` also ends the connections that are open. */
export type HttpsListener = { readonly port: number; readonly close: () => Promise<void> };

export async function listenHttps(
  server: Server,
  { host, port }: Endpoint,
  credentials: TlsCredentials,
): Promise<HttpsListener> {
  const unsubscribe = credentials.onReloaded((failure) => {
    if (failure === undefined) {
      server.setSecureContext(credentials.material());
    }
  });
  await new Promise<void>((resolve, reject) => {
    server.once("error", reject);
    server.listen({ host, port }, resolve);
  });
  return {
    port: (server.address() as AddressInfo).port,
    close: () => {
      unsubscribe();
      const closed = new Promise<void>((resolve) => {
        server.close(() => resolve());
      });
      server.closeAllConnections();
      return closed;
    },
  };
}
