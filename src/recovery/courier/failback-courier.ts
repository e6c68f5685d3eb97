/** Failback courier: restores the guest's disks from the vault, reports completion, and then idles. */
import { TlsCredentials } from "../../platform/net/tls.ts";
import { VaultReader } from "../client/vault-reader.ts";
import type {
  CourierConfig,
  CourierReport,
  FromCourier,
  FailbackTarget,
} from "../../replication/core/journal/recovery-spec.ts";
import type { MarkedFailbackSpec } from "../core/wire/failback-marker.ts";
import type { Log } from "../../platform/telemetry/log.ts";
import { sleep } from "../../platform/telemetry/sleep.ts";
import { type CourierFailure, decideRetryMs, parseCourierFailure } from "./courier-failure.ts";
import { DiskFailback } from "./disk-failback.ts";

type FailbackPoint = FailbackTarget["point"];

export type FailbackCourierOptions = {
  readonly config: CourierConfig;
  readonly failback: MarkedFailbackSpec;
  readonly sendToAgent: (message: FromCourier) => void;
  readonly log: Log;
};

const REPORT_MS = 1_000;
const POLL_INTERVAL_MS = 500;

type PollOptions = {
  readonly spec: CourierConfig["order"];
  readonly superseded: CourierConfig["superseded"];
  readonly credentials: TlsCredentials;
  readonly signal: AbortSignal;
};

/**
 * Waits for a failback point other than `last`; null if the vault has released the guest. If the failback is cancelled
 * this never resolves, and the agent stops the process.
 */
async function awaitNextPoint(
  { spec, superseded, credentials, signal }: PollOptions,
  last?: FailbackPoint,
): Promise<FailbackPoint | null> {
  const vault = await VaultReader.open({ target: spec.vault, credentials, signal });
  try {
    for (;;) {
      const location = await vault.findOtherSite(spec.guest.uid, true, superseded);
      if (location === null) {
        return null;
      }
      if (location.returnPoint !== undefined && location.returnPoint.id !== last?.id) {
        return location.returnPoint;
      }
      await sleep(POLL_INTERVAL_MS, signal);
    }
  } finally {
    vault.close();
  }
}

export class FailbackCourier {
  readonly #options: FailbackCourierOptions;
  readonly #abortController = new AbortController();
  #remainingBytes = 0;
  #failure: CourierFailure | undefined;

  constructor(options: FailbackCourierOptions) {
    this.#options = options;
    setInterval(() => {
      options.sendToAgent({ tag: "report", report: this.#report(), isSending: false });
    }, REPORT_MS);
  }

  /** Ignores the message: a changed spec applies only to the next courier. */
  onMessage(): void {
    return undefined;
  }

  async run(): Promise<void> {
    const { config, failback, log, sendToAgent } = this.#options;
    const credentials = await TlsCredentials.open(config.order.tls);
    const disks = new DiskFailback({
      config,
      failback,
      credentials,
      signal: this.#abortController.signal,
      onProgress: (doneBytes, allBytes) => {
        this.#remainingBytes = allBytes - doneBytes;
      },
    });
    const pollOptions = {
      spec: config.order,
      superseded: config.superseded,
      credentials,
      signal: this.#abortController.signal,
    };
    let restored: FailbackPoint | undefined;
    // Each attempt queries the vault, because the point in the configuration is stale if an earlier courier has restored it.
    const restoreNext = async (): Promise<boolean> => {
      const point = await awaitNextPoint(pollOptions, restored);
      if (point === null) {
        return true;
      }
      const location = await disks.run(point);
      restored = point;
      log.info({ point: point.number }, "restored the VM's disks from its vault");
      return location === null;
    };
    while (!(await this.#retry(restoreNext))) {
      // The guest still runs there. The remaining changes follow once it has stopped.
    }
    sendToAgent({ tag: "returned" });
  }

  /** Retries until the attempt succeeds. */
  async #retry<Result>(attempt: () => Promise<Result>): Promise<Result> {
    for (let failuresCount = 0; ; failuresCount += 1) {
      try {
        const result = await attempt();
        this.#failure = undefined;
        return result;
      } catch (error) {
        const failure = parseCourierFailure(error);
        this.#failure = failure;
        this.#options.log.warn({ error: failure }, `cannot restore the VM's disks yet: ${failure.message}`);
        await sleep(decideRetryMs(failure.detail.code, failuresCount, Math.random()), this.#abortController.signal);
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
      backlogBytes: this.#remainingBytes,
      sentBytes: 0,
      clockSkewMs: null,
      ...(code === undefined || code === "SourceGone" ? {} : { trouble: { reason: code, message } }),
    };
  }
}
