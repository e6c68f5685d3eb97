/** Measures the time that guests are unprotected, and the part of it spent in resyncs, from the primaries' reports. */
import { setTimeout as sleep } from "node:timers/promises";
import type { GuestPair } from "../../src/api/guest-pair.ts";
import { listLatestReports } from "../../src/cluster/core/objects/pair-summary.ts";
import { kindOf, type KubeObject } from "../../src/platform/kube/kube-object.ts";
import { type Platform, systemNamespace } from "./platform.ts";
import { log } from "./witness.ts";

const pairs = kindOf("twinrun.dev/v1alpha1", "GuestPair");
const pollMs = 100;
const resyncStates = ["syncing", "declaring"];
const protectedStates = ["protected", "handingOver"];

/** One interval without protection. `sinceMs` is wall-clock time. */
export type UnprotectedInterval = {
  readonly guest: string;
  readonly sinceMs: number;
  unprotectedMs: number;
  copyMs: number;
};

export class ProtectionWatch {
  readonly #platform: Platform;
  readonly #intervals: UnprotectedInterval[] = [];
  readonly #open = new Map<string, UnprotectedInterval>();
  /** The last logged state of each guest. */
  readonly #lastLogged = new Map<string, string>();
  readonly #stop = new AbortController();
  readonly #watching: Promise<void>;

  constructor(platform: Platform) {
    this.#platform = platform;
    this.#watching = this.#watch();
  }

  async stop(): Promise<readonly UnprotectedInterval[]> {
    this.#stop.abort();
    await this.#watching;
    return this.#intervals;
  }

  async #watch(): Promise<void> {
    let beforeMs = performance.now();
    while (!this.#stop.signal.aborted) {
      const found = await this.#platform.cluster
        .list<KubeObject & GuestPair>(pairs, { namespace: systemNamespace })
        .catch(() => undefined);
      const nowMs = performance.now();
      for (const pair of found?.items ?? []) {
        this.#record(pair, nowMs - beforeMs);
      }
      beforeMs = found === undefined ? beforeMs : nowMs;
      await sleep(pollMs);
    }
  }

  #record(pair: GuestPair, elapsedMs: number): void {
    const latest = listLatestReports(pair);
    const primary = latest.find(({ role }) => role === "primary");
    const { state = "", node = "" } = primary ?? {};
    const { guest } = pair.spec;
    this.#logState(guest, primary === undefined ? "no primary reported" : `${state} on ${node}`);
    if (protectedStates.includes(state) || latest.some(({ role }) => role === "ended")) {
      this.#open.delete(guest);
      return;
    }
    const now = this.#open.get(guest) ?? { guest, sinceMs: Date.now(), unprotectedMs: 0, copyMs: 0 };
    if (!this.#open.has(guest)) {
      this.#open.set(guest, now);
      this.#intervals.push(now);
    }
    now.unprotectedMs += elapsedMs;
    now.copyMs += resyncStates.includes(state) ? elapsedMs : 0;
  }
  #logState(guest: string, message: string): void {
    if (this.#lastLogged.get(guest) !== message) {
      this.#lastLogged.set(guest, message);
      log(`${guest}: ${message}`);
    }
  }
}
