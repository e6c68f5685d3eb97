/** The target's listener. It uses the port of the guest's engines, and accepts only the peer node. */
import type { TLSSocket } from "node:tls";
import { SecureListener } from "../../platform/net/secure-listener.ts";
import type { TlsCredentials } from "../../platform/net/tls.ts";
import { MIGRATION_CHANNELS } from "../core/switch/link-messages.ts";
import type { MigratorConfig } from "../../replication/core/migration-spec.ts";
import type { Log } from "../../platform/telemetry/log.ts";

export type TargetListenerOptions = {
  readonly config: Pick<MigratorConfig, "links" | "port" | "peerNode" | "disks">;
  readonly credentials: TlsCredentials;
  readonly log: Log;
};

/** Beside one connection for each disk: control, memory, and offers that are still open. */
const SPARE_CONNECTIONS = 8;

/** Rejects with a NetFailure if no address can be bound. */
export const listenForSource = (
  { config, credentials, log }: TargetListenerOptions,
  onSocket: (socket: TLSSocket) => void,
): Promise<SecureListener> =>
  SecureListener.open({
    hosts: [...new Set(config.links.map(({ localHost }) => localHost))],
    port: config.port,
    credentials,
    expected: { service: "node", name: config.peerNode },
    protocols: Object.values(MIGRATION_CHANNELS),
    limits: { connectionsPerPeerMax: config.disks.length + SPARE_CONNECTIONS },
    onSocket,
    onProblem: (error) => {
      log.debug({ error }, "a connection was refused");
    },
  });
