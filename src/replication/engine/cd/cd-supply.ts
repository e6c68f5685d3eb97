/** Gets the images that a replica needs, one at a time: from the CD pod if that is on this node, and otherwise from the peer. */
import { messageOf } from "../../../lib/failure.ts";
import { monotonicMs } from "../../../platform/telemetry/clock.ts";
import type { Log } from "../../../platform/telemetry/log.ts";
import { type CdNeed, type CdRequest, claimOfCd } from "../../core/cd-change.ts";
import type { CdExchange } from "./cd-exchange.ts";
import type { CdStore } from "./cd-store.ts";
import { listPodProcesses, usePodImage } from "./pod-image.ts";

const RETRY_MS = 10_000;

export class CdSupply {
  /** Why the last copy of the needed image has failed. */
  problem: { readonly claim: string; readonly message: string } | undefined;
  readonly #exchange: CdExchange;
  readonly #log: Log;
  #active: { readonly key: string; readonly stop: AbortController } | undefined;
  #retryAtMs = 0;

  constructor(exchange: CdExchange, log: Log) {
    this.#exchange = exchange;
    this.#log = log;
  }

  /** Starts the copy of the needed image, and ends that of any other. */
  async reconcile(store: CdStore, need: CdNeed | undefined, request: CdRequest): Promise<void> {
    const key = JSON.stringify([store.pathInQemu(""), need]);
    if (this.problem?.claim !== need?.claim) {
      [this.problem, this.#retryAtMs] = [undefined, 0];
    }
    if (this.#active !== undefined && this.#active.key !== key) {
      this.#active.stop.abort();
    }
    if (need === undefined || this.#active !== undefined || monotonicMs() < this.#retryAtMs) {
      return;
    }
    const stop = new AbortController();
    this.#active = { key, stop };
    try {
      await this.#copy(store, need, request, stop.signal);
    } catch (error) {
      if (!stop.signal.aborted) {
        this.#log.warn({ error }, "the CD cannot be copied");
        this.problem = { claim: need.claim, message: messageOf(error).slice(0, 256) };
        this.#retryAtMs = monotonicMs() + RETRY_MS;
      }
    } finally {
      this.#active = undefined;
    }
  }

  async #copy(store: CdStore, need: CdNeed, { pod }: CdRequest, signal: AbortSignal): Promise<void> {
    const offered = this.#exchange.peer?.images.find(({ id }) =>
      need.id === undefined ? claimOfCd(id) === need.claim : id === need.id,
    );
    if (offered !== undefined) {
      await store.add({ ...need, id: offered.id }, this.#exchange.openImage(offered), signal);
    } else if (pod !== undefined && need.id === undefined) {
      await usePodImage(listPodProcesses(pod), (source) => store.add(need, source, signal));
    }
  }
}
