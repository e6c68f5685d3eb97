/**
 * Page faults by region, counted inside the kernel: two BPF programs, before and after its handle_mm_fault, which every fault in
 * memory of a process passes that makes a page writable: those of its threads in user mode and in system calls, KVM's for the
 * guest, those of kernel threads that work for it, of O_DIRECT, and of other processes that write into its memory.
 *
 * They compare addresses alone and not whose memory it is: another process that has something at the same addresses marks a
 * region without need, which costs a few microseconds in the next scan, while no writer can be forgotten.
 *
 * The counters are the kernel's own, mapped here, and reading them takes no call. The programs are gone with the descriptors, so
 * at the latest with this process. Each costs every page fault of the host some 10 ns; the kernel lets 38 of them in, so 19
 * guests.
 */
import { closeSync } from "node:fs";
import { type FaultSource, REGION_BYTES } from "./fault-map.ts";
import { findKernelFunction } from "./kernel-types.ts";
import { addressOf, bpf, check, type Mapping, openMapping } from "./libc.ts";
import { PAGE_BYTES } from "./ram-blocks.ts";

const [MAP_CREATE, PROG_LOAD, OBJ_GET_INFO_BY_FD, RAW_TRACEPOINT_OPEN] = [0, 5, 15, 17];
const [TYPE_ARRAY, TYPE_TRACING, MMAPABLE] = [2, 26, 1 << 10];
/** These types attach a program to the entry and to the exit of a function. */
const ATTACH_TYPES = [24, 25];
const INFO_BYTES = 224;
const INFO_RECURSION_MISSES = 26;
/** Allows 2 TiB from the first to the last byte of a guest's memory, which takes 8 MiB of counters. */
const REGIONS_MAX = 2 ** 20;
const REMEDY =
  "the engine needs CAP_BPF and CAP_PERFMON, on a kernel that describes itself (BTF) and is not locked down for confidentiality";

/** Counts the faults in [from, to) of whatever process. Rejects where the host does not allow it. */
export async function openBpfFaults(from: number, to: number): Promise<FaultSource> {
  return new BpfFaults(from, to, await findKernelFunction("handle_mm_fault"));
}

class BpfFaults implements FaultSource {
  readonly address: number;
  readonly counters: Uint32Array;
  readonly #descriptors: number[] = [];
  readonly #programs: number[] = [];
  readonly #info = new BigUint64Array(new ArrayBuffer(INFO_BYTES));
  readonly #query = new BigUint64Array(new ArrayBuffer(16));
  #mapping: Mapping | undefined;

  constructor(from: number, to: number, target: number) {
    this.address = Math.floor(from / REGION_BYTES) * REGION_BYTES;
    const regionCount = Math.ceil((to - this.address) / REGION_BYTES);
    if (regionCount > REGIONS_MAX) {
      throw new RangeError(`the guest's memory lies in pieces over ${regionCount * 2} MiB, which is too far apart`);
    }
    try {
      const valueBytes = regionCount * 8;
      const map = this.#open(MAP_CREATE, "BPF_MAP_CREATE", (words) => {
        words.set([TYPE_ARRAY, 4, valueBytes, 1, MMAPABLE]);
      });
      this.#mapping = openMapping(map, Math.ceil(valueBytes / PAGE_BYTES) * PAGE_BYTES);
      this.counters = new Uint32Array(this.#mapping.bytes, 0, regionCount * 2);
      // The program that counts begun faults is attached first: missing only the end of a fault keeps its region
      // marked, which is harmless.
      for (const place of [0, 1]) {
        const code = assemble({ map, address: this.address, regionCount, place });
        this.#attach(this.#load(code, ATTACH_TYPES[place] as number, target));
      }
    } catch (error) {
      this.close();
      throw error;
    }
  }

  /** The kernel skips a program that would interrupt itself, which can happen on a fully preemptible kernel. */
  readLostCount(): bigint {
    return this.#programs.reduce((sum, program) => sum + this.#readMisses(program), 0n);
  }

  close(): void {
    this.#descriptors.splice(0).forEach((fd) => {
      closeSync(fd);
    });
    this.#programs.length = 0;
    this.#mapping?.close();
    this.#mapping = undefined;
  }

  #readMisses(program: number): bigint {
    const info = this.#info;
    info.fill(0n); // The kernel would take the values that it wrote last time for sizes of buffers.
    const query = this.#query;
    query[0] = BigInt(program) | (BigInt(INFO_BYTES) << 32n);
    query[1] = addressOf(info);
    // SAFETY: a union bpf_attr and the struct bpf_prog_info it points to; both are fields.
    check(bpf(OBJ_GET_INFO_BY_FD, query, query.byteLength), "BPF_OBJ_GET_INFO_BY_FD", REMEDY);
    return info[INFO_RECURSION_MISSES] as bigint;
  }

  #load(code: BigUint64Array, attachType: number, target: number): number {
    const license = Buffer.from(new ArrayBuffer(16));
    license.write("Apache-2.0", "latin1");
    const program = this.#open(PROG_LOAD, "BPF_PROG_LOAD", (words, longs) => {
      // SAFETY: `code` and `license` are alive until the call has returned, which copies them.
      words.set([TYPE_TRACING, code.length]);
      longs[1] = addressOf(code);
      longs[2] = addressOf(license);
      words[17] = attachType;
      words[27] = target;
    });
    this.#programs.push(program);
    return program;
  }

  #attach(program: number): void {
    this.#open(RAW_TRACEPOINT_OPEN, "BPF_RAW_TRACEPOINT_OPEN", (words) => {
      words[2] = program;
    });
  }

  /** Makes a call that returns a descriptor, which is closed with the rest. `fill` writes its union bpf_attr. */
  #open(command: number, name: string, fill: (words: Uint32Array, longs: BigUint64Array) => void): number {
    const longs = new BigUint64Array(new ArrayBuffer(144));
    fill(new Uint32Array(longs.buffer), longs);
    // SAFETY: a union bpf_attr that lives until the call returns.
    const fd = check(bpf(command, longs, longs.byteLength), name, REMEDY);
    this.#descriptors.push(fd);
    return fd;
  }
}

/** One instruction: operation, target and source register, offset, immediate. */
function encode(code: number, [target, source]: readonly [number, number], offset = 0, immediate = 0): bigint {
  const low = code | ((target | (source << 4)) << 8) | ((offset & 0xffff) << 16);
  return BigInt(low >>> 0) | (BigInt(immediate >>> 0) << 32n);
}

type Program = { readonly map: number; readonly address: number; readonly regionCount: number; readonly place: number };

/**
 *   region = (address - start) >> 21
 *   if (region < regionCount) atomically: counters[2 * region + place] += 1
 *   return 0
 */
function assemble({ map, address, regionCount, place }: Program): BigUint64Array {
  const [MOVE, LOAD, SUBTRACT, SHIFT_RIGHT, SHIFT_LEFT, ADD] = [0xb7, 0x79, 0x1f, 0x77, 0x67, 0x0f];
  const [EXIT, IF_NOT_BELOW, ADD_ATOMICALLY, LOAD_CONSTANT] = [0x95, 0x35, 0xc3, 0x18];
  const MAP_VALUE = 2;
  return BigUint64Array.of(
    encode(LOAD, [6, 1], 8), // The second argument of handle_mm_fault.
    encode(LOAD_CONSTANT, [1, 0], 0, address % 2 ** 32),
    encode(0, [0, 0], 0, Math.floor(address / 2 ** 32)),
    encode(SUBTRACT, [6, 1]),
    encode(SHIFT_RIGHT, [6, 0], 0, Math.log2(REGION_BYTES)),
    encode(IF_NOT_BELOW, [6, 0], 6, regionCount),
    encode(SHIFT_LEFT, [6, 0], 0, 3),
    encode(LOAD_CONSTANT, [7, MAP_VALUE], 0, map),
    encode(0, [0, 0]),
    encode(ADD, [7, 6]),
    encode(MOVE, [1, 0], 0, 1),
    encode(ADD_ATOMICALLY, [7, 1], 4 * place),
    encode(MOVE, [0, 0], 0, 0),
    encode(EXIT, [0, 0]),
  );
}
