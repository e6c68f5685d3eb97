/**
 * Tracks the certificates that a process depends on, and logs those that need renewal. Established connections outlive their
 * certificates, so without this an expiry would show only at the next reconnect, which may be the one that a failover needs.
 */
import {
  type CertificateExpiry,
  type ExpiryCondition,
  findExpiryCondition,
  listExpiring,
  mergeExpiries,
} from "../../lib/certificate-expiry.ts";
import type { Log } from "../telemetry/log.ts";
import { formatCertificateMetrics } from "./certificate-metrics.ts";

/** Certificates that take I/O to read. `key` identifies the source between checks. */
export type CertificateSource = {
  readonly key: string;
  readonly read: (last: readonly CertificateExpiry[]) => Promise<readonly CertificateExpiry[]>;
};

type WatchOptions = {
  readonly credentials?: { readonly expiries: readonly CertificateExpiry[] };
  readonly listSources?: () => readonly CertificateSource[];
  readonly log: Log;
};

const CHECK_EVERY_MS = 60_000;
const LOG_EVERY_MS = 86_400_000;

export class CertificateWatch {
  readonly #options: WatchOptions;
  #timer: NodeJS.Timeout | undefined;
  #bySource = new Map<string, readonly CertificateExpiry[]>();
  #logged: { readonly message: string; readonly atMs: number } | undefined;

  constructor(options: WatchOptions) {
    this.#options = options;
  }

  start(): this {
    this.#timer = setInterval(() => void this.check(), CHECK_EVERY_MS).unref();
    void this.check();
    return this;
  }

  close(): void {
    clearInterval(this.#timer);
  }

  get all(): readonly CertificateExpiry[] {
    return mergeExpiries([this.#options.credentials?.expiries ?? [], ...this.#bySource.values()].flat());
  }

  get expiring(): readonly CertificateExpiry[] {
    return listExpiring(this.all, Date.now());
  }

  get condition(): ExpiryCondition | undefined {
    return findExpiryCondition(this.all, Date.now());
  }

  formatMetrics(): string {
    return formatCertificateMetrics(this.all);
  }

  /** A source that cannot be read keeps its last result, so that an outage does not end a warning. */
  async check(): Promise<void> {
    const sources = new Map(this.#options.listSources?.().map(({ key, read }) => [key, read]));
    const results = [...sources].map(async ([key, read]) => {
      const last = this.#bySource.get(key) ?? [];
      return [key, await read(last).catch(() => last)] as const;
    });
    this.#bySource = new Map(await Promise.all(results));
    this.#log();
  }

  #log(): void {
    const { condition } = this;
    const atMs = performance.now();
    if (condition === undefined) {
      this.#logged = undefined;
    } else if (this.#logged?.message !== condition.message || atMs - this.#logged.atMs >= LOG_EVERY_MS) {
      this.#logged = { message: condition.message, atMs };
      this.#options.log[condition.reason === "Expired" ? "error" : "warn"](
        { reason: condition.reason },
        condition.message,
      );
    }
  }
}
