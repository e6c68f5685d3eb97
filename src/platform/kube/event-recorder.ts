/**
 * Kubernetes event recorder (events.k8s.io/v1).
 *
 * Contract: {@link EventRecorder.record} returns immediately and never throws. Events are written in order, one request
 * at a time, within the limits of {@link EventSeries}. Delivery is best effort: a long outage drops the newest events,
 * so nothing may depend on one. Record state changes, not every observation of a state.
 */
import { randomBytes } from "node:crypto";
import { type Clock, monotonicClock } from "../telemetry/clock.ts";
import { type Log, silentLog } from "../telemetry/log.ts";
import type { Cluster } from "./cluster.ts";
import { EventSeries, type EventSubject, type SeriesCount, type SeriesTiming } from "./event-series.ts";
import { hasKubeCode } from "./kube-failure.ts";
import { kindOf, type KubeObject } from "./kube-object.ts";
import { encodeMicroTime } from "./micro-time.ts";
import { sleep } from "../telemetry/sleep.ts";

export type EventRecorderOptions = {
  readonly cluster: Pick<Cluster, "create" | "patch">;
  /** The reporting controller, such as `twinrun.dev/operator`. */
  readonly controller: string;
  /** The reporting instance: a pod or node name. */
  readonly instance: string;
  readonly log?: Log | undefined;
  readonly clock?: Clock | undefined;
  readonly timing?: SeriesTiming | undefined;
};

export type RecordedEvent = {
  readonly regarding: KubeObject;
  readonly related?: KubeObject | undefined;
  readonly type?: "Normal" | "Warning" | undefined;
  /** Stable, in PascalCase: `FailedOver`. */
  readonly reason: string;
  /** The operation, in PascalCase: `Failover`. */
  readonly action: string;
  /** The human-readable message. */
  readonly note: string;
};

type PendingWrite =
  | { readonly tag: "create"; readonly key: string; readonly object: KubeObject }
  | ({ readonly tag: "count"; readonly at: string } & SeriesCount);

const events = kindOf("events.k8s.io/v1", "Event");
const queueLengthMax = 500;
const attemptsMax = 6;
/** The API server takes 1,024 bytes. */
const noteBytesMax = 1_000;
const flushIntervalMs = 15_000;

export class EventRecorder {
  readonly #options: EventRecorderOptions;
  readonly #clock: Clock;
  readonly #log: Log;
  readonly #series: EventSeries;
  readonly #queue: PendingWrite[] = [];
  readonly #stopping = new AbortController();
  #pending: Promise<void> | undefined;
  #timer: NodeJS.Timeout | undefined;
  #droppedCount = 0;

  constructor(options: EventRecorderOptions) {
    this.#options = options;
    this.#clock = options.clock ?? monotonicClock;
    this.#log = options.log ?? silentLog;
    this.#series = new EventSeries(({ name }) => `${name.slice(0, 200)}.${randomHex()}`, options.timing);
  }

  /** Events dropped by the rate limit or during an API server outage. */
  get droppedCount(): number {
    return this.#droppedCount;
  }

  record(event: RecordedEvent): void {
    const { regarding, related, type = "Normal", reason, action, note } = event;
    const subject = subjectOf(regarding);
    const key = [subject.uid, related?.metadata.uid ?? related?.metadata.name, type, reason, action, note].join("\n");
    const decision = this.#series.record(key, subject, this.#clock.nowMs());
    switch (decision.tag) {
      case "create":
        this.#send({ tag: "create", key, object: this.#encode(event, decision.name) });
        return;
      case "count":
        this.#send({ ...decision, at: encodeMicroTime(new Date()) });
        return;
      case "later":
        this.#setTimer();
        return;
      case "drop":
        this.#drop(reason);
    }
  }

  /** Flushes the queue for up to `timeoutMs`, then stops accepting events. */
  async stop(timeoutMs = 2_000): Promise<void> {
    clearTimeout(this.#timer);
    const timer = setTimeout(() => {
      this.#stopping.abort();
    }, timeoutMs);
    await this.#pending;
    clearTimeout(timer);
    this.#stopping.abort();
  }

  #encode({ regarding, related, type = "Normal", reason, action, note }: RecordedEvent, name: string): KubeObject {
    const { controller, instance } = this.#options;
    const object = {
      apiVersion: events.apiVersion,
      kind: events.kind,
      metadata: { namespace: subjectOf(regarding).namespace, name },
      eventTime: encodeMicroTime(new Date()),
      type,
      reason,
      action,
      note: truncate(note, noteBytesMax),
      regarding: referenceTo(regarding),
      ...(related === undefined ? {} : { related: referenceTo(related) }),
      reportingController: controller,
      reportingInstance: instance.slice(0, 128),
    };
    return object;
  }

  #send(pending: PendingWrite): void {
    if (this.#stopping.signal.aborted) {
      return;
    }
    if (this.#queue.length >= queueLengthMax) {
      this.#drop("the queue is full");
      return;
    }
    this.#queue.push(pending);
    this.#pending ??= this.#sendAll().finally(() => {
      this.#pending = undefined;
    });
  }

  async #sendAll(): Promise<void> {
    for (let next = this.#queue.shift(); next !== undefined; next = this.#queue.shift()) {
      await this.#sendOne(next);
    }
  }

  async #sendOne(pending: PendingWrite): Promise<void> {
    const { signal } = this.#stopping;
    for (let attempt = 1; !signal.aborted; attempt += 1) {
      try {
        await this.#write(pending, signal);
        return;
      } catch (error) {
        const isTransient = hasKubeCode(error, "Unreachable", "TimedOut", "ServerTrouble", "TooManyRequests");
        if (!isTransient || attempt === attemptsMax) {
          // A series' event expires after an hour by default, and a terminating namespace rejects new events.
          this.#series.forget(pending.key);
          this.#drop("the API server did not accept it", error);
          return;
        }
        await sleep(500 * 2 ** attempt, signal);
      }
    }
  }

  async #write(pending: PendingWrite, signal: AbortSignal): Promise<void> {
    const { cluster } = this.#options;
    if (pending.tag === "create") {
      await cluster.create(pending.object, { signal }).catch((error: unknown) => {
        if (!hasKubeCode(error, "AlreadyExists")) {
          throw error; // Otherwise an earlier attempt succeeded.
        }
      });
      return;
    }
    const { namespace, name, count, at } = pending;
    await cluster.patch({ kind: events, namespace, name }, { series: { count, lastObservedTime: at } }, { signal });
  }

  #drop(why: string, error?: unknown): void {
    this.#droppedCount += 1;
    this.#log.debug({ error, why, droppedCount: this.#droppedCount }, "an event was not written");
  }

  #setTimer(): void {
    if (this.#timer !== undefined || this.#stopping.signal.aborted) {
      return;
    }
    this.#timer = setTimeout(() => {
      this.#timer = undefined;
      for (const due of this.#series.takeDue(this.#clock.nowMs())) {
        this.#send({ tag: "count", at: encodeMicroTime(new Date()), ...due });
      }
      if (this.#series.hasUnwritten()) {
        this.#setTimer();
      }
    }, flushIntervalMs);
    this.#timer.unref();
  }
}

const randomHex = (): string => randomBytes(8).toString("hex");

/** Events of cluster-scoped objects go to `default`. */
function subjectOf({ metadata: { namespace = "default", name, uid } }: KubeObject): EventSubject {
  return { namespace, name, uid: uid ?? `${namespace}/${name}` };
}

function referenceTo({ apiVersion, kind, metadata: { namespace, name, uid, resourceVersion } }: KubeObject): object {
  return { apiVersion, kind, namespace, name, uid, resourceVersion };
}

function truncate(text: string, bytesMax: number): string {
  const bytes = Buffer.from(text, "utf8");
  // Drop a partial UTF-8 character.
  return bytes.length <= bytesMax ? text : `${bytes.toString("utf8", 0, bytesMax - 3).replace(/\uFFFD+$/, "")}…`;
}
