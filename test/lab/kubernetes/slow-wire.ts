/**
 * Latency relay between two networks: `node slow-wire.ts NEAR FAR`. It receives the one-way delay and its jitter over
 * IPC, creates both taps in its network namespace, and forwards frames between them in order. It replaces netem, which
 * this kernel lacks, at a cost of some ten microseconds per frame.
 *
 * It exits with its parent.
 */
import { openSync, read, writeSync, constants } from "node:fs";
import { ioctl } from "../../../src/platform/memory/libc.ts";

const TUNSETIFF = 0x400454ca;
const IFF_TAP = 0x0002;
const IFF_NO_PI = 0x1000;
const FRAME_BYTES = 65_536;
const INTERFACE_REQUEST_BYTES = 40;

let [delayMs, jitterMs] = [0, 0];

function openTap(name: string): number {
  const fd = openSync("/dev/net/tun", constants.O_RDWR);
  const request = Buffer.alloc(INTERFACE_REQUEST_BYTES);
  request.write(name, 0, "latin1");
  request.writeUInt16LE(IFF_TAP | IFF_NO_PI, 16);
  // SAFETY: the kernel copies the 40 bytes of the request during the call and keeps none of them.
  if (ioctl(fd, TUNSETIFF, request) !== 0) {
    throw new Error(`cannot create the tap ${name}`);
  }
  return fd;
}

type QueuedFrame = { readonly dueMs: number; readonly frame: Buffer };

/** Forwards frames in one direction. */
function forward(from: number, to: number): void {
  const queue: QueuedFrame[] = [];
  const buffer = Buffer.alloc(FRAME_BYTES);
  let isArmed = false;
  const deliver = (): void => {
    isArmed = false;
    for (let next = queue[0]; next !== undefined && next.dueMs <= performance.now(); next = queue[0]) {
      queue.shift();
      send(to, next.frame);
    }
    arm();
  };
  const arm = (): void => {
    const [next] = queue;
    if (next !== undefined && !isArmed) {
      isArmed = true;
      setTimeout(deliver, Math.max(0, next.dueMs - performance.now()));
    }
  };
  const receive = (): void => {
    read(from, buffer, 0, FRAME_BYTES, null, (error, bytes) => {
      if (error === null) {
        queue.push({
          dueMs: performance.now() + delayMs + jitterMs * (2 * Math.random() - 1),
          frame: Buffer.from(buffer.subarray(0, bytes)),
        });
        arm();
        receive();
      } else {
        setTimeout(receive, 10); // The other end is down for the moment.
      }
    });
  };
  receive();
}

/** Drops the frame if the destination tap is down. */
function send(to: number, frame: Buffer): void {
  try {
    writeSync(to, frame);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== "EIO") {
      throw error;
    }
  }
}

const [near = "", far = ""] = process.argv.slice(2);
const ends = [openTap(near), openTap(far)] as const;
forward(ends[0], ends[1]);
forward(ends[1], ends[0]);
process.on("message", (message) => {
  [delayMs, jitterMs] = message as [number, number];
});
process.on("disconnect", () => process.exit(0));
process.send?.("ready");
