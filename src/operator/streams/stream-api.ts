/**
 * Console stream API. It checks that the user is authorized, the guest runs and the stream is free. The side's stream
 * is opened before the client's WebSocket, so that every refusal can be an HTTP status.
 */
import { randomUUID } from "node:crypto";
import { type WebSocket } from "ws";
import { type GuestStreamRequest } from "../../api/guest-streams.ts";
import { type StreamSide } from "./core/stream-course.ts";
import { type Cluster } from "../../platform/kube/cluster.ts";
import { type Log } from "../../platform/telemetry/log.ts";
import { type ApiUser } from "./front-proxy.ts";
import { type GuestPlace, type GuestSides } from "./guest-sides.ts";
import { GuestStream } from "./guest-stream.ts";
import { type StreamRefusal } from "./refusal.ts";
import { isScreenInUse, openSideStream } from "./side-stream.ts";
import { type StreamClaim, type StreamClaims } from "./stream-claims.ts";
import { mayOpen } from "./stream-right.ts";

export type StreamApiParts = {
  readonly cluster: Pick<Cluster, "create" | "openStream">;
  readonly sides: Pick<GuestSides, "find" | "onChange">;
  readonly claims: StreamClaims;
  readonly log: Log;
};

export type Asked = { readonly user: ApiUser; readonly request: GuestStreamRequest; readonly signal: AbortSignal };

export type Opening =
  | { readonly tag: "refused"; readonly refusal: StreamRefusal }
  /** `join` takes the client's WebSocket; `leave` is for a client that has gone meanwhile. */
  | {
      readonly tag: "open";
      readonly join: (client: WebSocket) => GuestStream;
      readonly leave: () => Promise<void>;
    };

/** A stream costs two connections and up to two megabytes. */
const STREAMS_MAX = 128;
const STREAMS_PER_USER_MAX = 16;
const RETRY_SECONDS = 1;

type Runs = Extract<GuestPlace, { tag: "runs" }>;

export class StreamApi {
  readonly #parts: StreamApiParts;
  /** The users of streams that are open or being opened. */
  readonly #users = new Map<symbol, string>();
  readonly #streams = new Set<GuestStream>();

  constructor(parts: StreamApiParts) {
    this.#parts = parts;
  }

  async open(asked: Asked): Promise<Opening> {
    const { user, request } = asked;
    const { kind, namespace, name } = request;
    if (!(await mayOpen(this.#parts.cluster, user, request))) {
      const message = `${user.name} may not get protectedvms/${kind} in group subresources.twinrun.dev in namespace ${namespace}`;
      return refuse({ reason: "Forbidden", message });
    }
    const found = this.#parts.sides.find(namespace, name);
    if (found.tag === "missing") {
      return refuse({ reason: "NotFound", message: `there is no ProtectedVM ${name} in namespace ${namespace}` });
    }
    if (found.tag === "nowhere") {
      return refuse(later(`no replica runs ${name} now; kubectl twinrun status ${name} says why`));
    }
    const seat = this.#seat(user.name);
    if (seat === undefined) {
      return refuse({
        reason: "TooManyRequests",
        message: `${user.name} or this replica of the operator has too many open VNC and serial consoles: close some`,
        retryAfterSeconds: RETRY_SECONDS,
      });
    }
    const opening = await this.#claim(asked, found, seat).catch((error: unknown) => {
      seat.free();
      throw error;
    });
    if (opening.tag === "refused") {
      seat.free();
    }
    return opening;
  }

  /** Ends every stream; the clients connect again to another replica. */
  async close(): Promise<void> {
    await Promise.all([...this.#streams].map((stream) => stream.stop()));
  }

  #seat(user: string): { readonly free: () => void } | undefined {
    const ofUser = [...this.#users.values()].filter((each) => each === user).length;
    if (this.#users.size >= STREAMS_MAX || ofUser >= STREAMS_PER_USER_MAX) {
      return undefined;
    }
    const id = Symbol(user);
    this.#users.set(id, user);
    return { free: () => this.#users.delete(id) };
  }

  async #claim(asked: Asked, { pair, side }: Runs, seat: { readonly free: () => void }): Promise<Opening> {
    const { user, request } = asked;
    const { claims } = this.#parts;
    const claim: StreamClaim = {
      kind: request.kind,
      pair,
      user: user.name,
      session: request.session ?? randomUUID(),
    };
    const answer = await claims.take(claim, request.takesOver);
    if (answer.tag === "taken") {
      return refuse(inUse(request, answer.by));
    }
    try {
      // KubeVirt may count a session of ours as active for minutes after its connection was lost.
      const options = { preservesSession: !request.takesOver && !answer.hadSession, signal: asked.signal };
      const socket = await openSideStream(this.#parts.cluster, request.kind, side, options);
      return {
        tag: "open",
        join: (client) => this.#join(client, { asked, claim, first: { side, socket } }, seat),
        leave: async () => {
          seat.free();
          socket.terminate();
          await claims.release(claim);
        },
      };
    } catch (error) {
      await claims.release(claim).catch(() => undefined);
      this.#parts.log.info({ error, user: user.name, ...request }, "a stream cannot be opened");
      return refuse(
        isScreenInUse(error)
          ? inUse(request, "somebody who opened it with another program")
          : later(`${side.node} runs ${request.name}, but KubeVirt does not open its ${request.kind} now`),
      );
    }
  }

  #join(client: WebSocket, { asked, claim, first }: Joined, seat: { readonly free: () => void }): GuestStream {
    const { cluster, sides, claims } = this.#parts;
    const { user, request } = asked;
    const { kind, namespace, name } = request;
    const log = this.#parts.log.child({ user: user.name, protectedVm: `${namespace}/${name}`, stream: kind });
    log.info({ node: first.side.node }, "a stream is opened");
    const stream = new GuestStream({
      kind,
      client,
      first,
      openSide: (side, signal) => openSideStream(cluster, kind, side, { preservesSession: true, signal }),
      findSide: () => {
        const found = sides.find(namespace, name);
        return found.tag === "runs" ? found.side : undefined;
      },
      onSideChange: (look) => sides.onChange(claim.pair, look),
      renewClaim: () => claims.renew(claim),
      releaseClaim: () => claims.release(claim),
      mayStay: () => mayOpen(cluster, user, request),
      log,
    });
    this.#streams.add(stream);
    void stream.ended.then(() => {
      this.#streams.delete(stream);
      seat.free();
      log.info({}, "a stream has ended");
    });
    return stream;
  }
}

type Joined = {
  readonly asked: Asked;
  readonly claim: StreamClaim;
  readonly first: { readonly side: StreamSide; readonly socket: WebSocket };
};

const refuse = (refusal: StreamRefusal): Opening => ({ tag: "refused", refusal });

const later = (message: string): StreamRefusal => ({
  reason: "ServiceUnavailable",
  message,
  retryAfterSeconds: RETRY_SECONDS,
});

const inUse = ({ kind, name }: GuestStreamRequest, by: string): StreamRefusal => ({
  reason: "Conflict",
  message: `the ${kind} of ${name} is open: ${by} has it`,
});
