/** Measures the time that guests are unprotected, and the part of it spent in resyncs, from the primaries' reports. */
import { setTimeout as sleep } from "node:timers/promises";
import { type GuestPair } from "../../src/api/guest-pair.ts";
import { listLatest } from "../../src/cluster/core/objects/pair-brief.ts";
import { kindOf, type KubeObject } from "../../src/platform/kube/kube-object.ts";
import { type Platform, systemNamespace } from "./platform.ts";
import { say } from "./witness.ts";

const pairs = kindOf("twinrun.dev/v1alpha1", "GuestPair");
const lookMs = 100;
const copying = ["syncing", "declaring"];
const covered = ["protected", "handingOver"];

/** One interval without protection. `sinceMs` is wall-clock time. */
export type Unprotected = { readonly guest: string; readonly sinceMs: number; unprotectedMs: number; copyMs: number };

export class ProtectionWatch {
  readonly #platform: Platform;
  readonly #seen: Unprotected[] = [];
  readonly #open = new Map<string, Unprotected>();
  /** The last logged state of each guest. */
  readonly #said = new Map<string, string>();
  readonly #stop = new AbortController();
  readonly #watching: Promise<void>;

  constructor(platform: Platform) {
    this.#platform = platform;
    this.#watching = this.#watch();
  }

  async stop(): Promise<readonly Unprotected[]> {
    this.#stop.abort();
    await this.#watching;
    return this.#seen;
  }

  async #watch(): Promise<void> {
    let beforeMs = performance.now();
    while (!this.#stop.signal.aborted) {
      const found = await this.#platform.cluster
        .list<KubeObject & GuestPair>(pairs, { namespace: systemNamespace })
        .catch(() => undefined);
      const nowMs = performance.now();
      for (const pair of found?.items ?? []) {
        this.#note(pair, nowMs - beforeMs);
      }
      beforeMs = found === undefined ? beforeMs : nowMs;
      await sleep(lookMs);
    }
  }

  #note(pair: GuestPair, passedMs: number): void {
    const latest = listLatest(pair);
    const primary = latest.find(({ role }) => role === "primary");
    const { state = "", node = "" } = primary ?? {};
    const { guest } = pair.spec;
    this.#sayState(guest, primary === undefined ? "no primary reported" : `${state} on ${node}`);
    if (covered.includes(state) || latest.some(({ role }) => role === "ended")) {
      this.#open.delete(guest);
      return;
    }
    const now = this.#open.get(guest) ?? { guest, sinceMs: Date.now(), unprotectedMs: 0, copyMs: 0 };
    if (!this.#open.has(guest)) {
      this.#open.set(guest, now);
      this.#seen.push(now);
    }
    now.unprotectedMs += passedMs;
    now.copyMs += copying.includes(state) ? passedMs : 0;
  }
  #sayState(guest: string, says: string): void {
    if (this.#said.get(guest) !== says) {
      this.#said.set(guest, says);
      say(`${guest}: ${says}`);
    }
  }
}
