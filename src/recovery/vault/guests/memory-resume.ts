/** Resumes a guest from the saved memory of a point if this host can; otherwise returns the reason why it has to boot. */
import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { present } from "../../../lib/assert.ts";
import { MessageFailure } from "../../../lib/message-parsers.ts";
import {
  decodeDevices,
  describeHostCpu,
  DEVICES_DISK_INDEX,
  MEMORY_DISK_INDEX,
  readDevicesBytes,
} from "../../core/wire/saved-memory.ts";
import type { MachineNetwork } from "../machine/machine-arguments.ts";
import { loadMemory, type LoadedGuest } from "../machine/memory-load.ts";
import type { QemuLaunch } from "../machine/qemu-process.ts";
import { listSavedArguments, IncompatibleMemoryFailure } from "../machine/saved-arguments.ts";
import type { PlannedMachine } from "./machine-plan.ts";
import type { GuestStore } from "../store/guest-store.ts";
import type { StoredPoint } from "../store/stored-point.ts";
import { VaultStoreFailure } from "../store/vault-store-failure.ts";
import type { VaultGuest } from "./vault-guest.ts";
import type { PointReader } from "../store/point-reader.ts";

export type ResumeOptions = {
  readonly guest: VaultGuest;
  /** The point of the disks that the memory belongs to. */
  readonly point: StoredPoint;
  readonly plan: PlannedMachine;
  readonly consoleLog: string;
  /** One network for each NIC; with null the NICs are not connected. */
  readonly networks: readonly MachineNetwork[] | null;
  readonly launch: Omit<QemuLaunch, "args" | "directory">;
};

/** Either a paused guest with its memory loaded, or the reason why it has to boot. */
export type ResumeResult =
  | { readonly loaded: LoadedGuest; readonly bootReason: null }
  | { readonly loaded?: undefined; readonly bootReason: string };

const HEADER_BYTES = 512;
/** The shim's path in a checkout and in the npm package. */
const SHIM_PATHS = ["../../../../build/twinrun-shim.so", "../../../build/twinrun-shim.so"].map((path) =>
  join(import.meta.dirname, path),
);

export async function resumeFromMemory(options: ResumeOptions): Promise<ResumeResult> {
  const { guest, point } = options;
  const stored = guest.memory.find(point.id);
  if (stored === undefined) {
    return { bootReason: "the point has no memory" };
  }
  if (options.plan.tpm !== undefined) {
    return { bootReason: "a VM with a TPM does not resume from saved memory" };
  }
  try {
    const loaded = await guest.memory.store.use((store) => load(options, store, stored.number));
    return { loaded, bootReason: null };
  } catch (error) {
    const isIncompatible =
      error instanceof IncompatibleMemoryFailure ||
      error instanceof VaultStoreFailure ||
      error instanceof MessageFailure;
    if (!isIncompatible) {
      throw error;
    }
    guest.log.warn({ error, point: point.number }, "the VM cannot resume from saved memory");
    return { bootReason: error.message };
  }
}

async function load(options: ResumeOptions, store: GuestStore, number: number): Promise<LoadedGuest> {
  const { guest, plan, consoleLog, networks, launch } = options;
  const shimPath = SHIM_PATHS.find((path) => existsSync(path));
  if (shimPath === undefined) {
    throw new IncompatibleMemoryFailure(
      `${present(SHIM_PATHS[0], "a path")} is missing: install Twinrun as a package, or run make`,
    );
  }
  const reader = await store.openPoint(number);
  try {
    const { memory, state } = await readDevices(reader);
    const cpu = describeHostCpu(readFileSync("/proc/cpuinfo", "utf8"));
    const args = listSavedArguments(memory.machine, { ...plan, consoleLog, networks, cpu });
    return await loadMemory({
      launch: { ...launch, args, directory: plan.directory },
      sandbox: plan.sandbox,
      machine: memory.machine,
      deviceState: state,
      readPages: (offset, bytes) => reader.read(MEMORY_DISK_INDEX, offset, bytes),
      ageMs: () => Math.max(0, Date.now() + guest.record.sourceAheadMs - memory.takenAtMs),
      shimPath,
      log: guest.log,
    });
  } finally {
    await reader.close();
  }
}

async function readDevices(
  reader: PointReader,
): Promise<{ readonly memory: NonNullable<ReturnType<typeof decodeDevices>>["memory"]; readonly state: Buffer }> {
  const read = async (bytes: number): Promise<Buffer | undefined> => {
    const data = await reader.read(DEVICES_DISK_INDEX, 0, Math.ceil(bytes / HEADER_BYTES) * HEADER_BYTES);
    return data === "zeros" ? undefined : data;
  };
  const header = await read(HEADER_BYTES);
  const bytes = header === undefined ? undefined : readDevicesBytes(header);
  const all = bytes === undefined ? undefined : await read(bytes);
  const decoded = all === undefined ? undefined : decodeDevices(all);
  if (decoded === undefined) {
    throw new IncompatibleMemoryFailure(
      "its memory was sent by another version of Twinrun: run that version here, or a newer one",
    );
  }
  const { memory, state } = decoded;
  return { memory, state: Buffer.from(state.buffer, state.byteOffset, state.byteLength) };
}
