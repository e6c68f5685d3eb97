/**
 * The watchdog: receives reports, evaluates them (core/watch-state.ts), saves the state, and sends notifications.
 *
 * State is saved before any notification, so that the next process knows what to resolve. A heartbeat goes to an
 * external service, which alerts people when the watchdog dies or reports that it cannot deliver.
 */
import { parseWatchdogReport, type WatchdogReport } from "../api/watchdog-report.ts";
import type { WatchdogConfig } from "../api/watchdog-config.ts";
import { enqueueNotifications, markDelivered, type QueuedNotification } from "./core/notification-queue.ts";
import {
  adoptIncidents,
  resumeWatch,
  startWatch,
  stepWatch,
  type WatchdogEvent,
  type WatchState,
} from "./core/watch-state.ts";
import { present } from "../../lib/assert.ts";
import type { Log } from "../../platform/telemetry/log.ts";
import { deliverNotifications, findOpenIncidents } from "./delivery.ts";
import { preserveUnreadable, readWatchFile, type StoredWatch, writeWatchFile } from "./watch-file.ts";
import { WatchdogMetrics } from "./watchdog-metrics.ts";
import { sendWebRequest } from "../../platform/net/web-request.ts";
import { elapsedSince } from "../../lib/elapsed.ts";
import type { CertificateExpiry } from "../../lib/certificate-expiry.ts";

export type WatchdogTiming = {
  readonly stepMs: number;
  readonly resendMs: number;
  /** Time that deliveries must fail before the external service is notified. */
  readonly failedMs: number;
  /** The wall clock, including its corrections: an Alertmanager drops alerts that are dated too far in the past. */
  readonly nowMs: () => number;
};

const TIMING: WatchdogTiming = {
  stepMs: 1_000,
  resendMs: 30_000,
  failedMs: 120_000,
  nowMs: () => Date.now(),
};
/** Save interval while no incident changes. */
const SAVE_INTERVAL_MS = 60_000;
const EXTERNAL_CHECK_INTERVAL_MS = 10_000;

export class Watchdog {
  readonly metrics = new WatchdogMetrics();
  readonly #config: WatchdogConfig;
  readonly #log: Log;
  readonly #timing: WatchdogTiming;
  readonly #listCertificates: () => readonly CertificateExpiry[];
  readonly #timers: NodeJS.Timeout[] = [];
  #state: WatchState;
  #notifications: readonly QueuedNotification[];
  /** There was no file of an earlier process, as in a pod on another node. */
  readonly #isNew: boolean;
  #unreadable: StoredWatch["unreadable"];
  #savedAtMs = 0;
  #delivering: Promise<void> = Promise.resolve();
  #failingSinceMs: number | undefined;
  #heartbeatSentAtMs = 0;

  constructor(
    config: WatchdogConfig,
    log: Log,
    timing: Partial<WatchdogTiming> = {},
    listCertificates: () => readonly CertificateExpiry[] = () => [],
  ) {
    this.#listCertificates = listCertificates;
    this.#config = config;
    this.#log = log;
    this.#timing = { ...TIMING, ...timing };
    const { found, unreadable } = readWatchFile(config.stateDirectory);
    const stored = found?.record;
    this.#unreadable = unreadable;
    if (unreadable.length > 0) {
      const next = stored === undefined ? "only Alertmanagers can restore open incidents" : "its copy is used";
      log.error({ unreadable }, `the state file cannot be read and is preserved as *.unreadable-TIME; ${next}`);
    }
    this.#state = stored === undefined ? startWatch(this.#nowMs()) : resumeWatch(stored.state, this.#nowMs());
    this.#notifications = stored?.notices ?? [];
    this.#isNew = stored === undefined;
  }

  get state(): WatchState {
    return this.#state;
  }

  async start(): Promise<void> {
    const { stepMs, resendMs } = this.#timing;
    if (this.#isNew) {
      const found = await findOpenIncidents(this.#config);
      const known = new Set(this.#state.incidents);
      this.#state = adoptIncidents(this.#state, found);
      const adopted = this.#state.incidents.filter((incident) => !known.has(incident));
      this.#notifications = [...this.#notifications, ...adopted.map((incident) => ({ incident, isTaken: true }))];
    }
    this.#save();
    this.#repeat(stepMs, () => this.#step({ tag: "timePassed" }));
    this.#repeat(resendMs, () => this.#deliver());
    this.#deliver();
    const { outside } = this.#config;
    if (outside !== undefined) {
      this.#repeat(outside.everySeconds * 1_000, () => void this.#sendHeartbeat());
      void this.#sendHeartbeat();
    }
  }

  async close(): Promise<void> {
    this.#timers.forEach(clearInterval);
    this.#save();
    await this.#delivering;
  }

  receiveReport(source: string, report: WatchdogReport): void {
    this.#step({ tag: "reportReceived", source, report });
  }

  /** Records the always-firing Prometheus alert. */
  receiveMonitoringHeartbeat(): void {
    this.receiveReport("monitoring", present(parseWatchdogReport("{}"), "a report may be empty"));
  }

  #repeat(intervalMs: number, callback: () => void): void {
    this.#timers.push(setInterval(callback, intervalMs));
  }

  #nowMs(): number {
    return this.#timing.nowMs();
  }

  #step(event: WatchdogEvent): void {
    const { sites, expects, outside } = this.#config;
    const nowMs = this.#nowMs();
    const step = stepWatch(
      this.#state,
      event,
      { sites, expects, hasExternalService: outside !== undefined, certificates: this.#listCertificates() },
      nowMs,
    );
    this.#state = step.state;
    this.#notifications = enqueueNotifications(this.#notifications, step, nowMs);
    for (const { tag, incident } of step.effects) {
      const { subject, code, severity, notice: notification } = incident;
      const message =
        tag === "opened" ? `${notification.users} ${notification.failed}` : `resolved: ${notification.failed}`;
      this.#log[tag === "opened" ? "warn" : "info"]({ incident: subject, code, severity }, message);
    }
    if (step.effects.length > 0 || elapsedSince(this.#savedAtMs, nowMs) >= SAVE_INTERVAL_MS) {
      this.#save();
    }
    if (step.effects.length > 0) {
      this.#deliver();
    }
    if (step.needsExternalCheck && elapsedSince(this.#heartbeatSentAtMs, nowMs) >= EXTERNAL_CHECK_INTERVAL_MS) {
      void this.#sendHeartbeat();
    }
  }

  /** A full disk must not prevent notifications. */
  #save(): void {
    this.#savedAtMs = this.#nowMs();
    try {
      preserveUnreadable(this.#unreadable, this.#savedAtMs);
      this.#unreadable = [];
      writeWatchFile(this.#config.stateDirectory, { version: 1, state: this.#state, notices: this.#notifications });
    } catch (error) {
      const message =
        "cannot save the open incidents: free space in stateDirectory, and give this user write permission";
      this.#log.error({ error, path: this.#config.stateDirectory }, message);
    }
  }

  /** Serializes deliveries, so that an older one never overtakes a newer one. */
  #deliver(): void {
    this.#delivering = this.#delivering.then(async () => {
      const outcome = await deliverNotifications(this.#config, this.#notifications, this.#nowMs());
      this.metrics.recordDelivery(outcome);
      this.#recordOutcome(outcome.problems, outcome.acceptedBy.length > 0);
      if (outcome.problems.length === 0) {
        this.#notifications = markDelivered(this.#notifications, outcome.sent);
      }
    });
  }

  #recordOutcome(problems: readonly string[], isAccepted: boolean): void {
    const wasFailing = this.#failingSinceMs !== undefined;
    const isFailing = problems.length > 0 && !isAccepted;
    if (isFailing && !wasFailing) {
      this.#log.error({ problems }, "cannot deliver notifications; retrying until a receiver accepts them");
    } else if (!isFailing && wasFailing) {
      this.#log.info({}, "notifications are being delivered again");
    }
    this.#failingSinceMs = isFailing ? (this.#failingSinceMs ?? this.#nowMs()) : undefined;
  }

  async #sendHeartbeat(): Promise<void> {
    const { outside } = this.#config;
    if (outside === undefined) {
      return;
    }
    this.#heartbeatSentAtMs = this.#nowMs();
    const hasFailed =
      this.#failingSinceMs !== undefined && elapsedSince(this.#failingSinceMs, this.#nowMs()) >= this.#timing.failedMs;
    if (hasFailed && outside.failure === "") {
      return; // The missing heartbeat makes the external service notify people.
    }
    try {
      await sendWebRequest(outside, hasFailed ? outside.failure : "");
      this.metrics.recordHeartbeat(true);
      this.#step({ tag: "externalResponded" });
    } catch (error) {
      this.metrics.recordHeartbeat(false);
      this.#log.warn({ error }, "the external heartbeat service does not respond");
    }
  }
}
