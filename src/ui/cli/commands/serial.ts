/** `serial`: attaches the terminal to the guest's serial console. */
import type { WebSocket } from "ws";
import { reconnectPolicyOf } from "../../../api/guest-streams.ts";
import {
  type ConnectionEnd,
  connectGuest,
  resolveConsoleTarget,
  CONSOLE_CONNECT_TIMEOUTS_MS,
} from "../shell/guest-connection.ts";
import type { Session, Command } from "../shell/session.ts";
import type { Terminal } from "../shell/terminal.ts";
import { CliFailure } from "../../../lib/cli-failure.ts";
import { ONE_VM, pickFlags } from "../shell/command.ts";

export const SERIAL_COMMAND: Command = {
  summary: "connect this terminal to a VM's serial console",
  usage: "NAME",
  arguments: ONE_VM,
  flags: pickFlags("take-over"),
  details: [
    "Press Ctrl+] to exit. The connection survives a failover or switchover. You need only permission to get " +
      "protectedvms/serial in the API group subresources.twinrun.dev.",
  ],
  examples: [{ line: "serial web", summary: "press Enter if the VM shows nothing" }],
  run: runSerial,
};

/** Ctrl+], as in telnet and virtctl. */
const ESCAPE_KEY = 0x1d;

async function runSerial(session: Session): Promise<number> {
  const { terminal, invocation } = session;
  const target = await resolveConsoleTarget(session, "serial");
  const takesOver = invocation.switches.has("take-over");
  const first = await connectGuest(session, target, {
    timeoutMs: CONSOLE_CONNECT_TIMEOUTS_MS.first,
    signal: session.signal,
    takesOver,
  });
  terminal.log(`Connected to the serial console of ${target.name}. Press Ctrl+] to leave, Enter if you see nothing.`);
  const detach = new AbortController();
  const signal = AbortSignal.any([session.signal, detach.signal]);
  let socket = first;
  const release = terminal.captureKeys((keys) => {
    const end = keys.indexOf(ESCAPE_KEY);
    const typed = end === -1 ? keys : keys.subarray(0, end);
    if (typed.length > 0 && socket.readyState === socket.OPEN) {
      socket.send(typed, { binary: true });
    }
    if (end !== -1) {
      detach.abort();
    }
  });
  try {
    for (;;) {
      const end = await pipeOutput(socket, terminal, signal);
      signal.throwIfAborted();
      if (reconnectPolicyOf(end.code) === "never") {
        throw new CliFailure("Refused", end.message);
      }
      terminal.log(`${end.message}; connecting again`);
      socket = await connectGuest(session, target, { timeoutMs: CONSOLE_CONNECT_TIMEOUTS_MS.reconnect, signal });
      terminal.log("Connected again.");
    }
  } catch (error) {
    if (detach.signal.aborted) {
      return 0;
    }
    throw error;
  } finally {
    release();
    socket.terminate();
  }
}

/** Shows what the guest writes until the connection ends. */
function pipeOutput(socket: WebSocket, terminal: Terminal, signal: AbortSignal): Promise<ConnectionEnd> {
  return new Promise((resolve) => {
    const disconnect = (): void => {
      socket.terminate();
    };
    signal.addEventListener("abort", disconnect);
    socket.on("message", (data, isBinary) => {
      const content = data as Buffer;
      if (isBinary) {
        void terminal.write(content);
      } else {
        terminal.log(`[${content.toString()}]`);
      }
    });
    socket.on("close", (code, reason) => {
      signal.removeEventListener("abort", disconnect);
      resolve({ code, message: reason.length === 0 ? "the connection was lost" : reason.toString() });
    });
    socket.resume();
  });
}
