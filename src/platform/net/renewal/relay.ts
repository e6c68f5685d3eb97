/**
 * Relay of a server without the CA key: holds its clients' requests until a peer with the key connects, and the responses
 * until the clients return. Clients repeat their requests, so it may drop any of them.
 */
import { readCertificate } from "../certificate.ts";
import { encodePeerUri } from "../peer-identity.ts";
import { identifyRequest, isGrantAuthentic, type RenewalRequest, type RenewalResponse } from "./renewal-wire.ts";

type Entry = {
  readonly id: string;
  readonly request: RenewalRequest;
  readonly atMs: number;
  response?: RenewalResponse;
};

const HOLD_MS = 120_000;
const RENEWALS_MAX = 64;
/** Anybody can send a request to join, or one with a discarded key, so these have their own limit. */
const UNPROVEN_MAX = 16;

export class RenewalRelay {
  readonly #renewals = new Map<string, Entry>();
  readonly #unproven = new Map<string, Entry>();

  /** The requests without a response, renewals first. */
  get waiting(): readonly RenewalRequest[] {
    return this.#entries().flatMap(({ request, response }) => (response === undefined ? [request] : []));
  }

  /** Returns the response if it has arrived, and otherwise holds the request. A proven identity has one place. */
  submit(request: RenewalRequest, isProven: boolean): RenewalResponse | undefined {
    this.#entries();
    const id = identifyRequest(request);
    const identity = isProven ? readCertificate(request.certPem)?.identity : undefined;
    const [entries, key, sizeMax] =
      identity === undefined
        ? [this.#unproven, id, UNPROVEN_MAX]
        : [this.#renewals, encodePeerUri(identity), RENEWALS_MAX];
    const entry = entries.get(key);
    if (entry?.id === id && entry.response !== undefined) {
      entries.delete(key);
      return entry.response;
    }
    if (entry === undefined && entries.size < sizeMax) {
      entries.set(key, { id, request, atMs: performance.now() });
    }
    return undefined;
  }

  deliver(response: RenewalResponse, caPem: string): void {
    const { id, grant } = response;
    const entry = this.#entries().find((each) => each.id === id && each.response?.grant === undefined);
    if (entry !== undefined && (grant === undefined || isGrantAuthentic(id, grant, caPem))) {
      entry.response = response;
    }
  }

  /** Also drops the old ones. */
  #entries(): readonly Entry[] {
    return [this.#renewals, this.#unproven].flatMap((entries) =>
      [...entries].flatMap(([key, entry]) =>
        performance.now() - entry.atMs > HOLD_MS && entries.delete(key) ? [] : [entry],
      ),
    );
  }
}
