/** Connections to a guest's VNC or serial console, with retries. */
import { randomUUID } from "node:crypto";
import type { WebSocket } from "ws";
import { STREAM_API_VERSION, STREAM_PROTOCOL, type StreamKind } from "../../../api/guest-streams.ts";
import { hasKubeCode, type KubeFailure } from "../../../platform/kube/kube-failure.ts";
import { startKeepalive } from "../../../platform/kube/keepalive.ts";
import { sleep } from "../../../platform/telemetry/sleep.ts";
import { kinds, readNamespace, type Session } from "./session.ts";
import { CliFailure } from "../../../lib/cli-failure.ts";

/** Parameters shared by all connections of one command. */
export type GuestConsoleTarget = {
  readonly kind: StreamKind;
  readonly namespace: string;
  readonly name: string;
  /** The id tells the operator that a new connection replaces the one before. */
  readonly id: string;
};

export type ConnectionEnd = { readonly code: number; readonly message: string };

/** The first attempt may coincide with a failover; a reconnect may have to wait for a node to boot. */
export const CONSOLE_CONNECT_TIMEOUTS_MS = { first: 15_000, reconnect: 300_000 } as const;
const BACKOFF_MIN_MS = 500;
const BACKOFF_MAX_MS = 10_000;
const CONSOLE_NAMES = { screen: "VNC console", serial: "serial console" } as const;

type ConnectOptions = {
  readonly timeoutMs: number;
  readonly signal: AbortSignal;
  /** Set only for the user's first connection, never for a reconnect. */
  readonly takesOver?: boolean;
};

export async function resolveConsoleTarget(session: Session, kind: StreamKind): Promise<GuestConsoleTarget> {
  const [name = ""] = session.invocation.names;
  return { kind, namespace: await readNamespace(session), name, id: randomUUID() };
}

/** Resolves with an open, paused WebSocket. Retries transient errors. */
export async function connectGuest(
  session: Session,
  { kind, namespace, name, id }: GuestConsoleTarget,
  { timeoutMs, signal, takesOver = false }: ConnectOptions,
): Promise<WebSocket> {
  const { cluster, call, terminal } = session;
  const ref = { kind: { ...kinds.protectedVm, apiVersion: STREAM_API_VERSION }, namespace, name };
  const query = { session: id, preserveSession: String(!takesOver) };
  const untilMs = performance.now() + timeoutMs;
  for (let backoffMs = BACKOFF_MIN_MS; ; backoffMs = Math.min(2 * backoffMs, BACKOFF_MAX_MS)) {
    try {
      const socket = await cluster.openStream(ref, kind, { query, protocol: STREAM_PROTOCOL }, { ...call, signal });
      socket.on("error", () => undefined); // A close event follows every error.
      startKeepalive(socket);
      return socket;
    } catch (error) {
      const isTransient = hasKubeCode(error, "ServerTrouble", "TooManyRequests", "Unreachable", "TimedOut");
      if (!isTransient || performance.now() + backoffMs >= untilMs) {
        throw translateError(error, { kind, name });
      }
      terminal.showProgress(`waiting for the ${CONSOLE_NAMES[kind]} of ${name}: ${serverMessageOf(error)}`);
    }
    await sleep(backoffMs, signal);
    signal.throwIfAborted();
  }
}

const serverMessageOf = ({ detail, message }: KubeFailure): string => ("says" in detail ? detail.says : message);

function translateError(error: unknown, { kind, name }: Pick<GuestConsoleTarget, "kind" | "name">): unknown {
  if (hasKubeCode(error, "Conflict")) {
    return new CliFailure("Refused", `${serverMessageOf(error)}; --take-over takes it over`, { cause: error });
  }
  if (hasKubeCode(error, "ServerTrouble")) {
    return new CliFailure(
      "Failed",
      `the ${CONSOLE_NAMES[kind]} of ${name} cannot be opened: ${serverMessageOf(error)}`,
      {
        cause: error,
      },
    );
  }
  if (!hasKubeCode(error, "NotFound")) {
    return error;
  }
  const message = serverMessageOf(error);
  return new CliFailure(
    "Failed",
    message.includes("ProtectedVM")
      ? `${message}; \`kubectl twinrun status -A\` shows all, -n names another namespace`
      : `this cluster does not offer the ${CONSOLE_NAMES[kind]} of protected VMs: install Twinrun's chart with screens.enabled=true`,
    { cause: error },
  );
}
