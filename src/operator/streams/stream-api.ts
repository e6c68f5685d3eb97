/**
 * Console stream API. It checks that the user is authorized, the guest runs and the stream is free. The side's stream
 * is opened before the client's WebSocket, so that every refusal can be an HTTP status.
 */
import { randomUUID } from "node:crypto";
import type { WebSocket } from "ws";
import type { GuestStreamRequest } from "../../api/guest-streams.ts";
import type { StreamSide } from "./core/stream-state.ts";
import type { Cluster } from "../../platform/kube/cluster.ts";
import type { Log } from "../../platform/telemetry/log.ts";
import type { ApiUser } from "./front-proxy.ts";
import type { PrimaryLookup, GuestSides } from "./guest-sides.ts";
import { GuestStream } from "./guest-stream.ts";
import type { StreamRefusal } from "./refusal.ts";
import { isVncInUse, openSideStream } from "./side-stream.ts";
import type { StreamClaim, StreamClaims } from "./stream-claims.ts";
import { mayOpen } from "./stream-authorization.ts";

export type StreamApiOptions = {
  readonly cluster: Pick<Cluster, "create" | "openStream">;
  readonly sides: Pick<GuestSides, "find" | "onChange">;
  readonly claims: StreamClaims;
  readonly log: Log;
};

export type StreamCall = { readonly user: ApiUser; readonly request: GuestStreamRequest; readonly signal: AbortSignal };

export type StreamOpenResult =
  | { readonly tag: "refused"; readonly refusal: StreamRefusal }
  /** `join` takes the client's WebSocket; `release` is for a client that has gone meanwhile. */
  | {
      readonly tag: "open";
      readonly join: (client: WebSocket) => GuestStream;
      readonly release: () => Promise<void>;
    };

/** A stream costs two connections and up to two megabytes. */
const STREAMS_MAX = 128;
const STREAMS_PER_USER_MAX = 16;
const RETRY_SECONDS = 1;

type RunningGuest = Extract<PrimaryLookup, { tag: "running" }>;

export class StreamApi {
  readonly #options: StreamApiOptions;
  /** The users of streams that are open or being opened. */
  readonly #users = new Map<symbol, string>();
  readonly #streams = new Set<GuestStream>();

  constructor(options: StreamApiOptions) {
    this.#options = options;
  }

  async open(call: StreamCall): Promise<StreamOpenResult> {
    const { user, request } = call;
    const { kind, namespace, name } = request;
    if (!(await mayOpen(this.#options.cluster, user, request))) {
      const message = `${user.name} may not get protectedvms/${kind} in group subresources.twinrun.dev in namespace ${namespace}`;
      return refuse({ reason: "Forbidden", message });
    }
    const found = this.#options.sides.find(namespace, name);
    if (found.tag === "missing") {
      return refuse({ reason: "NotFound", message: `there is no ProtectedVM ${name} in namespace ${namespace}` });
    }
    if (found.tag === "notRunning") {
      return refuse(unavailable(`no replica runs ${name} now; kubectl twinrun status ${name} says why`));
    }
    const slot = this.#slot(user.name);
    if (slot === undefined) {
      return refuse({
        reason: "TooManyRequests",
        message: `${user.name} or this replica of the operator has too many open VNC and serial consoles: close some`,
        retryAfterSeconds: RETRY_SECONDS,
      });
    }
    const result = await this.#claim(call, found, slot).catch((error: unknown) => {
      slot.free();
      throw error;
    });
    if (result.tag === "refused") {
      slot.free();
    }
    return result;
  }

  /** Ends every stream; the clients connect again to another replica. */
  async close(): Promise<void> {
    await Promise.all([...this.#streams].map((stream) => stream.stop()));
  }

  #slot(user: string): { readonly free: () => void } | undefined {
    const userStreamsCount = [...this.#users.values()].filter((each) => each === user).length;
    if (this.#users.size >= STREAMS_MAX || userStreamsCount >= STREAMS_PER_USER_MAX) {
      return undefined;
    }
    const id = Symbol(user);
    this.#users.set(id, user);
    return { free: () => this.#users.delete(id) };
  }

  async #claim(
    call: StreamCall,
    { pair, side: upstream }: RunningGuest,
    slot: { readonly free: () => void },
  ): Promise<StreamOpenResult> {
    const { user, request } = call;
    const { claims } = this.#options;
    const claim: StreamClaim = {
      kind: request.kind,
      pair,
      user: user.name,
      session: request.session ?? randomUUID(),
    };
    const claimResult = await claims.take(claim, request.takesOver);
    if (claimResult.tag === "taken") {
      return refuse(inUse(request, claimResult.by));
    }
    try {
      // KubeVirt may count a session of ours as active for minutes after its connection was lost.
      const options = { preservesSession: !request.takesOver && !claimResult.hadSession, signal: call.signal };
      const socket = await openSideStream(this.#options.cluster, request.kind, upstream, options);
      return {
        tag: "open",
        join: (client) => this.#join(client, { call, claim, first: { upstream, socket } }, slot),
        release: async () => {
          slot.free();
          socket.terminate();
          await claims.release(claim);
        },
      };
    } catch (error) {
      await claims.release(claim).catch(() => undefined);
      this.#options.log.info({ error, user: user.name, ...request }, "a stream cannot be opened");
      return refuse(
        isVncInUse(error)
          ? inUse(request, "somebody who opened it with another program")
          : unavailable(`${upstream.node} runs ${request.name}, but KubeVirt does not open its ${request.kind} now`),
      );
    }
  }

  #join(client: WebSocket, { call, claim, first }: Joined, slot: { readonly free: () => void }): GuestStream {
    const { cluster, sides, claims } = this.#options;
    const { user, request } = call;
    const { kind, namespace, name } = request;
    const log = this.#options.log.child({ user: user.name, protectedVm: `${namespace}/${name}`, stream: kind });
    log.info({ node: first.upstream.node }, "a stream is opened");
    const stream = new GuestStream({
      kind,
      client,
      first,
      openSide: (side, signal) => openSideStream(cluster, kind, side, { preservesSession: true, signal }),
      findSide: () => {
        const found = sides.find(namespace, name);
        return found.tag === "running" ? found.side : undefined;
      },
      onSideChange: (listener) => sides.onChange(claim.pair, listener),
      renewClaim: () => claims.renew(claim),
      releaseClaim: () => claims.release(claim),
      isAuthorized: () => mayOpen(cluster, user, request),
      log,
    });
    this.#streams.add(stream);
    void stream.ended.then(() => {
      this.#streams.delete(stream);
      slot.free();
      log.info({}, "a stream has ended");
    });
    return stream;
  }
}

type Joined = {
  readonly call: StreamCall;
  readonly claim: StreamClaim;
  readonly first: { readonly upstream: StreamSide; readonly socket: WebSocket };
};

const refuse = (refusal: StreamRefusal): StreamOpenResult => ({ tag: "refused", refusal });

const unavailable = (message: string): StreamRefusal => ({
  reason: "ServiceUnavailable",
  message,
  retryAfterSeconds: RETRY_SECONDS,
});

const inUse = ({ kind, name }: GuestStreamRequest, by: string): StreamRefusal => ({
  reason: "Conflict",
  message: `the ${kind} of ${name} is open: ${by} has it`,
});
