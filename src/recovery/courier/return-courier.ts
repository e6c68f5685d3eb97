/** Failback courier: restores the guest's disks from the vault, reports completion, and then idles. */
import { TlsCredentials } from "../../platform/net/tls.ts";
import { VaultReader } from "../client/vault-reader.ts";
import {
  type CourierConfig,
  type CourierReport,
  type FromCourier,
  type ReturnOrder,
} from "../../replication/core/journal/recovery-order.ts";
import { type MarkedReturnOrder } from "../core/wire/return-mark.ts";
import { type Log } from "../../platform/telemetry/log.ts";
import { sleep } from "../../platform/telemetry/sleep.ts";
import { type CourierFailure, decideRetryMs, parseCourierFailure } from "./courier-failure.ts";
import { DiskReturn } from "./disk-return.ts";

type ReturnPoint = ReturnOrder["point"];

export type ReturnCourierOptions = {
  readonly config: CourierConfig;
  readonly returning: MarkedReturnOrder;
  readonly sendToAgent: (message: FromCourier) => void;
  readonly log: Log;
};

const REPORT_MS = 1_000;
const LOOK_MS = 500;

type Asking = {
  readonly order: CourierConfig["order"];
  readonly superseded: CourierConfig["superseded"];
  readonly credentials: TlsCredentials;
  readonly signal: AbortSignal;
};

/**
 * Waits for a failback point other than `last`; null if the vault has released the guest. If the failback is cancelled
 * this never resolves, and the agent stops the process.
 */
async function awaitNextPoint(
  { order, superseded, credentials, signal }: Asking,
  last?: ReturnPoint,
): Promise<ReturnPoint | null> {
  const vault = await VaultReader.open({ target: order.vault, credentials, signal });
  try {
    for (;;) {
      const there = await vault.findOtherSite(order.guest.uid, true, superseded);
      if (there === null) {
        return null;
      }
      if (there.returnPoint !== undefined && there.returnPoint.id !== last?.id) {
        return there.returnPoint;
      }
      await sleep(LOOK_MS, signal);
    }
  } finally {
    vault.close();
  }
}

export class ReturnCourier {
  readonly #options: ReturnCourierOptions;
  readonly #end = new AbortController();
  #leftBytes = 0;
  #failure: CourierFailure | undefined;

  constructor(options: ReturnCourierOptions) {
    this.#options = options;
    setInterval(() => {
      options.sendToAgent({ tag: "report", report: this.#report(), isSending: false });
    }, REPORT_MS);
  }

  /** Ignores the message: a changed order applies only to the next courier. */
  take(): void {
    return undefined;
  }

  async run(): Promise<void> {
    const { config, returning, log, sendToAgent } = this.#options;
    const credentials = await TlsCredentials.open(config.order.tls);
    const disks = new DiskReturn({
      config,
      returning,
      credentials,
      signal: this.#end.signal,
      onProgress: (doneBytes, allBytes) => {
        this.#leftBytes = allBytes - doneBytes;
      },
    });
    const asking = { order: config.order, superseded: config.superseded, credentials, signal: this.#end.signal };
    let brought: ReturnPoint | undefined;
    // Each attempt queries the vault, because the point in the order is stale if an earlier courier has restored it.
    const bringNext = async (): Promise<boolean> => {
      const point = await awaitNextPoint(asking, brought);
      if (point === null) {
        return true;
      }
      const there = await disks.run(point);
      brought = point;
      log.info({ point: point.number }, "restored the VM's disks from its vault");
      return there === null;
    };
    while (!(await this.#insist(bringNext))) {
      // The guest still runs there. The remaining changes follow once it has stopped.
    }
    sendToAgent({ tag: "returned" });
  }

  /** Retries until the attempt succeeds. */
  async #insist<Result>(attempt: () => Promise<Result>): Promise<Result> {
    for (let failuresCount = 0; ; failuresCount += 1) {
      try {
        const result = await attempt();
        this.#failure = undefined;
        return result;
      } catch (error) {
        const failure = parseCourierFailure(error);
        this.#failure = failure;
        this.#options.log.warn({ error: failure }, `cannot restore the VM's disks yet: ${failure.message}`);
        await sleep(decideRetryMs(failure.detail.code, failuresCount, Math.random()), this.#end.signal);
      }
    }
  }

  #report(): CourierReport {
    const { detail, message = "" } = this.#failure ?? {};
    const code = detail?.code;
    return {
      state: "copying",
      points: [],
      ageSeconds: null,
      backlogBytes: this.#leftBytes,
      sentBytes: 0,
      clockSkewMs: null,
      ...(code === undefined || code === "SourceGone" ? {} : { trouble: { reason: code, message } }),
    };
  }
}
