/**
 * The shared memory of the preload shim, as laid out by `struct shared` in shim/shim.h: indices of the 32-bit words and the
 * meaning of their values. Both files change together, with SHIM_VERSION.
 *
 * This file imports nothing, because the agent loads it too, and makes no foreign calls.
 */
export const SHIM_MAGIC = 0x4e525754;
export const SHIM_VERSION = 2;
/** The memfd of the shim, as /proc/PID/fd shows it. */
export const SHIM_LINK = "/memfd:twinrun-shim (deleted)";

/** Indices into the header as an Int32Array or Uint32Array. */
export const WORD = {
  magic: 0,
  version: 1,
  ringBytes: 2,
  ringOffset: 3,
  mode: 4,
  quiet: 5,
  armed: 6,
  lock: 7,
  userfaultfd: 8,
  userfaultError: 9,
  wakeFd: 10,
  mappingCount: 11,
  mappingsLost: 12,
  buttonOnly: 13,
  ownStop: 14,
  mayRun: 15,
  head: 16,
  packetsIn: 17,
  dropped: 18,
  full: 19,
  quieted: 20,
  clock: 21,
  readsLeaseEnd: 27,
  released: 32,
  tail: 33,
  packetsOut: 34,
  leasedUntil: 35,
  hasTpm: 49,
  tpmCommand: 50,
} as const;
/** Byte offsets of the header's 64-bit words. */
export const OUTPUT_SINCE_OFFSET = 88;
export const PACKETS_SENT_OFFSET = 96;
export const STATE_TAKEN_AT_OFFSET = 144;
export const LEASE_ENDS_AT_OFFSET = 152;

/** See ../qemu/cache-record.ts. */
export const CACHE_RECORD_OFFSET = 964;
export const CACHE_RECORD_BYTES = 60;

/** Clock compensation across checkpoints: active ("kept") or unavailable ("loses"). */
export type ClockCompensation = "kept" | "loses";
export const CLOCK_COMPENSATED = 1;

export const SPEEDUPS_OFF_REASON =
  'the annotation twinrun.dev/speedups or the variable TWINRUN_SPEEDUPS is neither "on" nor "all": remove it and restart the VM';

export const MODES = ["open", "held", "closed", "leased"] as const;
export type GateMode = (typeof MODES)[number];
/** A lease under which packets also wait for the write ring. */
export const MODE_CONFIRMED = 4;

/** The engine's permission for the VM to run. Until an engine sets it, the VM may run. */
export const MAY_RUN = { unknown: 0, no: 1, yes: 2 } as const;

export const LOCK = { free: 0, qemu: 1, engine: 2 } as const;
/** The record length that means "wrap to the start of the ring". */
export const SKIP = 0xffff_ffff;
export const RECORD_HEADER_BYTES = 8;

export const RING_OFFSET = 8192;
/** The size of the output ring is a power of two in this range. */
export const RING_BYTES = { min: 4096, max: 32 * 2 ** 20 } as const;

export const MAPPINGS_MAX = 256;
export const MAPPINGS_OFFSET = 1024;
export const MAPPING_BYTES = 24;
export const MAPPING_SHARED = 1;
export const MAPPING_NEVER_HUGE = 2;
