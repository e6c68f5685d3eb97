/**
 * Isolated network for boot tests: QEMU's restricted user-mode network for DHCP, and the port probe (port-probe.ts).
 * QEMU connects to our unix socket and sends length-prefixed frames.
 */
import { rmSync } from "node:fs";
import { createServer, type Server, type Socket } from "node:net";
import { FrameSplitter } from "../../../lib/frame-splitter.ts";
import { type ProbedPortState, PortProbe, type ProbedPort } from "./port-probe.ts";

const PROBE_INTERVAL_MS = 1_000;
const FRAME_BYTES_MAX = 70_000;

export class TestNetwork {
  readonly path: string;
  readonly #server: Server;
  readonly #probe: PortProbe;
  readonly #timer: NodeJS.Timeout;
  #socket: Socket | undefined;
  readonly #frames = new FrameSplitter(4, (header) => {
    const length = header.getUint32(0);
    if (length > FRAME_BYTES_MAX) {
      throw new Error(`a frame of ${length} bytes is too long to come from QEMU`);
    }
    return { length };
  });

  private constructor(path: string, server: Server, probed: ProbedPort) {
    this.path = path;
    this.#server = server;
    this.#probe = new PortProbe(probed);
    this.#timer = setInterval(
      () => this.#send(this.#probe.state === "open" ? [] : this.#probe.createProbes()),
      PROBE_INTERVAL_MS,
    );
    server.on("connection", (socket) => {
      this.#socket?.destroy();
      this.#socket = socket;
      socket.on("error", () => undefined);
      socket.on("data", (chunk: Buffer) => this.#onData(chunk));
    });
  }

  /** Listens at `path`, in a directory that only this user can access. */
  static async open(path: string, probed: ProbedPort): Promise<TestNetwork> {
    rmSync(path, { force: true });
    const server = createServer();
    await new Promise<void>((resolve, reject) => {
      server.once("error", reject).listen(path, resolve);
    });
    return new TestNetwork(path, server, probed);
  }

  get portState(): ProbedPortState {
    return this.#probe.state;
  }

  close(): void {
    clearInterval(this.#timer);
    this.#socket?.destroy();
    this.#server.close();
  }

  #onData(chunk: Buffer): void {
    try {
      this.#frames.push(chunk, ({ buffer }) => this.#send(this.#probe.receive(Buffer.from(buffer))));
    } catch {
      this.#socket?.destroy();
    }
  }

  #send(frames: readonly Buffer[]): void {
    for (const frame of frames) {
      const length = Buffer.alloc(4);
      length.writeUInt32BE(frame.length);
      this.#socket?.write(Buffer.concat([length, frame]));
    }
  }
}
