/** Reads and writes that do not block, whatever the flags of the open file are. */
import { openSync, writeSync } from "node:fs";
import { constants } from "node:os";
import { addressOf, aio, preadv2, pwritev2, readErrno, waitUntilReadable } from "./libc.ts";

const RWF_NOWAIT = 8;
const CURRENT_OFFSET = -1;
const { EAGAIN, EOPNOTSUPP } = constants.errno;
/** One struct iovec. */
const vector = new BigUint64Array(new ArrayBuffer(16));

function transfer(call: typeof preadv2, fd: number, data: Uint8Array, flags: number): number {
  vector[0] = addressOf(data);
  vector[1] = BigInt(data.length);
  // SAFETY: the vector covers exactly `data`, which the caller holds until the call returns.
  return call(fd, vector, 1, CURRENT_OFFSET, flags);
}

/** Returns the length, or -1. Kernels before 6.4 lack the flag for some files, and then only a poll precedes the read. */
export function readNoWait(fd: number, target: Uint8Array): number {
  const bytes = transfer(preadv2, fd, target, RWF_NOWAIT);
  const lacksFlag = bytes < 0 && readErrno() === EOPNOTSUPP;
  return lacksFlag && waitUntilReadable(fd, 0) ? transfer(preadv2, fd, target, 0) : bytes;
}

export function writeNoWait(fd: number, data: Uint8Array): "written" | "full" | "failed" {
  let bytes = transfer(pwritev2, fd, data, RWF_NOWAIT);
  if (bytes < 0 && readErrno() === EOPNOTSUPP) {
    bytes = transfer(pwritev2, fd, data, 0);
  }
  if (bytes >= 0) {
    return "written";
  }
  return readErrno() === EAGAIN ? "full" : "failed";
}

/** A struct iocb that reads nothing from /dev/null, and signals an eventfd when it is complete. */
class EmptyRequest {
  static readonly #WORD = { fd: 5, flags: 14, eventfd: 15 };
  static readonly #IOCB_FLAG_RESFD = 1;
  readonly #context: number;
  readonly #request = new Uint32Array(new ArrayBuffer(64));
  readonly #list = new BigUint64Array(new ArrayBuffer(8));
  readonly #event = new Uint32Array(new ArrayBuffer(32));

  constructor(context: number) {
    this.#context = context;
    this.#request[EmptyRequest.#WORD.fd] = openSync("/dev/null", "r");
    this.#request[EmptyRequest.#WORD.flags] = EmptyRequest.#IOCB_FLAG_RESFD;
    this.#list[0] = addressOf(this.#request);
  }

  /** Returns false if the kernel refuses. The request completes before it is submitted in full, so its event is there at once. */
  submit(eventfd: number): boolean {
    this.#request[EmptyRequest.#WORD.eventfd] = eventfd;
    // SAFETY: this object holds the list, the request and the space for one event.
    return aio.submit(this.#context, this.#list) === 1 && aio.takeEvent(this.#context, this.#event) === 1;
  }
}

const ONE = new BigUint64Array([1n]);
/** Null where the kernel has no asynchronous I/O. */
let emptyRequest: EmptyRequest | null | undefined;

/**
 * A write to an eventfd blocks while its counter is full, and takes no flag. The kernel's own signal to one never blocks.
 *
 * It costs 2 µs more than a write. The kernel also takes some 30 ms to free the context of a process that has died, and closes
 * its sockets only then.
 */
export function signalNoWait(eventfd: number): void {
  if (emptyRequest === undefined) {
    const context = aio.createContext();
    emptyRequest = context === undefined ? null : new EmptyRequest(context);
  }
  if (emptyRequest?.submit(eventfd) !== true) {
    writeSync(eventfd, ONE);
  }
}
