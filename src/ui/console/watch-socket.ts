/**
 * The watch WebSocket of a tab. It multiplexes all of the tab's watches, in any cluster, with the user's own credentials.
 */
import type { IncomingMessage } from "node:http";
import type { WebSocket } from "ws";
import {
  CONSOLE_HEARTBEAT_MS,
  consoleRequests,
  type FeedMessage,
  type WatchedKind,
  type WatchRequest,
} from "../api/console-protocol.ts";
import { API_VERSION } from "../../api/custom-resource.ts";
import { PAIR_STORE_CONFIG_MAP } from "../../api/pair-store.ts";
import type { AccessSource } from "../../platform/kube/access.ts";
import { Cluster, type ListScope } from "../../platform/kube/cluster.ts";
import { kindOf, type ResourceKind } from "../../platform/kube/kube-object.ts";
import { Failure } from "../../lib/failure.ts";
import type { Log } from "../../platform/telemetry/log.ts";
import { ListLimiter } from "./list-limiter.ts";
import { feedObjects } from "./object-feed.ts";
import { PageBacklog } from "./page-backlog.ts";
import { ConsoleRefusal, refuse, type ConsoleAuthenticator } from "./authenticator.ts";
import { feedOperatorHealth } from "./operator-feed.ts";

const AGENTS = "app.kubernetes.io/name=twinrun,app.kubernetes.io/component=agent";

type ListedKind = Exclude<WatchedKind, "OperatorHealth">;

const KINDS: Readonly<Record<ListedKind, { readonly kind: ResourceKind; readonly scope: ListScope }>> = {
  ProtectedVM: { kind: kindOf(API_VERSION, "ProtectedVM"), scope: {} },
  GuestPair: { kind: kindOf(API_VERSION, "GuestPair"), scope: {} },
  Node: { kind: kindOf("v1", "Node"), scope: {} },
  VirtualMachine: { kind: kindOf("kubevirt.io/v1", "VirtualMachine"), scope: {} },
  AgentPod: { kind: kindOf("v1", "Pod"), scope: { labelSelector: AGENTS } },
  SystemPod: { kind: kindOf("v1", "Pod"), scope: { labelSelector: "app.kubernetes.io/name=twinrun" } },
  PairStore: { kind: kindOf("v1", "ConfigMap"), scope: { fieldSelector: `metadata.name=${PAIR_STORE_CONFIG_MAP}` } },
  SplitSitePair: { kind: kindOf(API_VERSION, "SplitSitePair"), scope: {} },
  DRPolicy: { kind: kindOf(API_VERSION, "DRPolicy"), scope: {} },
  UsageHistory: { kind: kindOf(API_VERSION, "UsageHistory"), scope: {} },
  Event: { kind: kindOf("events.k8s.io/v1", "Event"), scope: { fieldSelector: "regarding.kind=ProtectedVM" } },
};

type Watch = Extract<WatchRequest, { tag: "watch" }>;

/** A value must stay one value of a field selector. A name has no backslash. */
const escapeValue = (value: string): string => value.replaceAll(/[,=]/g, "\\$&");

function findScope(kind: ListedKind, { namespace, name, regarding }: Watch): ListScope {
  const scope = { ...KINDS[kind].scope, namespace };
  if (kind === "Event" && regarding !== undefined) {
    const fieldSelector = `regarding.kind=${escapeValue(regarding.kind)},regarding.name=${escapeValue(regarding.name)}`;
    return { ...scope, fieldSelector };
  }
  return name === undefined ? scope : { ...scope, fieldSelector: `metadata.name=${escapeValue(name)}` };
}

const WATCHES_MAX = 32;
/** A tab that stops reading is disconnected before it exhausts the memory. It reconnects automatically. */
const UNSENT_BYTES_MAX = 64 * 1024 * 1024;
const TRY_AGAIN_LATER = 1_013;
const POLICY_VIOLATION = 1_008;

/** All tabs share one limiter per cluster. The name has been checked against the configuration, so the map is bounded. */
const limitersByCluster = new Map<string, ListLimiter>();

function findLimiter(cluster: string): ListLimiter {
  const limiter = limitersByCluster.get(cluster) ?? new ListLimiter();
  limitersByCluster.set(cluster, limiter);
  return limiter;
}

export function serveWatches(
  socket: WebSocket,
  request: IncomingMessage,
  authenticator: ConsoleAuthenticator,
  log: Log,
): void {
  const tab = new TabWatches(socket, (cluster) => authenticator.findAccess(request, cluster), log);
  const heartbeat = setInterval(() => tab.send({ tag: "beat" }), CONSOLE_HEARTBEAT_MS);
  socket.on("message", (data, isBinary) => {
    const message = isBinary ? undefined : parseWatchRequest((data as Buffer).toString());
    if (message === undefined) {
      socket.close(POLICY_VIOLATION, "no such request");
    } else {
      tab.onRequest(message);
    }
  });
  socket.on("close", () => {
    clearInterval(heartbeat);
    tab.stop();
  });
}

class TabWatches {
  readonly #socket: WebSocket;
  readonly #backlog: PageBacklog;
  /** Returns the user's own credentials. Throws a ConsoleRefusal. */
  readonly #findAccess: (cluster: string) => AccessSource;
  readonly #log: Log;
  readonly #watches = new Map<number, AbortController>();
  readonly #clusters = new Map<string, Cluster>();

  constructor(socket: WebSocket, findAccess: (cluster: string) => AccessSource, log: Log) {
    this.#socket = socket;
    this.#backlog = new PageBacklog(socket);
    this.#findAccess = findAccess;
    this.#log = log;
  }

  send(message: FeedMessage): void {
    if (this.#socket.bufferedAmount > UNSENT_BYTES_MAX) {
      this.#socket.close(TRY_AGAIN_LATER, "the page does not keep up");
    } else if (this.#socket.readyState === this.#socket.OPEN) {
      this.#backlog.send(JSON.stringify(message));
    }
  }

  onRequest(message: WatchRequest): void {
    const { id } = message;
    this.#watches.get(id)?.abort();
    this.#watches.delete(id);
    if (message.tag === "stop") {
      return;
    }
    this.#watch(message).catch((error: unknown) => {
      const code = error instanceof ConsoleRefusal ? error.detail.code : "Failed";
      const message = error instanceof Failure ? error.message : "internal error; see the console server's log";
      if (!(error instanceof Failure)) {
        this.#log.error({ error }, "a watch failed");
      }
      this.send({ tag: "refused", id, code, says: message });
    });
  }

  stop(): void {
    for (const stopping of this.#watches.values()) {
      stopping.abort();
    }
    for (const cluster of this.#clusters.values()) {
      cluster.close();
    }
  }

  async #watch(watch: Watch): Promise<void> {
    const { id, cluster, kind, namespace = "default" } = watch;
    if (this.#watches.size >= WATCHES_MAX) {
      throw refuse(429, "TooManyWatches", `a page may have at most ${WATCHES_MAX} watches`);
    }
    const stopping = new AbortController();
    this.#watches.set(id, stopping);
    const feed = {
      cluster: this.#openCluster(cluster),
      id,
      signal: stopping.signal,
      send: (message: FeedMessage): void => this.send(message),
    };
    if (kind === "OperatorHealth") {
      await feedOperatorHealth({ ...feed, namespace });
      return;
    }
    const scope = findScope(kind, watch);
    await feedObjects({
      ...feed,
      kind: KINDS[kind].kind,
      scope,
      backlog: this.#backlog,
      limiter: findLimiter(cluster),
    });
  }

  #openCluster(name: string): Cluster {
    const access = this.#findAccess(name);
    const cluster = this.#clusters.get(name) ?? new Cluster(access);
    this.#clusters.set(name, cluster);
    return cluster;
  }
}

function parseWatchRequest(text: string): WatchRequest | undefined {
  try {
    return consoleRequests.watchRequest.safeParse(JSON.parse(text)).data;
  } catch {
    return undefined;
  }
}
