/**
 * Restores the write cache setting of each disk in a QEMU that has loaded a VM's state.
 *
 * A guest OS that has turned a disk's cache off sends no flushes. QEMU holds that setting in the disk's backend, and a load loses
 * it: virtio-blk and SCSI start with the cache on, and SATA reads it from the wrong byte. Nothing would be durable from then on.
 *
 * There are two kinds of evidence. The source reports the setting of its backends (cache-record.ts), though a stored state may
 * lack that. And the state of virtio-blk and SATA has what the disk last told the guest OS. The cache is on only if one of them says
 * so and neither says off, because a cache that is off loses nothing. This also repairs a VM that lost the setting in an
 * earlier move.
 */
import { Failure } from "../../lib/failure.ts";
import type { Log } from "../telemetry/log.ts";
import { encodeCacheRecord, findCacheRecordSpace, hashDeviceName } from "./cache-record.ts";
import { parseDisks } from "./machine.ts";
import type { BlockDevice, QmpCommander } from "./qmp-commands.ts";
import { ignoreRejection } from "./qmp-failure.ts";

/** This QEMU cannot turn off the cache of disks that are known to need it. */
export class WriteCacheFailure extends Failure<{
  readonly code: "WriteCacheOn";
  readonly devices: readonly string[];
}> {}

export type CacheEvidence = {
  /** The hashes of the source's write-through disks, if it has reported them. */
  readonly writeThrough: readonly number[] | undefined;
  /** The device state that was loaded, if it has passed through this process. */
  readonly state?: Buffer;
};

/** With `virtio`, the shim applies the disk's loaded configuration. `unknown` is applied as `off`. */
type CacheSetting = "on" | "off" | "virtio" | "unknown";
type DiskResult = {
  readonly qdev: string;
  readonly setting: CacheSetting;
  readonly outcome: "unchanged" | "set" | "leftOn";
};

/** The state of a SATA disk has a u32 that is 1, and then the 512 bytes of its response to IDENTIFY DEVICE. */
const IDENTIFY = { start: Buffer.from([0, 0, 0, 1, 0x40, 0]), serialAt: 24, cacheAt: 4 + 2 * 85, cacheBit: 0x20 };
const SERIAL_BYTES = 20;

const ASSUMED_OFF =
  "the disk's write cache is now off, because the VM's state does not record it: if writes are slow, turn it on in the guest OS";
const UNVERIFIED =
  "this QEMU cannot restore the disk's write cache setting: if the guest OS had turned the cache off, turn it on and off again there";

const listWriteThrough = (devices: readonly BlockDevice[]): readonly string[] =>
  devices.flatMap(({ qdev, inserted }) => (qdev !== undefined && inserted?.cache?.writeback === false ? qdev : []));

/** Names the disks whose cache is off. Call it while the VM is paused. */
export async function readWriteThroughDisks(qmp: QmpCommander): Promise<readonly string[]> {
  return listWriteThrough(await qmp.execute("query-block", {}));
}

/**
 * Adds the record to a state that has none, because this QEMU does not export the settings to the shim.
 * The VM must have been paused since the save.
 */
export async function completeCacheRecord(qmp: QmpCommander, state: Buffer): Promise<void> {
  const space = findCacheRecordSpace(state);
  space?.set(encodeCacheRecord(await readWriteThroughDisks(qmp)));
}

/** Call it after the load, and before the VM runs. The caller decides whether the VM may run after a failure. */
export async function restoreWriteCaches(
  qmp: QmpCommander,
  { writeThrough, state }: CacheEvidence,
  log?: Log,
): Promise<WriteCacheFailure | undefined> {
  const devices = await qmp.execute("query-block", {});
  const alreadyOff = listWriteThrough(devices);
  // A list with a disk that is not found here may use other names for all of them.
  const hashes = devices.map(({ qdev = "" }) => hashDeviceName(qdev));
  const listed = writeThrough?.every((hash) => hashes.includes(hash)) === true ? writeThrough : undefined;
  const disks = parseDisks(devices).filter(
    ({ qdev, isReadOnly, isFirmware }) => qdev !== "" && !isReadOnly && !isFirmware,
  );
  const results = await Promise.all(
    disks.map(async ({ qdev }) => {
      const setting = await chooseSetting(qmp, qdev, listed?.includes(hashDeviceName(qdev)), state);
      const outcome = await applySetting(qmp, qdev, setting, alreadyOff.includes(qdev));
      const isLeftToQemu = setting === "off" && outcome === "leftOn" && (await hasDriverWithoutFlush(qmp, qdev));
      return { qdev, setting, outcome: isLeftToQemu ? "unchanged" : outcome } as const;
    }),
  );
  results.forEach((result) => warnOfMissingEvidence(result, listed !== undefined, log));
  const lost = results.filter(({ setting, outcome }) => setting === "off" && outcome === "leftOn");
  return lost.length === 0 ? undefined : writeCacheOn(lost.map(({ qdev }) => qdev));
}

function warnOfMissingEvidence({ qdev, setting, outcome }: DiskResult, hasList: boolean, log: Log | undefined): void {
  if (outcome === "set" && setting === "unknown") {
    log?.warn({ disk: qdev }, ASSUMED_OFF);
  } else if (outcome === "leftOn" && setting !== "off" && !hasList) {
    log?.warn({ disk: qdev }, UNVERIFIED);
  }
}

async function chooseSetting(
  qmp: QmpCommander,
  qdev: string,
  wasOffInSource: boolean | undefined,
  state: Buffer | undefined,
): Promise<CacheSetting> {
  if (wasOffInSource === true) {
    return "off";
  }
  if (qdev.endsWith("/virtio-backend")) {
    return "virtio";
  }
  const identified = state && (await readSataSetting(qmp, qdev, state));
  return identified ?? (wasOffInSource === false ? "on" : "unknown");
}

/** Undefined for another kind of disk, or one that the guest has not identified yet. */
async function readSataSetting(qmp: QmpCommander, qdev: string, state: Buffer): Promise<"on" | "off" | undefined> {
  const path = qdev.startsWith("/") ? qdev : `/machine/peripheral/${qdev}`;
  if ((await qmp.execute("qom-get", { path, property: "type" })) !== "ide-hd") {
    return undefined;
  }
  const serial = Buffer.alloc(SERIAL_BYTES, " ");
  serial.write(String(await qmp.execute("qom-get", { path, property: "serial" })));
  serial.swap16();
  // Disks may share a serial number.
  const flags: boolean[] = [];
  for (let at = state.indexOf(serial, IDENTIFY.serialAt); at >= 0; at = state.indexOf(serial, at + 1)) {
    const data = state.subarray(at - IDENTIFY.serialAt);
    if (data.subarray(0, IDENTIFY.start.length).equals(IDENTIFY.start)) {
      flags.push(((data[IDENTIFY.cacheAt] ?? 0) & IDENTIFY.cacheBit) !== 0);
    }
  }
  return flags.length === 0 ? undefined : flags.includes(false) ? "off" : "on";
}

/** QEMU rejects the command if it lacks the properties of ../memory/shim/write-cache.c. A cache that then stays off is safe. */
async function applySetting(
  qmp: QmpCommander,
  qdev: string,
  setting: CacheSetting,
  isOff: boolean,
): Promise<DiskResult["outcome"]> {
  const wanted = setting === "unknown" ? "off" : setting;
  if (wanted === (isOff ? "off" : "on")) {
    return "unchanged";
  }
  try {
    await qmp.execute("qom-set", { path: "/", property: `twinrun-write-cache-${wanted}`, value: qdev });
    return "set";
  } catch (error) {
    ignoreRejection(error);
    return isOff ? "unchanged" : "leftOn";
  }
}

/** For a virtio driver that cannot flush, such as that of the BIOS, QEMU itself turns the cache off when the VM resumes. */
async function hasDriverWithoutFlush(qmp: QmpCommander, qdev: string): Promise<boolean> {
  const device = await qmp.execute("x-query-virtio-status", { path: qdev }).catch(ignoreRejection);
  const features = device?.["guest-features"]?.["dev-features"];
  const isReady = device?.status?.statuses.some((flag) => flag.startsWith("VIRTIO_CONFIG_S_DRIVER_OK")) === true;
  return isReady && features?.every((flag) => !/^VIRTIO_BLK_F_(FLUSH|CONFIG_WCE)/.test(flag)) === true;
}

const writeCacheOn = (devices: readonly string[]): WriteCacheFailure =>
  new WriteCacheFailure(
    { code: "WriteCacheOn", devices },
    `this QEMU cannot turn off the write cache of ${devices.join(", ")}: it needs the current shim and a build with modules`,
  );
