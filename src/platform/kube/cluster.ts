/**
 * Kubernetes API client. Takes and returns plain JSON objects, typed by the caller.
 *
 * Contract: every call has a deadline and throws a {@link KubeFailure}. A request that may have been executed is not
 * retried. Objects are sent unchanged. Kinds that kube-object.ts does not list are looked up once through API
 * discovery.
 */
import type { WebSocket } from "ws";
import type { ObjectMeta } from "../../api/object-meta.ts";
import { assert } from "../../lib/assert.ts";
import { type AccessSource, findAccess, openKubeconfigs } from "./access.ts";
import { HttpConnection } from "./http-connection.ts";
import type { HttpRequest } from "./http-exchange.ts";
import { badResponse, hasKubeCode, KubeFailure, parseRefusal } from "./kube-failure.ts";
import type { PodCommand, PodStream } from "./pod-stream.ts";
import {
  findKnownKind,
  type KubeObject,
  type ObjectRef,
  pathOfKind,
  pathOfObject,
  type ResourceKind,
} from "./kube-object.ts";
import { encodeRequestBody } from "./request-body.ts";

export type ListScope = {
  /** Defaults to all namespaces. */
  readonly namespace?: string | undefined;
  readonly labelSelector?: string | undefined;
  readonly fieldSelector?: string | undefined;
};

export type CallOptions = { readonly signal?: AbortSignal | undefined; readonly timeoutMs?: number | undefined };

export type ListPage<T> = { readonly items: readonly T[]; readonly resourceVersion: string };
export type ListResult<T> = { readonly items: T[]; readonly resourceVersion: string };

export type WriteOptions = CallOptions & {
  /** Runs the request without persisting its result. */
  readonly dryRun?: boolean | undefined;
  /** The manager of the fields of a create, patch or replace. */
  readonly fieldManager?: string | undefined;
};

export type ApplyOptions = CallOptions & {
  /** By default fields are taken from other managers. With false, a Conflict names the other manager. */
  readonly force?: boolean | undefined;
  readonly dryRun?: boolean | undefined;
};

export type RemoveOptions = CallOptions & {
  /** Removes the object only if it still has this uid; otherwise the call fails with Conflict. */
  readonly uid?: string | undefined;
  readonly resourceVersion?: string | undefined;
  readonly gracePeriodSeconds?: number | undefined;
  readonly propagation?: "Background" | "Foreground" | "Orphan" | undefined;
};

export type StreamOptions = {
  readonly query?: Readonly<Record<string, string>>;
  /** The subprotocol that the server has to speak. */
  readonly protocol: string;
};

export type JsonMergePatch = Readonly<Record<string, unknown>>;

export type WatchEvent<T> =
  | { readonly tag: "added" | "modified" | "deleted"; readonly object: T }
  | { readonly tag: "bookmark"; readonly resourceVersion: string };

export type WatchOptions = ListScope & {
  /** The watch begins with the first event after this version. */
  readonly resourceVersion: string;
  /** The server ends the watch after this time. */
  readonly timeoutSeconds: number;
  /** Timeout for the response headers, which a healthy server sends immediately. */
  readonly responseTimeoutMs: number;
  /** The watch also ends when nothing was received for this long, bookmarks included (the server sends one a minute). */
  readonly idleTimeoutMs: number;
  readonly signal?: AbortSignal | undefined;
};

export type ServerVersion = { readonly major: string; readonly minor: string; readonly gitVersion: string };

const callTimeoutMs = 15_000;
/** The API server's own timeout. With a shorter one, a slow page from a busy server would be retried forever. */
const listTimeoutMs = 60_000;
/** Objects of 10 KB make pages of 2.5 MB: parsed in a few milliseconds, and not much to hold. */
const pageSize = 250;

export class Cluster {
  readonly #connection: HttpConnection;
  readonly #kinds = new Map<string, Promise<readonly ResourceKind[]>>();

  constructor(source: AccessSource) {
    this.#connection = new HttpConnection(source);
  }

  /** KUBECONFIG, else `~/.kube/config`, else the pod's service account. Files are read by the first call. */
  static fromDefault(environment?: NodeJS.ProcessEnv): Cluster {
    return new Cluster(findAccess(environment));
  }

  static fromKubeconfig(path: string, context?: string): Cluster {
    return new Cluster(openKubeconfigs([path], context));
  }

  /** The namespace of the pod or of the context, if it has one. */
  async readOwnNamespace(): Promise<string | undefined> {
    return (await this.#connection.readAccess()).namespace;
  }

  /** Returns a consistent snapshot of all objects. */
  async list<T extends KubeObject>(
    kind: ResourceKind,
    scope: ListScope = {},
    options: CallOptions = {},
  ): Promise<ListResult<T>> {
    const items: T[] = [];
    const onPage = (page: ListPage<T>): void => {
      items.push(...page.items);
    };
    const resourceVersion = await this.listPages<T>({ kind, ...scope }, onPage, options).catch((error: unknown) => {
      if (!hasKubeCode(error, "Expired")) {
        throw error;
      }
      // etcd compacted the revision between two pages. An unpaginated list cannot expire.
      items.length = 0;
      return this.listPages<T>({ kind, ...scope, pageSize: 0 }, onPage, options);
    });
    return { items, resourceVersion };
  }

  /**
   * Lists the objects page by page, so that they need not all be in memory. Throws Expired when the continue token has expired.
   */
  async listPages<T extends KubeObject>(
    request: ListScope & {
      readonly kind: ResourceKind;
      readonly pageSize?: number;
      /** Backpressure: awaited before each page is requested. */
      readonly waitUntilReady?: () => Promise<void>;
    },
    onPage: (page: ListPage<T>) => void,
    options: CallOptions = {},
  ): Promise<string> {
    const { kind, namespace, labelSelector, fieldSelector, pageSize: limit = pageSize } = request;
    const path = pathOfKind(kind, namespace);
    // A function of its own, because the loop would keep the last page in memory while it waits for the next.
    const readPage = async (next: string): Promise<{ resourceVersion: string; continueToken: string }> => {
      const query = { labelSelector, fieldSelector, limit, continue: next === "" ? undefined : next };
      const response = await this.#send<ListResponse<T>>(
        { method: "GET", path, query },
        { timeoutMs: listTimeoutMs, ...options },
      );
      const { items, resourceVersion, continueToken } = parseListResponse(response, path);
      onPage({ items: items.map((item) => withKind(item, kind)), resourceVersion });
      return { resourceVersion, continueToken };
    };
    for (let next = ""; ;) {
      if (request.waitUntilReady !== undefined) {
        await request.waitUntilReady();
      }
      const { resourceVersion, continueToken } = await readPage(next);
      next = continueToken;
      if (next === "") {
        return resourceVersion;
      }
    }
  }

  /** Undefined if the object does not exist. */
  async read<T extends KubeObject>(ref: ObjectRef, options: CallOptions = {}): Promise<T | undefined> {
    return undefinedIfMissing(this.#send<T>({ method: "GET", path: pathOfObject(ref) }, options));
  }

  async create<T extends KubeObject>(object: T, options: WriteOptions = {}): Promise<T> {
    const { namespace, name } = object.metadata;
    const path = pathOfKind(await this.#kindOf(object), namespace);
    assert(name !== "" || "generateName" in object.metadata, `${object.kind}: an object without a name`);
    return this.#send<T>({ method: "POST", path, query: queryOf(options), body: object }, options);
  }

  /** Server-side apply: `intent` holds the fields that `fieldManager` owns from now on, and no others. */
  async apply<T extends KubeObject>(intent: T, fieldManager: string, options: ApplyOptions = {}): Promise<T> {
    return this.#apply(intent, { fieldManager, ...options });
  }

  /**
   * Applies the status; `intent` is the object with its status and without its spec. Fails with NotFound if the object does not
   * exist.
   */
  async applyStatus<T extends KubeObject>(intent: T, fieldManager: string, options: ApplyOptions = {}): Promise<T> {
    return this.#apply(intent, { fieldManager, subresource: "status", ...options });
  }

  /** Applies a JSON merge patch to the object or one of its subresources. */
  async patch<T extends KubeObject>(
    ref: ObjectRef,
    patch: JsonMergePatch,
    options: WriteOptions & { readonly subresource?: string } = {},
  ): Promise<T> {
    return this.#send<T>(
      {
        method: "PATCH",
        path: pathOfObject(ref, options.subresource),
        query: queryOf(options),
        body: patch,
        contentType: "application/merge-patch+json",
      },
      options,
    );
  }

  /** Replaces the object only if it still has `object.metadata.resourceVersion`; otherwise the call fails with Conflict. */
  async replace<T extends KubeObject>(object: T, options: WriteOptions = {}): Promise<T> {
    assert(object.metadata.resourceVersion !== undefined, `${object.kind} ${object.metadata.name}: no resourceVersion`);
    const path = pathOfObject(await this.#refOf(object));
    return this.#send<T>({ method: "PUT", path, query: queryOf(options), body: object }, options);
  }

  /** Deletes the object, or triggers its finalizers. A missing object is not an error. */
  async remove(ref: ObjectRef, options: RemoveOptions = {}): Promise<void> {
    const { uid, resourceVersion, gracePeriodSeconds, propagation } = options;
    const hasPreconditions = uid !== undefined || resourceVersion !== undefined;
    const body = {
      apiVersion: "v1",
      kind: "DeleteOptions",
      gracePeriodSeconds,
      propagationPolicy: propagation ?? "Background",
      ...(hasPreconditions ? { preconditions: { uid, resourceVersion } } : {}),
    };
    await undefinedIfMissing(this.#send({ method: "DELETE", path: pathOfObject(ref), body }, options));
  }

  /**
   * PUT on `NAME/SUBRESOURCE`: a CertificateSigningRequest's `approval` and `status`, a VirtualMachineInstance's `unpause` (its
   * kind's apiVersion is then `subresources.kubevirt.io/v1`). Undefined when the response has no body.
   */
  async putSubresource<T>(
    ref: ObjectRef,
    subresource: string,
    body: object,
    options: WriteOptions = {},
  ): Promise<T | undefined> {
    const path = pathOfObject(ref, subresource);
    return this.#send<T | undefined>({ method: "PUT", path, query: queryOf(options), body }, options);
  }

  /** Creates a subresource, such as a Pod's `eviction` or a ServiceAccount's `token`. */
  async createSubresource<T>(
    ref: ObjectRef,
    subresource: string,
    body: object,
    options: WriteOptions = {},
  ): Promise<T | undefined> {
    const path = pathOfObject(ref, subresource);
    return this.#send<T | undefined>({ method: "POST", path, query: queryOf(options), body }, options);
  }

  /** Reads a subresource that is text and not JSON, such as a Pod's `log`. */
  async readText(
    ref: ObjectRef,
    subresource: string,
    query: HttpRequest["query"],
    options: CallOptions = {},
  ): Promise<string> {
    return this.#sendText({ method: "GET", path: pathOfObject(ref, subresource), query }, options);
  }

  /** Reads any path that returns JSON, such as `/version` or `/apis/GROUP/VERSION`. */
  async readPath<T>(path: string, query?: HttpRequest["query"], options: CallOptions = {}): Promise<T> {
    return this.#send<T>({ method: "GET", path, query }, options);
  }

  async readServerVersion(options: CallOptions = {}): Promise<ServerVersion> {
    return this.readPath<ServerVersion>("/version", undefined, options);
  }

  /** Checks that the server has this kind in this version, bypassing the cache. */
  async hasResource(kind: ResourceKind): Promise<boolean> {
    this.#kinds.delete(kind.apiVersion);
    return (await this.#listKinds(kind.apiVersion)).some(({ plural }) => plural === kind.plural);
  }

  /**
   * Calls `onEvent` until the server closes the watch, which it may do at any time. Throws Expired if `resourceVersion`
   * is too old.
   */
  async watch<T extends KubeObject>(
    kind: ResourceKind,
    options: WatchOptions,
    onEvent: (event: WatchEvent<T>) => void,
  ): Promise<void> {
    const { namespace, labelSelector, fieldSelector, resourceVersion, timeoutSeconds } = options;
    const { responseTimeoutMs, idleTimeoutMs, signal } = options;
    const path = pathOfKind(kind, namespace);
    const query = {
      watch: true,
      allowWatchBookmarks: true,
      labelSelector,
      fieldSelector,
      resourceVersion,
      timeoutSeconds,
    };
    const request = { method: "GET", path, query, timeoutMs: responseTimeoutMs, idleTimeoutMs, signal } as const;
    await this.#connection.stream(request, (line) => {
      onEvent(parseEvent<T>(line, kind, path));
    });
  }

  /**
   * Opens a subresource that is a stream in both directions, such as the `vnc` of a VirtualMachineInstance. The connection is paused
   * until the caller resumes it. WebSockets are loaded only here and below: agents never need them.
   */
  async openStream(
    ref: ObjectRef,
    subresource: string,
    { query = {}, protocol }: StreamOptions,
    { signal, timeoutMs = callTimeoutMs }: CallOptions = {},
  ): Promise<WebSocket> {
    const [{ openWebSocket }, { access, agent }] = await Promise.all([
      import("./web-socket.ts"),
      this.#connection.readTransport(),
    ]);
    const request = { path: pathOfObject(ref, subresource), query: Object.entries(query), protocols: [protocol] };
    return openWebSocket(access, agent, request, { signal, timeoutMs });
  }

  /** Starts a command in a pod. */
  async openPodStream(request: PodCommand, { signal, timeoutMs }: CallOptions = {}): Promise<PodStream> {
    const [{ PodStream }, { access, agent }] = await Promise.all([
      import("./pod-stream.ts"),
      this.#connection.readTransport(),
    ]);
    return PodStream.open(access, agent, request, { signal, timeoutMs: timeoutMs ?? callTimeoutMs });
  }

  /** Ends all calls and watches. */
  close(): void {
    this.#connection.close();
  }

  async #apply<T extends KubeObject>(
    intent: T,
    options: ApplyOptions & { readonly fieldManager: string; readonly subresource?: string },
  ): Promise<T> {
    const path = pathOfObject(await this.#refOf(intent), options.subresource);
    const query = { ...queryOf(options), force: options.force ?? true };
    const contentType = "application/apply-patch+yaml";
    return this.#send<T>({ method: "PATCH", path, query, body: intent, contentType }, options);
  }

  async #refOf(object: KubeObject): Promise<ObjectRef> {
    const { name, namespace } = object.metadata;
    return { kind: await this.#kindOf(object), namespace, name };
  }

  async #kindOf({ apiVersion, kind }: KubeObject): Promise<ResourceKind> {
    const found =
      findKnownKind(apiVersion, kind) ??
      (await this.#listKinds(apiVersion)).find((discovered) => discovered.kind === kind);
    if (found === undefined) {
      const message = `the server has no ${kind} in ${apiVersion}: install its CustomResourceDefinition`;
      throw new KubeFailure({ code: "NotFound", says: message }, message);
    }
    return found;
  }

  #listKinds(apiVersion: string): Promise<readonly ResourceKind[]> {
    const path = apiVersion.includes("/") ? `/apis/${apiVersion}` : `/api/${apiVersion}`;
    const known = this.#kinds.get(apiVersion);
    if (known !== undefined) {
      return known;
    }
    type Resources = { resources?: { name: string; kind: string; namespaced: boolean }[] };
    const discovered = undefinedIfMissing(this.readPath<Resources>(path)).then((response) =>
      (response?.resources ?? [])
        .filter(({ name }) => !name.includes("/"))
        .map(({ name, kind, namespaced }) => ({ apiVersion, kind, plural: name, namespaced })),
    );
    this.#kinds.set(apiVersion, discovered);
    const evict = (): void => {
      this.#kinds.delete(apiVersion);
    };
    discovered.then((kinds) => {
      if (kinds.length === 0) {
        evict();
      }
    }, evict);
    return discovered;
  }

  async #send<T>(request: Call, options: CallOptions): Promise<T> {
    const text = await this.#sendText(request, options);
    try {
      return (text === "" ? undefined : JSON.parse(text)) as T;
    } catch (cause) {
      throw badResponse(`${request.method} ${request.path}`, "the response is not JSON", cause);
    }
  }

  #sendText({ body, ...request }: Call, { signal, timeoutMs }: CallOptions): Promise<string> {
    return this.#connection.send({
      ...request,
      body: body === undefined ? undefined : encodeRequestBody(body),
      timeoutMs: timeoutMs ?? callTimeoutMs,
      signal,
    });
  }
}

type Call = Omit<HttpRequest, "body" | "timeoutMs" | "signal"> & { readonly body?: object };

const queryOf = ({ dryRun, fieldManager }: WriteOptions): Record<string, string | undefined> => ({
  dryRun: dryRun === true ? "All" : undefined,
  fieldManager,
});

async function undefinedIfMissing<T>(response: Promise<T>): Promise<T | undefined> {
  try {
    return await response;
  } catch (error) {
    if (hasKubeCode(error, "NotFound")) {
      return undefined;
    }
    throw error;
  }
}

/** List items have no apiVersion or kind. */
function withKind<T extends KubeObject>(item: T, { apiVersion, kind }: ResourceKind): T {
  return { ...item, apiVersion, kind };
}

const tags: Readonly<Record<string, "added" | "modified" | "deleted">> = {
  ADDED: "added",
  MODIFIED: "modified",
  DELETED: "deleted",
};

/** An ERROR event is thrown like an HTTP response with the same status. */
function parseEvent<T extends KubeObject>(line: string, kind: ResourceKind, path: string): WatchEvent<T> {
  const request = `GET ${path}?watch`;
  const { type, object } = parseLine(line, request);
  const tag = tags[type];
  if (tag !== undefined) {
    return { tag, object: withKind(object as T, kind) };
  }
  if (type === "BOOKMARK") {
    const { metadata } = object as { readonly metadata: ObjectMeta };
    return { tag: "bookmark", resourceVersion: metadata.resourceVersion ?? "" };
  }
  const { code = 500 } = object as { readonly code?: number };
  throw parseRefusal({ request, status: code, body: JSON.stringify(object) });
}

function parseLine(line: string, request: string): { readonly type: string; readonly object: object } {
  try {
    const { type, object } = JSON.parse(line) as { type?: unknown; object?: unknown };
    if (typeof type === "string" && typeof object === "object" && object !== null) {
      return { type, object };
    }
  } catch (cause) {
    throw badResponse(request, "an event is not JSON", cause);
  }
  throw badResponse(request, "an event has no type or no object");
}

type ListResponse<T> = {
  readonly metadata?: { readonly resourceVersion?: string; readonly continue?: string };
  readonly items?: readonly T[] | null;
};

/** `continueToken` is empty on the last page. Throws BadAnswer if the response is not a list. */
function parseListResponse<T extends KubeObject>(
  { metadata, items }: ListResponse<T>,
  path: string,
): ListPage<T> & { readonly continueToken: string } {
  if (metadata?.resourceVersion === undefined) {
    throw badResponse(`GET ${path}`, "the response is not a list");
  }
  return { items: items ?? [], resourceVersion: metadata.resourceVersion, continueToken: metadata.continue ?? "" };
}
