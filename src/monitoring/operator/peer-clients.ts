/** The operator's persistent connections to probers and agents, with its own certificate. */
import { PROBER_PORT, type ProbeAssignment } from "../api/prober-protocol.ts";
import type { ReadyProber } from "../core/probing/round-plan.ts";
import { Failure } from "../../lib/failure.ts";
import { KeepAliveClient, type KeepAliveClientOptions } from "./prober-client.ts";
import type { TlsCredentials } from "../../platform/net/tls.ts";
import { firstWithin } from "../../platform/telemetry/sleep.ts";
import type { MonitoringPeers } from "./round-collector.ts";

export type PeerClientsOptions = {
  /** Resolves when the operator has its certificate. */
  readonly openCredentials: () => Promise<TlsCredentials>;
  readonly agentPort: number;
  /** Only tests have probers on another port than PROBER_PORT. */
  readonly proberPort?: number | undefined;
  /** Only tests wait longer for a response than TIMEOUT_MS. */
  readonly timeoutMs?: number | undefined;
};

/** Shorter than a round, so that a dead node does not delay the next one. */
const TIMEOUT_MS = 3_000;
/** A full list of samples with the longest messages fits into this. */
const TARGET_BYTES_MAX = 32 * 1024;
const RESPONSE_BYTES_MAX = 4 * 1024 * 1024;

export class PeerClients implements MonitoringPeers {
  readonly #options: PeerClientsOptions;
  readonly #clients = new Map<string, KeepAliveClient>();
  readonly #used = new Set<string>();

  constructor(options: PeerClientsOptions) {
    this.#options = options;
  }

  /** A tenant can run anything as a prober, so the response size is limited to what its assignment requires. */
  async queryProber({ namespace, host }: ReadyProber, assignment: ProbeAssignment): Promise<unknown> {
    const count = 1 + assignment.targets.length + assignment.paths.length;
    const client = await this.#open({
      endpoint: { host, port: this.#options.proberPort ?? PROBER_PORT },
      expected: { service: "prober", name: namespace },
      responseBytesMax: Math.min(RESPONSE_BYTES_MAX, TARGET_BYTES_MAX * 2 ** Math.ceil(Math.log2(count))),
    });
    return client.post("/round", assignment);
  }

  async queryAgent({ node, host }: { node: string; host: string }, guests: readonly string[]): Promise<unknown> {
    const endpoint = { host, port: this.#options.agentPort };
    const client = await this.#open({ endpoint, expected: { service: "node", name: node } });
    return client.get(`/figures?guests=${guests.join(",")}`);
  }

  closeUnused(): void {
    for (const [key, client] of this.#clients) {
      if (!this.#used.has(key)) {
        client.close();
        this.#clients.delete(key);
      }
    }
    this.#used.clear();
  }

  close(): void {
    this.#used.clear();
    this.closeUnused();
  }

  async #open(peer: Omit<KeepAliveClientOptions, "credentials">): Promise<KeepAliveClient> {
    const key = JSON.stringify(peer);
    const { timeoutMs = TIMEOUT_MS } = this.#options;
    const credentials = await firstWithin(timeoutMs, [this.#options.openCredentials()]);
    if (credentials === undefined) {
      throw new Failure({ code: "CertificateMissing" }, "the operator has no certificate yet");
    }
    const client = this.#clients.get(key) ?? new KeepAliveClient({ ...peer, credentials, timeoutMs });
    this.#clients.set(key, client);
    this.#used.add(key);
    return client;
  }
}
