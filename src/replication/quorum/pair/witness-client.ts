/** Client of a witness server (witness-service.ts). It stays connected, so that a claim costs one round trip. */
import type { Endpoint } from "../../../lib/endpoint.ts";
import { isPeerDownError } from "../../../platform/net/net-failure.ts";
import type { TlsCredentials } from "../../../platform/net/tls.ts";
import { QUORUM_TIMING } from "../client/quorum-connection.ts";
import { QuorumLink } from "../client/quorum-link.ts";
import { WITNESS_ID_PREFIX } from "./witness-claims.ts";
import type { ViewClaim, Witness } from "./witness.ts";

/** A witness may be a small machine behind a slow WAN link. */
const TIMEOUT_MS = 3_000;

/** An outage has one text, because every change of it rewrites the status of all VMs. */
export const explainWitnessFailure = (failure: Error): string =>
  isPeerDownError(failure)
    ? "it does not respond; check that it runs, and its log, its address and the network"
    : failure.message;

export class ServerWitness implements Witness {
  readonly kind = "quorum";
  readonly #link: QuorumLink;

  constructor(endpoint: Endpoint, credentials: TlsCredentials) {
    const timing = { ...QUORUM_TIMING, responseTimeoutMs: TIMEOUT_MS, connectTimeoutMs: TIMEOUT_MS };
    this.#link = new QuorumLink({ endpoint, credentials, timing, service: "witness", onChanged: () => undefined });
  }

  get id(): string | undefined {
    const { store } = this.#link;
    return store?.startsWith(WITNESS_ID_PREFIX) === true ? store : undefined;
  }

  get problem(): string | undefined {
    const { endpoint, failure, isHealthy } = this.#link;
    const name = `${endpoint.host} port ${endpoint.port}`;
    if (!isHealthy) {
      return `the witness at ${name} cannot be used: ${failure === undefined ? "it has not responded yet" : explainWitnessFailure(failure)}`;
    }
    return this.id === undefined ? `${name} is not a witness: run it with --store witness:DIRECTORY` : undefined;
  }

  async claim(claim: ViewClaim): Promise<boolean> {
    const reply = await this.#link.call({ tag: "claim", ...claim }, TIMEOUT_MS);
    return reply.tag === "answered" && reply.response.tag === "claimed" && reply.response.isGranted;
  }

  close(): void {
    this.#link.close();
  }
}
