/** Makes a lab's QEMU faulty: its shared memory, its descriptors and its mirror. ../fuzz/shim/faulty-qemu.c acts inside of it. */
import { execFileSync } from "node:child_process";
import { once } from "node:events";
import * as fs from "node:fs";
import { connect, type Socket } from "node:net";
import { join } from "node:path";
import { present } from "../../src/lib/assert.ts";
import type { Lab } from "./hosts.ts";

type MemoryName = "shim" | "capture" | "writes" | "activity" | "dirty-log";

const HANDSHAKE_REPLY_BYTES = 28;

/** Returns a library with the shim. Each QEMU that loads it moves to the cgroup of the file `cgroupProcs`. */
export function buildFaultyShim(lab: Lab, cgroupProcs: string): string {
  const library = join(lab.diskDirectory("q"), "faulty-shim.so");
  const shim = fs.globSync(join(import.meta.dirname, "../../src/platform/memory/shim/*.c"));
  const flags = [
    "-std=gnu23",
    "-shared",
    "-fPIC",
    "-O1",
    "-Wl,--wrap=eventfd_write",
    `-DQEMU_CGROUP_PROCS="${cgroupProcs}"`,
  ];
  execFileSync("gcc", [...flags, "-o", library, join(import.meta.dirname, "../fuzz/shim/faulty-qemu.c"), ...shim]);
  return library;
}

/** A QEMU on host A that has loaded that library. */
export class FaultyQemu implements Disposable {
  readonly #pid: number;
  readonly #directory: string;
  readonly #opened = new DisposableStack();

  constructor(lab: Lab, guest: string, pid: number) {
    this.#pid = pid;
    this.#directory = join(lab.runDirectory("a"), guest);
    this.#opened.defer(() => this.release());
  }

  /** Returns the first descriptor whose link in /proc begins with `prefix`. */
  findDescriptor(prefix: string): number {
    const links = `/proc/${this.#pid}/fd`;
    const isMatch = (fd: string): boolean => {
      try {
        return fs.readlinkSync(join(links, fd)).startsWith(prefix);
      } catch {
        return false; // Closed meanwhile.
      }
    };
    return Number(present(fs.readdirSync(links).find(isMatch), prefix));
  }

  readWord(name: MemoryName, word: number): number {
    const words = new Uint32Array(1);
    this.#use(name, (fd) => fs.readSync(fd, words, 0, 4, 4 * word));
    return words[0] ?? 0;
  }

  setWord(name: MemoryName, word: number, value: number): void {
    this.#use(name, (fd) => fs.writeSync(fd, Uint32Array.of(value), 0, 4, 4 * word));
  }

  /** Sets the word before each signal to the engine, until {@link release}. */
  pinWord(name: MemoryName, word: number, value: number): void {
    this.#command(`pin ${this.#findMemory(name)} ${word} ${value >>> 0}`);
  }

  /** Takes effect at the next checkpoint. */
  unseal(name: MemoryName): void {
    this.#command(`unseal ${this.#findMemory(name)} twinrun-${name}`);
  }

  release(): void {
    fs.rmSync(`${this.#directory}.fault`, { force: true });
  }

  /** False if a seal forbids it. */
  resize(name: MemoryName, bytes: number): boolean {
    try {
      this.#use(name, (fd) => fs.ftruncateSync(fd, bytes));
      return true;
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== "EPERM") {
        throw error;
      }
      return false;
    }
  }

  readStats(name: MemoryName): fs.Stats {
    return this.#use(name, (fd) => fs.fstatSync(fd));
  }

  /** At the next checkpoint, makes the word name a blocking eventfd whose counter is full. */
  blockEventfd(name: MemoryName, word: number): void {
    this.#command(`block ${this.#findMemory(name)} ${word}`);
  }

  /** Connects to the engine's mirror as QEMU does, and reads nothing further. Undefined if the engine closes the connection. */
  async connectMirror(disk: string): Promise<Socket | undefined> {
    const socket = this.#opened.adopt(connect(join(this.#directory, "mirror.sock")), (each) => void each.destroy());
    await once(socket, "connect");
    const option = Buffer.from(`\0\0\0\x03IHAVEOPT\0\0\0\x01\0\0\0${String.fromCharCode(disk.length)}${disk}`);
    socket.on("error", () => undefined).write(option);
    return new Promise((resolve) => {
      socket.on("close", () => resolve(undefined));
      socket.on("data", () => socket.bytesRead >= HANDSHAKE_REPLY_BYTES && resolve(socket.pause()));
    });
  }

  [Symbol.dispose](): void {
    this.#opened.dispose();
  }

  #findMemory(name: MemoryName): number {
    return this.findDescriptor(`/memfd:twinrun-${name} `);
  }

  #use<Result>(name: MemoryName, action: (fd: number) => Result): Result {
    using opened = new DisposableStack();
    return action(opened.adopt(fs.openSync(`/proc/${this.#pid}/fd/${this.#findMemory(name)}`, "r+"), fs.closeSync));
  }

  #command(text: string): void {
    fs.writeFileSync(`${this.#directory}.new`, text);
    fs.renameSync(`${this.#directory}.new`, `${this.#directory}.fault`);
  }
}

export function encodeMirrorRequest(type: "write" | "flush", bytes: number): Buffer {
  const request = Buffer.alloc(28 + bytes);
  request.writeUInt32BE(0x25609513, 0);
  request.writeUInt16BE(type === "write" ? 1 : 3, 6);
  request.writeUInt32BE(bytes, 24);
  return request;
}
