/**
 * Format of a memory snapshot in a vault, from which a guest can resume.
 *
 * It is stored as two "disks" (vault-wire.ts): the guest's pages, all RAM blocks end to end as ram-blocks.ts numbers them, and
 * the metadata and device state, at the start of a second disk:
 *
 *   u32 bytes of the description, u32 bytes of the device state, little-endian
 *   the description: {@link SavedMemory} as JSON, UTF-8
 *   the device state, as QEMU has saved it
 *
 * QEMU loads a device state only into an identical machine, so the description has all arguments that are visible to the
 * guest. Device backends are omitted, so it contains no paths or secrets.
 */
import { assert } from "../../../lib/assert.ts";
import {
  aList,
  aName,
  anObject,
  aNumber,
  aString,
  aStringOf,
  orNull,
  type ParsedBy,
  parseJsonText,
} from "../../../lib/message-parsers.ts";

export const MEMORY_DISK = "memory";
export const DEVICES_DISK = "devices";
/** The positions of the memory and of the device state among the disks of a memory connection. */
export const MEMORY_DISK_INDEX = 0;
export const DEVICES_DISK_INDEX = 1;
/** This size is larger than any device state with its description. */
export const DEVICES_BYTES = 64 * 1024 * 1024;
const HEADER_BYTES = 8;
/** `-cpu` can name each of a host's 300 features. */
const ARGUMENT_LENGTH_MAX = 16_384;
const ARGUMENTS_MAX = 1024;
const DESCRIPTION_BYTES_MAX = 1024 * 1024;

/** An argument of QEMU without its dash; `value` is "" where it has none. */
export type SavedArgument = ParsedBy<typeof anArgument>;
const anArgument = anObject({ name: aName, value: aStringOf(ARGUMENT_LENGTH_MAX) });

const anAccelerator = (value: unknown, path: string): "kvm" | "tcg" => {
  const text = aString(value, path);
  return text === "kvm" ? "kvm" : "tcg";
};

export type SavedMachine = ParsedBy<typeof aMachine>;
const aMachine = anObject({
  qemuVersion: aName,
  /** The machine type with its version, such as pc-q35-7.2. */
  type: aName,
  accelerator: anAccelerator,
  /** The host CPU that was passed through to the guest; null for a named CPU model. */
  processor: orNull(aStringOf(ARGUMENT_LENGTH_MAX)),
  /** QEMU's arguments keep their order, which decides where devices are. */
  arguments: aList(anArgument, ARGUMENTS_MAX),
  /** Names of unrecognized arguments. */
  unknown: aList(aName, ARGUMENTS_MAX),
  /** Drives by the names that devices refer to; `disk` is null for one that is not in the points. */
  drives: aList(anObject({ name: aName, disk: orNull(aName), bytes: aNumber }), ARGUMENTS_MAX),
  ramBlocks: aList(anObject({ name: aName, bytes: aNumber }), ARGUMENTS_MAX),
});

export type SavedMemory = ParsedBy<typeof aMemory>;
const aMemory = anObject({
  version: (): 1 => 1, // The version is checked before anything else.
  /** The time of the snapshot by the source's clock, in Unix milliseconds. */
  takenAtMs: aNumber,
  machine: aMachine,
});

/** Encodes the contents of the second disk. */
export function encodeDevices(memory: SavedMemory, state: Uint8Array): Uint8Array {
  const description = new TextEncoder().encode(JSON.stringify(memory));
  const bytes = HEADER_BYTES + description.length + state.length;
  assert(description.length <= DESCRIPTION_BYTES_MAX && bytes <= DEVICES_BYTES, `${bytes} bytes of device state`);
  const all = new Uint8Array(bytes);
  const view = new DataView(all.buffer);
  view.setUint32(0, description.length, true);
  view.setUint32(4, state.length, true);
  all.set(description, HEADER_BYTES);
  all.set(state, HEADER_BYTES + description.length);
  return all;
}

/** Returns the total length according to the header; undefined if the header is invalid. */
export function readDevicesBytes(header: Uint8Array): number | undefined {
  const view = new DataView(header.buffer, header.byteOffset, header.byteLength);
  const [description, state] = [view.getUint32(0, true), view.getUint32(4, true)];
  const bytes = HEADER_BYTES + description + state;
  return description > 0 && description <= DESCRIPTION_BYTES_MAX && bytes <= DEVICES_BYTES ? bytes : undefined;
}

/** Throws a MessageFailure for an invalid description; returns undefined for a later version. */
export function decodeDevices(
  bytes: Uint8Array,
): { readonly memory: SavedMemory; readonly state: Uint8Array } | undefined {
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  const stateAt = HEADER_BYTES + view.getUint32(0, true);
  const description = parseJsonText(bytes.subarray(HEADER_BYTES, stateAt));
  const { version } = Object(description) as { readonly version?: unknown };
  return version === 1
    ? { memory: aMemory(description, "memory"), state: bytes.subarray(stateAt, stateAt + view.getUint32(4, true)) }
    : undefined;
}

/**
 * Fingerprints the first CPU in /proc/cpuinfo. A guest with CPU passthrough can move between hosts with equal fingerprints.
 */
export function describeHostCpu(cpuinfo: string): string {
  const read = (field: string): string => new RegExp(`^${field}\\s*: (.*)$`, "m").exec(cpuinfo)?.[1] ?? "";
  return ["vendor_id", "cpu family", "model", "stepping", "flags"].map(read).join("/");
}
