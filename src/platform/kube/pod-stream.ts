/**
 * Pod `exec` client over a WebSocket, with standard input and output.
 *
 * Each message is a channel number followed by data (kubernetes/enhancements 4006): 0 stdin, 1 stdout, 2 stderr, 3 the
 * final Status. In v5, a message on 255 closes the channel that it names.
 */
import type { Agent } from "node:http";
import { Readable } from "node:stream";
import type { RawData, WebSocket } from "ws";
import { aborted, hasKubeCode, KubeFailure, parseConnectionFailure } from "./kube-failure.ts";
import type { Access } from "./server-access.ts";
import { openWebSocket, type WebSocketOptions } from "./web-socket.ts";

export type PodCommand = {
  readonly namespace: string;
  readonly pod: string;
  readonly container: string;
  readonly command: readonly string[];
};

const CHANNELS = { input: 0, output: 1, stderr: 2, end: 3, close: 255 } as const;
/** v5 can end the standard input; v4 is what servers before 1.30 speak. */
const PROTOCOLS = ["v5.channel.k8s.io", "v4.channel.k8s.io"];
const STDERR_LENGTH_MAX = 4_096;
/** The maximum size of one write. Each write waits for the previous one to be flushed. */
const MESSAGE_BYTES = 256 * 1024;

export class PodStream {
  readonly #socket: WebSocket;
  readonly #server: string;
  #stderr = "";
  #failure: KubeFailure | undefined;
  #onOutput: (chunk: Buffer) => void = () => undefined;
  /** Resolves when the command has succeeded; rejects when it failed or the connection broke. */
  readonly ended: Promise<void>;

  private constructor(socket: WebSocket, server: string) {
    this.#socket = socket;
    this.#server = server;
    this.ended = new Promise((resolve, reject) => {
      socket.on("message", (data) => this.#onMessage(data));
      socket.on("error", (error) => {
        this.#failure ??= parseConnectionFailure(error, server);
      });
      socket.on("close", (code) => {
        this.#failure ??= this.#isEnded ? undefined : this.#connectionLost(code);
        if (this.#failure === undefined) {
          resolve();
        } else {
          reject(this.#failure);
        }
      });
    });
    this.ended.catch(() => undefined);
  }

  #isEnded = false;

  static async open(
    access: Access,
    agent: Agent,
    podCommand: PodCommand,
    { signal, timeoutMs }: WebSocketOptions,
  ): Promise<PodStream> {
    const { namespace, pod, container, command } = podCommand;
    const path = `/api/v1/namespaces/${encodeURIComponent(namespace)}/pods/${encodeURIComponent(pod)}/exec`;
    const channels = { container, stdin: "true", stdout: "true", stderr: "true", tty: "false" };
    const commandParams = command.map((arg): [string, string] => ["command", arg]);
    const query = [...Object.entries(channels), ...commandParams];
    const request = { path, query, protocols: PROTOCOLS };
    const socket = await openWebSocket(access, agent, request, { signal, timeoutMs }).catch((error: unknown) => {
      throw explainRefusal(error, `GET ${path}`);
    });
    const stream = new PodStream(socket, access.server.host);
    const abort = (): void => {
      stream.#failure ??= aborted(`GET ${path}`);
      socket.terminate();
    };
    signal?.addEventListener("abort", abort);
    socket.on("close", () => {
      signal?.removeEventListener("abort", abort);
    });
    socket.resume();
    return stream;
  }

  /** Sets the stdout listener. Earlier output is lost. */
  onOutput(onMessage: (chunk: Buffer) => void): void {
    this.#onOutput = onMessage;
  }

  /** Stdout as a stream with backpressure, in place of a listener. It fails with the command; destroying it disconnects. */
  readOutput(): Readable {
    const output = new Readable({
      read: () => this.#socket.resume(),
      destroy: (error, done) => {
        this.close();
        done(error);
      },
    });
    this.onOutput((chunk) => {
      if (!output.push(chunk)) {
        this.#socket.pause();
      }
    });
    this.ended.then(
      () => output.push(null),
      (error: unknown) => output.destroy(error as Error),
    );
    return output;
  }

  /** Resolves when the data is flushed to the connection. */
  async write(content: Uint8Array): Promise<void> {
    for (let at = 0; at < content.length; at += MESSAGE_BYTES) {
      await this.#send(CHANNELS.input, content.subarray(at, at + MESSAGE_BYTES));
    }
  }

  #send(channel: number, content: Uint8Array): Promise<void> {
    return new Promise((resolve, reject) => {
      this.#socket.send(Buffer.concat([Uint8Array.of(channel), content]), (error) => {
        if (error instanceof Error) {
          reject(this.#failure ?? parseConnectionFailure(error, this.#server));
        } else {
          resolve();
        }
      });
    });
  }

  /** Closes stdin and waits for the command. With v4, which cannot close stdin, closes the connection. */
  async end(): Promise<void> {
    if (this.#socket.protocol === PROTOCOLS[0]) {
      await this.#send(CHANNELS.close, Uint8Array.of(CHANNELS.input));
      await this.ended;
      return;
    }
    this.#isEnded = true;
    this.close();
  }

  close(): void {
    this.#socket.terminate();
  }

  #onMessage(data: RawData): void {
    const bytes = data as Buffer;
    const content = bytes.subarray(1);
    const channel = bytes[0];
    // Channel close messages are ignored, because the Status has the result.
    if (channel === CHANNELS.output) {
      this.#onOutput(content);
    } else if (channel === CHANNELS.stderr) {
      this.#stderr = (this.#stderr + content.toString()).slice(-STDERR_LENGTH_MAX);
    } else if (channel === CHANNELS.end) {
      this.#onStatus(content.toString());
    }
  }

  #onStatus(text: string): void {
    this.#isEnded = true;
    const { status, message = "" } = parseStatus(text);
    if (status !== "Success") {
      const details = this.#stderr.trim() === "" ? message : `${message} (${this.#stderr.trim()})`;
      this.#failure ??= new KubeFailure(
        { code: "BadAnswer", reason: details },
        `the command in the pod failed: ${details}`,
      );
    }
  }

  #connectionLost(code: number): KubeFailure {
    const message = `the connection to the pod was lost (${code})`;
    return new KubeFailure(
      { code: "Unreachable", reason: message },
      `${message}; check that the pod and the API server run`,
    );
  }
}

/** Roles written for kubectl's older SPDY transport often have only `create`, but a WebSocket starts with a GET. */
function explainRefusal(error: unknown, request: string): unknown {
  return hasKubeCode(error, "Forbidden")
    ? new KubeFailure(
        error.detail,
        `${request}: ${serverMessageOf(error)}; this requires the verbs get and create on pods/exec (the ClusterRole twinrun-transfer has ` +
          "all that import and export need)",
        { cause: error },
      )
    : error;
}

const serverMessageOf = ({ detail, message }: KubeFailure): string => ("says" in detail ? detail.says : message);

function parseStatus(text: string): { readonly status?: string; readonly message?: string } {
  try {
    return JSON.parse(text) as { status?: string; message?: string };
  } catch {
    return { message: text };
  }
}
