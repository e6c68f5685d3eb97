/**
 * The watchdog: receives reports, evaluates them (core/watch-state.ts), saves the state, and sends notifications.
 *
 * State is saved before any notification, so that the next process knows what to resolve. A heartbeat goes to an
 * external service, which alerts people when the watchdog dies or reports that it cannot deliver.
 */
import { parseWatchdogNews, type WatchdogReport } from "../api/watchdog-report.ts";
import { type WatchdogConfig } from "../api/watchdog-config.ts";
import { noteStep, noteTaken, type Notified } from "./core/notices.ts";
import {
  adoptIncidents,
  resumeWatch,
  startWatch,
  stepWatch,
  type WatchdogEvent,
  type WatchState,
} from "./core/watch-state.ts";
import { present } from "../../lib/assert.ts";
import { type Log } from "../../platform/telemetry/log.ts";
import { deliverNotices, findOpenIncidents } from "./delivery.ts";
import { preserveUnreadable, readWatchFile, type StoredWatch, writeWatchFile } from "./watch-file.ts";
import { WatchdogMetrics } from "./watchdog-metrics.ts";
import { askWeb } from "../../platform/net/web-request.ts";
import { elapsedSince } from "../../lib/elapsed.ts";
import { type CertificateExpiry } from "../../lib/certificate-expiry.ts";

export type WatchdogTiming = {
  readonly stepMs: number;
  readonly sayMs: number;
  readonly failedMs: number;
  /** The wall clock, including its corrections: an Alertmanager drops alerts that are dated too far in the past. */
  readonly nowMs: () => number;
};

const TIMING: WatchdogTiming = {
  stepMs: 1_000,
  sayMs: 30_000,
  failedMs: 120_000,
  nowMs: () => Date.now(),
};
/** Save interval while no incident changes. */
const KEEP_MS = 60_000;
const ASK_OUTSIDE_MS = 10_000;

export class Watchdog {
  readonly metrics = new WatchdogMetrics();
  readonly #config: WatchdogConfig;
  readonly #log: Log;
  readonly #timing: WatchdogTiming;
  readonly #listCertificates: () => readonly CertificateExpiry[];
  readonly #timers: NodeJS.Timeout[] = [];
  #state: WatchState;
  #notices: readonly Notified[];
  /** There was no file of an earlier process, as in a pod on another node. */
  readonly #isNew: boolean;
  #unreadable: StoredWatch["unreadable"];
  #keptAtMs = 0;
  #saying: Promise<void> = Promise.resolve();
  #failingSinceMs: number | undefined;
  #outsideAskedAtMs = 0;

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
    const kept = found?.record;
    this.#unreadable = unreadable;
    if (unreadable.length > 0) {
      const next = kept === undefined ? "only Alertmanagers can restore open incidents" : "its copy is used";
      log.error({ unreadable }, `the state file cannot be read and is preserved as *.unreadable-TIME; ${next}`);
    }
    this.#state = kept === undefined ? startWatch(this.#nowMs()) : resumeWatch(kept.state, this.#nowMs());
    this.#notices = kept?.notices ?? [];
    this.#isNew = kept === undefined;
  }

  get state(): WatchState {
    return this.#state;
  }

  async start(): Promise<void> {
    const { stepMs, sayMs } = this.#timing;
    if (this.#isNew) {
      const found = await findOpenIncidents(this.#config);
      const known = new Set(this.#state.incidents);
      this.#state = adoptIncidents(this.#state, found);
      const adopted = this.#state.incidents.filter((incident) => !known.has(incident));
      this.#notices = [...this.#notices, ...adopted.map((incident) => ({ incident, isTaken: true }))];
    }
    this.#keep();
    this.#repeat(stepMs, () => {
      this.#step({ tag: "timePassed" });
    });
    this.#repeat(sayMs, () => {
      this.#say();
    });
    this.#say();
    const { outside } = this.#config;
    if (outside !== undefined) {
      this.#repeat(outside.everySeconds * 1_000, () => void this.#askOutside());
      void this.#askOutside();
    }
  }

  async close(): Promise<void> {
    this.#timers.forEach(clearInterval);
    this.#keep();
    await this.#saying;
  }

  heard(source: string, news: WatchdogReport): void {
    this.#step({ tag: "reportReceived", source, news });
  }

  /** Records the always-firing Prometheus alert. */
  heardMonitoring(): void {
    this.heard("monitoring", present(parseWatchdogNews("{}"), "a report may be empty"));
  }

  #repeat(everyMs: number, act: () => void): void {
    this.#timers.push(setInterval(act, everyMs));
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
      { sites, expects, hasOutside: outside !== undefined, certificates: this.#listCertificates() },
      nowMs,
    );
    this.#state = step.state;
    this.#notices = noteStep(this.#notices, step, nowMs);
    for (const { tag, incident } of step.effects) {
      const { subject, code, severity, notice } = incident;
      const says = tag === "opened" ? `${notice.users} ${notice.failed}` : `resolved: ${notice.failed}`;
      this.#log[tag === "opened" ? "warn" : "info"]({ incident: subject, code, severity }, says);
    }
    if (step.effects.length > 0 || elapsedSince(this.#keptAtMs, nowMs) >= KEEP_MS) {
      this.#keep();
    }
    if (step.effects.length > 0) {
      this.#say();
    }
    if (step.asksOutside && elapsedSince(this.#outsideAskedAtMs, nowMs) >= ASK_OUTSIDE_MS) {
      void this.#askOutside();
    }
  }

  /** A full disk must not prevent notifications. */
  #keep(): void {
    this.#keptAtMs = this.#nowMs();
    try {
      preserveUnreadable(this.#unreadable, this.#keptAtMs);
      this.#unreadable = [];
      writeWatchFile(this.#config.stateDirectory, { version: 1, state: this.#state, notices: this.#notices });
    } catch (error) {
      const says = "cannot save the open incidents: free space in stateDirectory, and give this user write permission";
      this.#log.error({ error, path: this.#config.stateDirectory }, says);
    }
  }

  /** Serializes deliveries, so that an older one never overtakes a newer one. */
  #say(): void {
    this.#saying = this.#saying.then(async () => {
      const said = this.#notices;
      const outcome = await deliverNotices(this.#config, said, this.#nowMs());
      this.metrics.delivered(outcome);
      this.#noteOutcome(outcome.problems, outcome.takenBy.length > 0);
      if (outcome.problems.length === 0) {
        this.#notices = noteTaken(this.#notices, said);
      }
    });
  }

  #noteOutcome(problems: readonly string[], isTaken: boolean): void {
    const wasFailing = this.#failingSinceMs !== undefined;
    const isFailing = problems.length > 0 && !isTaken;
    if (isFailing && !wasFailing) {
      this.#log.error({ problems }, "cannot deliver notifications; retrying until a receiver accepts them");
    } else if (!isFailing && wasFailing) {
      this.#log.info({}, "notifications are being delivered again");
    }
    this.#failingSinceMs = isFailing ? (this.#failingSinceMs ?? this.#nowMs()) : undefined;
  }

  async #askOutside(): Promise<void> {
    const { outside } = this.#config;
    if (outside === undefined) {
      return;
    }
    this.#outsideAskedAtMs = this.#nowMs();
    const hasFailed =
      this.#failingSinceMs !== undefined && elapsedSince(this.#failingSinceMs, this.#nowMs()) >= this.#timing.failedMs;
    if (hasFailed && outside.failure === "") {
      return; // The missing heartbeat makes the external service notify people.
    }
    try {
      await askWeb(outside, hasFailed ? outside.failure : "");
      this.metrics.beat(true);
      this.#step({ tag: "externalResponded" });
    } catch (error) {
      this.metrics.beat(false);
      this.#log.warn({ error }, "the external heartbeat service does not respond");
    }
  }
}
