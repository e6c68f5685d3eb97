/**
 * The memory of a guest in a vault, from which the guest goes on where it was.
 *
 * It is kept as two "disks" (vault-wire.ts): the guest's pages, all RAM blocks end to end as ram-blocks.ts numbers them, and
 * what belongs to them, at the beginning of a disk of its own:
 *
 *   u32 bytes of the description, u32 bytes of the device state, little-endian
 *   the description: {@link SavedMemory} as JSON, UTF-8
 *   the device state, as QEMU has saved it
 *
 * QEMU takes a device state only in a machine that is the same to the last device, so the description has the arguments by which a
 * guest could tell one machine from another. What lies behind the devices is left out: no path and no secret is in it.
 */
import { assert } from "../../../lib/assert.ts";
import {
  aList,
  aName,
  anObject,
  aNumber,
  aText,
  aTextOf,
  orNull,
  type ParsedBy,
  parseJsonText,
} from "../../../lib/message-parsers.ts";

export const MEMORY_DISK = "memory";
export const DEVICES_DISK = "devices";
/** The positions of the memory and of the device state among the disks of a memory connection. */
export const MEMORY_PLACE = 0;
export const DEVICES_PLACE = 1;
/** This size is larger than any device state with its description. */
export const DEVICES_BYTES = 64 * 1024 * 1024;
const HEAD_BYTES = 8;
const ARGUMENT_LENGTH_MAX = 4096;
const ARGUMENTS_MAX = 1024;
const DESCRIPTION_BYTES_MAX = 1024 * 1024;

/** An argument of QEMU without its dash; `value` is "" where it has none. */
export type SavedArgument = ParsedBy<typeof anArgument>;
const anArgument = anObject({ name: aName, value: aTextOf(ARGUMENT_LENGTH_MAX) });

const anAccelerator = (value: unknown, path: string): "kvm" | "tcg" => {
  const text = aText(value, path);
  return text === "kvm" ? "kvm" : "tcg";
};

export type SavedMachine = ParsedBy<typeof aMachine>;
const aMachine = anObject({
  qemuVersion: aName,
  /** The machine type with its version, such as pc-q35-7.2. */
  type: aName,
  accelerator: anAccelerator,
  /** What the guest has seen of the host's processor; null where it was given a model that QEMU knows by name. */
  processor: orNull(aTextOf(ARGUMENT_LENGTH_MAX)),
  /** QEMU's arguments keep their order, which decides where devices are. */
  arguments: aList(anArgument, ARGUMENTS_MAX),
  /** Names of arguments of which nobody here knows what they change. */
  unknown: aList(aName, ARGUMENTS_MAX),
  /** What devices call their drives; `disk` is null for one that is not in the points. */
  drives: aList(anObject({ name: aName, disk: orNull(aName), bytes: aNumber }), ARGUMENTS_MAX),
  ramBlocks: aList(anObject({ name: aName, bytes: aNumber }), ARGUMENTS_MAX),
});

export type SavedMemory = ParsedBy<typeof aMemory>;
const aMemory = anObject({
  version: (): 1 => 1, // The version is checked before anything else.
  /** When the guest was so, by the source's clock; milliseconds since 1970. */
  takenAtMs: aNumber,
  machine: aMachine,
});

/** What the second disk begins with. */
export function encodeDevices(memory: SavedMemory, state: Uint8Array): Uint8Array {
  const description = new TextEncoder().encode(JSON.stringify(memory));
  const bytes = HEAD_BYTES + description.length + state.length;
  assert(description.length <= DESCRIPTION_BYTES_MAX && bytes <= DEVICES_BYTES, `${bytes} bytes of device state`);
  const all = new Uint8Array(bytes);
  const view = new DataView(all.buffer);
  view.setUint32(0, description.length, true);
  view.setUint32(4, state.length, true);
  all.set(description, HEAD_BYTES);
  all.set(state, HEAD_BYTES + description.length);
  return all;
}

/** How much of the disk is to be read, by its first bytes; undefined: nothing of it makes sense. */
export function readDevicesBytes(head: Uint8Array): number | undefined {
  const view = new DataView(head.buffer, head.byteOffset, head.byteLength);
  const [description, state] = [view.getUint32(0, true), view.getUint32(4, true)];
  const bytes = HEAD_BYTES + description + state;
  return description > 0 && description <= DESCRIPTION_BYTES_MAX && bytes <= DEVICES_BYTES ? bytes : undefined;
}

/** Throws a MessageFailure where the description is none; undefined for one of a later version. */
export function decodeDevices(
  bytes: Uint8Array,
): { readonly memory: SavedMemory; readonly state: Uint8Array } | undefined {
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  const stateAt = HEAD_BYTES + view.getUint32(0, true);
  const description = parseJsonText(bytes.subarray(HEAD_BYTES, stateAt));
  const { version } = Object(description) as { readonly version?: unknown };
  return version === 1
    ? { memory: aMemory(description, "memory"), state: bytes.subarray(stateAt, stateAt + view.getUint32(4, true)) }
    : undefined;
}

/** What /proc/cpuinfo says of the first processor: equal for hosts between which a guest can move that sees all of it. */
export function describeProcessor(cpuinfo: string): string {
  const read = (field: string): string => new RegExp(`^${field}\\s*: (.*)$`, "m").exec(cpuinfo)?.[1] ?? "";
  return ["vendor_id", "cpu family", "model", "stepping", "flags"].map(read).join("/");
}
