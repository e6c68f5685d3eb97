/** `vnc`: proxies a local port to the guest's VNC console, and starts a viewer. */
import { type ChildProcess, spawn } from "node:child_process";
import { existsSync } from "node:fs";
import { createServer, type Server, type Socket } from "node:net";
import { basename, delimiter, join } from "node:path";
import { pipeline } from "node:stream/promises";
import { createWebSocketStream } from "ws";
import { reconnectPolicyOf } from "../../../api/guest-streams.ts";
import {
  type ConnectionEnd,
  connectGuest,
  type GuestConsoleTarget,
  resolveConsoleTarget,
  CONSOLE_CONNECT_TIMEOUTS_MS,
} from "../shell/guest-connection.ts";
import { untilAborted } from "../shell/follow.ts";
import type { Session, Command } from "../shell/session.ts";
import { CliFailure, usageError } from "../../../lib/cli-failure.ts";
import { ONE_VM, pickFlags } from "../shell/command.ts";

const FLAGS = {
  ...pickFlags("take-over"),
  "proxy-only": { help: "do not start a viewer; print the local port for your own viewer" },
  ...pickFlags("port"),
  viewer: {
    value: "PROGRAM",
    help: "the VNC viewer to start (default: remote-viewer, else vncviewer)",
    completes: "file",
  },
} as const;

export const VNC_COMMAND: Command = {
  summary: "open a VM's VNC console in a viewer",
  usage: "NAME",
  arguments: ONE_VM,
  flags: FLAGS,
  details: [
    "Connects to the primary. After a failover or switchover, the viewer restarts automatically. You " +
      "need only permission to get `protectedvms/screen` in the API group subresources.twinrun.dev.",
    "If another user has the VNC console open, the command names that user and exits; --take-over disconnects them.",
  ],
  examples: [
    { line: "vnc web", summary: "opens remote-viewer or vncviewer" },
    {
      line: "vnc web --proxy-only --port 5901",
      summary: "for a viewer of your own, which connects to 127.0.0.1::5901",
    },
  ],
  run: runVnc,
};

const HOST = "127.0.0.1";
const PORT_MAX = 65_535;
const VIEWERS = ["remote-viewer", "vncviewer"];

async function runVnc(session: Session<typeof FLAGS>): Promise<number> {
  const { invocation, terminal, signal } = session;
  const requested = invocation.numbers.get("port") ?? 0;
  if (requested > PORT_MAX) {
    throw usageError(`--port must be at most ${PORT_MAX}, not ${requested}`);
  }
  const isProxyOnly = invocation.switches.has("proxy-only");
  const program = isProxyOnly ? undefined : chooseViewer(invocation.texts.get("viewer"));
  const target = await resolveConsoleTarget(session, "screen");
  // Connect once first, so that errors are reported before the viewer starts.
  const takesOver = invocation.switches.has("take-over");
  const trial = await connectGuest(session, target, {
    timeoutMs: CONSOLE_CONNECT_TIMEOUTS_MS.first,
    signal,
    takesOver,
  });
  trial.terminate();
  const proxy = new VncProxy(session, target);
  const port = await proxy.listen(requested);
  try {
    if (program === undefined) {
      terminal.print([String(port)]);
      terminal.log(`Connect a VNC viewer to ${HOST}::${port}. Press Ctrl+C to exit.`);
      await Promise.race([proxy.refused, untilAborted(signal)]);
      return 0;
    }
    return await showInViewer(session, proxy, [program, addressFor(program, port)]);
  } finally {
    proxy.close();
  }
}

function chooseViewer(requested: string | undefined): string {
  const directories = (process.env["PATH"] ?? "").split(delimiter);
  const found = requested ?? VIEWERS.find((name) => directories.some((directory) => existsSync(join(directory, name))));
  if (found === undefined) {
    throw new CliFailure(
      "Failed",
      `there is no ${VIEWERS.join(" and no ")} on this host: install one, name another viewer with --viewer, or use --proxy-only`,
    );
  }
  return found;
}

/** Viewers read HOST::N as a port, and HOST:N as a display number. */
const addressFor = (program: string, port: number): string =>
  basename(program) === "remote-viewer" ? `vnc://${HOST}:${port}` : `${HOST}::${port}`;

/** Most viewers exit when disconnected, so the viewer is restarted unless the user closed it. */
async function showInViewer(
  { terminal, signal }: Session,
  proxy: VncProxy,
  [program, address]: readonly [string, string],
): Promise<number> {
  for (;;) {
    const viewer = spawn(program, [address], { stdio: "ignore" });
    const stop = (): void => {
      viewer.kill();
    };
    signal.addEventListener("abort", stop);
    let status: number | null;
    try {
      status = await Promise.race([waitForExit(viewer, program), proxy.refused]);
    } finally {
      signal.removeEventListener("abort", stop);
      stop();
    }
    if (status !== 0 && !proxy.hasServed && !signal.aborted) {
      const message = `${program} exited with status ${status ?? "unknown"} before it connected`;
      throw new CliFailure("Failed", `${message}: name another viewer with --viewer, or use --proxy-only`);
    }
    if (signal.aborted || !proxy.shouldReconnect) {
      return 0;
    }
    terminal.log("Opening the viewer again.");
  }
}

/** Resolves with the exit status; null if a signal ended it. */
function waitForExit(viewer: ChildProcess, program: string): Promise<number | null> {
  return new Promise((resolve, reject) => {
    viewer.once("error", (cause) => {
      reject(
        new CliFailure("Failed", `${program} cannot be started (${cause.message}); name another with --viewer`, {
          cause,
        }),
      );
    });
    viewer.once("exit", resolve);
  });
}

/** Forwards viewer connections to the guest's VNC console, one at a time. */
class VncProxy {
  readonly #session: Session;
  readonly #target: GuestConsoleTarget;
  readonly #server: Server;
  #viewer: Socket | undefined;
  #refuse: (failure: unknown) => void = () => undefined;
  hasServed = false;
  /** True if the server, not the user, closed the last connection. */
  shouldReconnect = false;
  /** Rejects when the VNC console is no longer available. */
  readonly refused: Promise<never>;

  constructor(session: Session, target: GuestConsoleTarget) {
    this.#session = session;
    this.#target = target;
    this.refused = new Promise<never>((_resolve, reject) => {
      this.#refuse = reject;
    });
    this.refused.catch(() => undefined);
    this.#server = createServer({ pauseOnConnect: true }, (viewer) => {
      void this.#serve(viewer);
    });
  }

  listen(requested: number): Promise<number> {
    return new Promise((resolve, reject) => {
      this.#server.once("error", (cause) => {
        reject(
          new CliFailure("Failed", `port ${requested} cannot be used (${cause.message}); choose another --port`, {
            cause,
          }),
        );
      });
      this.#server.listen(requested, HOST, () => {
        const address = this.#server.address();
        resolve(typeof address === "object" && address !== null ? address.port : requested);
      });
    });
  }

  close(): void {
    this.#viewer?.destroy();
    this.#server.close();
  }

  async #serve(viewer: Socket): Promise<void> {
    viewer.on("error", () => undefined); // A close event follows every error.
    if (this.#viewer !== undefined) {
      viewer.destroy();
      return;
    }
    this.#viewer = viewer;
    try {
      await this.#forward(viewer);
    } catch (error) {
      this.#refuse(error);
    } finally {
      this.#viewer = undefined;
      viewer.destroy();
    }
  }

  /** Resolves when the viewer or the server closes the connection. */
  async #forward(viewer: Socket): Promise<void> {
    const { signal, terminal } = this.#session;
    this.shouldReconnect = false;
    const socket = await connectGuest(this.#session, this.#target, {
      timeoutMs: CONSOLE_CONNECT_TIMEOUTS_MS.reconnect,
      signal,
    });
    if (viewer.destroyed) {
      socket.terminate();
      return;
    }
    this.hasServed = true;
    const serverClosed = new Promise<ConnectionEnd>((resolve) => {
      socket.once("close", (code, reason) => resolve({ code, message: reason.toString() }));
    });
    const viewerClosed = new Promise<undefined>((resolve) => {
      viewer.once("close", () => resolve(undefined));
    });
    const stream = createWebSocketStream(socket);
    pipeline(stream, viewer, stream).catch(() => undefined); // The close code gives the reason.
    const end = await Promise.race([serverClosed, viewerClosed]);
    socket.terminate();
    if (end === undefined) {
      return;
    }
    const { code, message } = end;
    if (reconnectPolicyOf(code) === "never") {
      throw new CliFailure("Refused", message);
    }
    this.shouldReconnect = true;
    terminal.log(message === "" ? "The connection to the VNC console was lost." : `${message}.`);
  }
}
