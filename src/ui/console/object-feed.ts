/**
 * List-and-watch feed: sends a page all objects of one kind, then each change, until the signal is aborted. The cache
 * is in the page, not here. An unreachable API server is retried; a refusal is final, and the page may request the
 * watch again.
 */
import type { FeedMessage, ConsoleObject } from "../api/console-protocol.ts";
import type { Cluster, ListPage, ListScope, WatchEvent } from "../../platform/kube/cluster.ts";
import { hasKubeCode, KubeFailure } from "../../platform/kube/kube-failure.ts";
import type { ResourceKind } from "../../platform/kube/kube-object.ts";
import { versionSuspicionOf } from "../../platform/kube/reflector.ts";
import {
  initialProgress,
  nextStep,
  type Progress,
  type ReflectorEvent,
} from "../../platform/kube/reflector-progress.ts";
import { sleep } from "../../platform/telemetry/sleep.ts";
import type { ListLimiter } from "./list-limiter.ts";
import type { PageBacklog } from "./page-backlog.ts";

type Feed = {
  readonly cluster: Pick<Cluster, "listPages" | "watch">;
  readonly kind: ResourceKind;
  readonly scope: ListScope;
  readonly id: number;
  readonly signal: AbortSignal;
  readonly send: (message: FeedMessage) => void;
  readonly backlog: Pick<PageBacklog, "isBehind" | "whenCaughtUp">;
  readonly limiter: ListLimiter;
  readonly backoffMinMs?: number;
};

const BACKOFF_MAX_MS = 30_000;
/** Small pages limit memory use when all tabs reconnect at once, after the other replica fails. */
const PAGE_SIZE = 25;
/**
 * A page receives nothing until a message is complete, so on a slow link a large message would look like a dead connection.
 */
const OBJECTS_PER_MESSAGE = 25;
/** The server ends a watch before the idle timeout, because a watch of events gets no bookmarks. */
const WATCH_TIMEOUTS = { timeoutSeconds: 60, responseTimeoutMs: 15_000, idleTimeoutMs: 90_000 };

/** A watch that lasted this long counts as successful, even without events. */
const HEALTHY_WATCH_MIN_MS = 1_000;

export async function feedObjects(feed: Feed): Promise<void> {
  const { id, signal, send, backoffMinMs = 1_000 } = feed;
  let progress = initialProgress;
  let isUnreachable = false;
  while (!signal.aborted) {
    const event = await runStep(feed, progress);
    const error = event.tag === "failed" || event.tag === "watchFailed" ? event.error : undefined;
    if (hasKubeCode(error, "Forbidden", "Unauthorized", "NotFound", "AccessUnusable")) {
      send({ tag: "refused", id, code: error.detail.code, says: error.message });
      return;
    }
    if (isOutage(error) && !isUnreachable && !isAborted(signal)) {
      send({ tag: "away", id, says: (error as Error).message });
    }
    isUnreachable = isOutage(error);
    const next = nextStep(progress, event, { backoffMinMs, backoffMaxMs: BACKOFF_MAX_MS });
    // A list shows at once that the API server is back; a watch would only show it at the next change.
    progress = isUnreachable ? { ...next, step: { tag: "list" } } : next;
    await sleep(progress.delayMs, signal);
  }
}

/** A call keeps the compiler from assuming that the signal is still as the loop's condition saw it. */
const isAborted = (signal: AbortSignal): boolean => signal.aborted;

/** An expired resource version and an aborted watch are not outages. */
const isOutage = (error: unknown): boolean => error !== undefined && !hasKubeCode(error, "Expired", "Aborted");

async function runStep(feed: Feed, { step, hasExpired }: Progress): Promise<ReflectorEvent> {
  try {
    return step.tag === "list"
      ? { tag: "listed", resourceVersion: await listObjects(feed, hasExpired) }
      : await watchObjects(feed, step.resourceVersion);
  } catch (error) {
    if (!(error instanceof KubeFailure)) {
      throw error;
    }
    return { tag: "failed", error, isExpired: hasKubeCode(error, "Expired") };
  }
}

async function listObjects(feed: Feed, hasExpired: boolean): Promise<string> {
  const { cluster, kind, scope, id, signal, send, backlog, limiter } = feed;
  let releaseSlot = (): void => undefined;
  const waitUntilReady = async (): Promise<void> => {
    releaseSlot();
    await backlog.whenCaughtUp();
    releaseSlot = await limiter.acquire();
  };
  const forward = ({ items }: ListPage<ConsoleObject>): void => {
    for (let first = 0; first < items.length; first += OBJECTS_PER_MESSAGE) {
      const objects = items.slice(first, first + OBJECTS_PER_MESSAGE).map(withoutManagedFields);
      send({ tag: "listed", id, objects, isLast: false });
    }
  };
  try {
    const query = { kind, ...scope, pageSize: hasExpired ? 0 : PAGE_SIZE, waitUntilReady };
    const resourceVersion = await cluster.listPages(query, forward, { signal });
    send({ tag: "listed", id, objects: [], isLast: true });
    return resourceVersion;
  } finally {
    releaseSlot();
  }
}

/**
 * A watch has no backpressure, so it is stopped while the page is behind. The next one resumes from the last change sent.
 */
async function watchObjects(feed: Feed, from: string): Promise<ReflectorEvent> {
  const { cluster, kind, scope, id, signal, send, backlog } = feed;
  await backlog.whenCaughtUp();
  const behind = new AbortController();
  let resourceVersion = from;
  const startedAtMs = performance.now();
  const readResult = (): { readonly resourceVersion: string; readonly madeProgress: boolean } => ({
    resourceVersion,
    madeProgress: resourceVersion !== from || performance.now() - startedAtMs > HEALTHY_WATCH_MIN_MS,
  });
  const forward = (event: WatchEvent<ConsoleObject>): void => {
    if (event.tag === "bookmark") {
      resourceVersion = event.resourceVersion;
      return;
    }
    resourceVersion = event.object.metadata.resourceVersion ?? "";
    const tag = event.tag === "deleted" ? "deleted" : "changed";
    send({ tag, id, object: withoutManagedFields(event.object) });
    if (backlog.isBehind) {
      behind.abort();
    }
  };
  try {
    const combinedSignal = AbortSignal.any([signal, behind.signal]);
    await cluster.watch<ConsoleObject>(
      kind,
      { ...scope, ...WATCH_TIMEOUTS, resourceVersion: from, signal: combinedSignal },
      forward,
    );
    return { tag: "watchEnded", ...readResult() };
  } catch (error) {
    return behind.signal.aborted
      ? { tag: "watchEnded", ...readResult() }
      : { tag: "watchFailed", ...readResult(), error, suspicion: versionSuspicionOf(error) };
  }
}

/** managedFields are often longer than the rest of the object. */
const withoutManagedFields = (object: ConsoleObject): ConsoleObject => ({
  ...object,
  metadata: { ...object.metadata, managedFields: undefined },
});
