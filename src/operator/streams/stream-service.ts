/**
 * Console stream service. It runs on every operator replica, and reloads its own certificate, which the leader renews,
 * and the front proxy CA, which the cluster's administrator may replace.
 */
import type { Cluster } from "../../platform/kube/cluster.ts";
import { messageOf } from "../../lib/failure.ts";
import type { TlsCredentials } from "../../platform/net/tls.ts";
import type { Log } from "../../platform/telemetry/log.ts";
import { sleep } from "../../platform/telemetry/sleep.ts";
import type { Address } from "../operator-endpoint.ts";
import { type FrontProxy, readFrontProxy } from "./front-proxy.ts";
import type { GuestSides } from "./guest-sides.ts";
import { StreamApi } from "./stream-api.ts";
import { StreamClaims } from "./stream-claims.ts";
import { type StreamCertificate, StreamServer } from "./stream-server.ts";
import { VaultVmsApi, type VaultVmSource } from "./vault-vms-api.ts";

export type StreamServiceOptions = {
  readonly cluster: Cluster;
  /** The namespace of the installation. */
  readonly namespace: string;
  readonly sides: GuestSides;
  readonly recoveries: VaultVmSource;
  readonly openCredentials: () => Promise<TlsCredentials>;
  readonly log: Log;
};

const CHECK_EVERY_MS = 60_000;
const RETRY_MS = 5_000;

export class StreamService {
  readonly #options: StreamServiceOptions;
  #lastError = "";

  constructor(options: StreamServiceOptions) {
    this.#options = options;
  }

  /** Serves until `stop`. Errors are retried, and logged once. */
  async run(address: Address, stop: AbortSignal): Promise<void> {
    while (!stop.aborted) {
      try {
        await this.#serve(address, stop);
      } catch (error) {
        this.#logOnce(error, stop);
        await sleep(RETRY_MS, stop);
      }
    }
  }

  async #serve(address: Address, stop: AbortSignal): Promise<void> {
    const { cluster, namespace, sides, openCredentials, log } = this.#options;
    const credentials = await openCredentials();
    let frontProxy = await readFrontProxy(cluster);
    const api = new StreamApi({ cluster, sides, claims: new StreamClaims(cluster, namespace), log });
    const server = new StreamServer(api, certificateOf(credentials), frontProxy, log);
    server.vaultVms = new VaultVmsApi(cluster, this.#options.recoveries);
    const port = await server.listen(address);
    log.info({ port }, "serving VNC and serial consoles");
    const unsubscribe = credentials.onReloaded(() => server.renew(certificateOf(credentials), frontProxy));
    while (!stop.aborted) {
      await sleep(CHECK_EVERY_MS, stop);
      frontProxy = await this.#reloadFrontProxy(frontProxy, stop);
      server.renew(certificateOf(credentials), frontProxy);
    }
    unsubscribe();
    await server.close();
  }

  /** Keeps the known settings while the API server does not answer. */
  async #reloadFrontProxy(known: FrontProxy, stop: AbortSignal): Promise<FrontProxy> {
    try {
      return stop.aborted ? known : await readFrontProxy(this.#options.cluster);
    } catch (error) {
      this.#logOnce(error, stop);
      return known;
    }
  }

  #logOnce(error: unknown, stop: AbortSignal): void {
    const message = messageOf(error);
    if (!stop.aborted && message !== this.#lastError) {
      this.#lastError = message;
      this.#options.log.error({ error }, "the VNC and serial console service has an error");
    }
  }
}

function certificateOf(credentials: TlsCredentials): StreamCertificate {
  const { cert, key } = credentials.material();
  return { cert, key };
}
