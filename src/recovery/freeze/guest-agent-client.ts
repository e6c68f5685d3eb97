/** Client for qemu-guest-agent, over QEMU's chardev socket. One command at a time. */
import { randomInt } from "node:crypto";
import { connect, type Socket } from "node:net";
import { messageOf } from "../../lib/failure.ts";
import { LineSplitter } from "../../platform/net/line-splitter.ts";
import { startLateTimer } from "../../platform/telemetry/late-timer.ts";
import { type Freezer, FreezeRefusal } from "./freeze-session.ts";

type AgentResponse = { readonly return?: unknown; readonly error?: { readonly desc?: string } };

/** Timeout of guest-sync for an idle guest agent. */
const SYNC_TIMEOUT_MS = 3_000;
/** A command may take long, because a freeze first flushes everything that the guest has not written yet. */
const COMMAND_TIMEOUT_MS = 60_000;
/** This limit is longer than any response to the commands that are sent here. */
const LINE_LENGTH_MAX = 64 * 1024;

export class GuestAgentClient implements Freezer {
  readonly #path: string;
  #socket: Socket | undefined;
  #onResponse: (response: AgentResponse) => void = () => undefined;
  #fail: (error: Error) => void = () => undefined;

  constructor(path: string) {
    this.#path = path;
  }

  async freeze(): Promise<void> {
    const { return: status } = await this.#execute("guest-fsfreeze-status").catch((error: unknown) => {
      throw new FreezeRefusal(messageOf(error));
    });
    if (status === "frozen") {
      throw new FreezeRefusal("another client has frozen them, and must also thaw them");
    }
    const { return: count, error } = await this.#execute("guest-fsfreeze-freeze");
    if (error !== undefined || count === 0) {
      // The agent has thawed what it froze before it failed.
      throw new FreezeRefusal(`the guest agent did not freeze any: ${error?.desc ?? "it found none"}`);
    }
  }

  async thaw(): Promise<boolean> {
    const { return: status } = await this.#execute("guest-fsfreeze-status");
    if (status === "thawed") {
      return false;
    }
    const { error } = await this.#execute("guest-fsfreeze-thaw");
    const after = error === undefined ? "thawed" : (await this.#execute("guest-fsfreeze-status")).return;
    if (after !== "thawed") {
      throw new Error(`the guest agent failed to thaw it: ${error?.desc ?? "no reason given"}`);
    }
    return true;
  }

  close(): void {
    this.#socket?.destroy();
    this.#socket = undefined;
  }

  /** Responses to an earlier client may still be in the channel; they come first and are skipped. */
  async #execute(command: string): Promise<AgentResponse> {
    this.#socket ??= this.#connect();
    const id = randomInt(1, 2 ** 31);
    await this.#request(
      { execute: "guest-sync", arguments: { id } },
      SYNC_TIMEOUT_MS,
      (response) => response.return === id,
    );
    return this.#request({ execute: command }, COMMAND_TIMEOUT_MS, () => true);
  }

  #request(message: object, timeoutMs: number, matches: (response: AgentResponse) => boolean): Promise<AgentResponse> {
    this.#fail(new Error("superseded by a newer request"));
    return new Promise<AgentResponse>((resolve, reject) => {
      const stopTimer = startLateTimer(timeoutMs, () => {
        reject(new Error("the guest agent does not respond: install qemu-guest-agent in the VM, and start it"));
      });
      this.#onResponse = (response): void => {
        if (matches(response)) {
          stopTimer();
          resolve(response);
        }
      };
      this.#fail = (error): void => {
        stopTimer();
        reject(error);
      };
      this.#socket?.write(`${JSON.stringify(message)}\n`);
    });
  }

  #connect(): Socket {
    const socket = connect(this.#path);
    const end = (error: Error): void => {
      if (this.#socket === socket) {
        this.#socket = undefined;
        this.#fail(error);
      }
    };
    socket.on("error", end);
    socket.on("close", () => end(new Error("QEMU has closed the channel to the guest's agent")));
    const lines = new LineSplitter();
    socket.on("data", (chunk: Buffer) => {
      for (const line of lines.split(chunk)) {
        this.#onResponse(parseResponse(line.toString()));
      }
      if (lines.pendingBytes > LINE_LENGTH_MAX) {
        socket.destroy(new Error(`the guest agent sent a line of more than ${LINE_LENGTH_MAX} bytes`));
      }
    });
    return socket;
  }
}

/** The guest's output is untrusted. */
function parseResponse(line: string): AgentResponse {
  try {
    return line.length > LINE_LENGTH_MAX ? {} : (Object(JSON.parse(line)) as AgentResponse);
  } catch {
    return {};
  }
}
