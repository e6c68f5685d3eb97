/** The target QEMU of a migration. It is started as a standby, and receives disks and memory by QEMU's own mechanisms. */
import { statSync, truncateSync } from "node:fs";
import type { Socket } from "node:net";
import { QMP_PATH_IN_POD, SHARED_DIRECTORY_IN_POD } from "../../api/vmi-contract.ts";
import { findSpaceShortage } from "../../platform/linux/image-space.ts";
import { findSizeLimit, resolveDisks, type ResolvedDisk } from "../../replication/engine/disks/resolved-disks.ts";
import { QemuFiles } from "../../replication/engine/disks/qemu-files.ts";
import { convertDisksToRaw } from "../../replication/engine/disks/raw-disks.ts";
import { findDisk, parseFilename } from "../../lib/qemu-disks.ts";
import { openShim, type Shim } from "../../platform/memory/shim.ts";
import { StandbyTaps } from "../../platform/memory/standby-taps.ts";
import { connectPinned, removeEntry } from "../../platform/linux/pinned-files.ts";
import { pinDisk } from "../../platform/linux/pod-descriptors.ts";
import type { OfferedDisk } from "../core/switch/link-messages.ts";
import type { MigratorConfig } from "../../replication/core/migration-spec.ts";
import { findFirmwareFiles, type FirmwareFiles, syncFirmwareFiles } from "../../platform/qemu/firmware-files.ts";
import { compareMachineInventories, listMachineInventory } from "../../platform/qemu/machine-comparison.ts";
import { type Machine, readMachine } from "../../platform/qemu/machine.ts";
import { QmpClient } from "../../platform/qemu/qmp-client.ts";
import { announceGuest, type ResizedNode, notifyResizedDisks, resetMachine } from "../../platform/qemu/standby.ts";
import { hashDeviceName } from "../../platform/qemu/cache-record.ts";
import { restoreWriteCaches } from "../../platform/qemu/write-cache.ts";
import { monotonicMs } from "../../platform/telemetry/clock.ts";
import type { Log } from "../../platform/telemetry/log.ts";

type Offer = { readonly facts: readonly string[]; readonly disks: readonly OfferedDisk[] };

const SOCKETS = { disks: "migration-disks.sock", memory: "migration-memory.sock" } as const;

export class TargetQemu {
  readonly #pid: number;
  readonly #qmp: QmpClient;
  readonly #shim: Shim;
  readonly #files: QemuFiles;
  readonly #resized: ResizedNode[] = [];
  /** Writable block nodes for disks that are read-only to the guest. */
  readonly #writers: string[] = [];
  #firmware: FirmwareFiles = {};
  #nics: Machine["nics"] = [];

  private constructor(pid: number, qmp: QmpClient, files: QemuFiles) {
    this.#pid = pid;
    this.#qmp = qmp;
    this.#files = files;
    this.#shim = openShim(pid);
  }

  static async open(pid: number): Promise<TargetQemu> {
    const files = new QemuFiles({ qemuRoot: `/proc/${pid}/root`, sharedDirectory: SHARED_DIRECTORY_IN_POD });
    const qmp = await QmpClient.connect(files.own(QMP_PATH_IN_POD), { connectTimeoutMs: 10_000 });
    return new TargetQemu(pid, qmp, files);
  }

  /** Makes QEMU listen for disks and memory. Returns why it cannot take the offered machine, if so. */
  async prepare(offer: Offer, configured: MigratorConfig["disks"]): Promise<string | undefined> {
    const [qmp, files] = [this.#qmp, this.#files];
    this.#shim.setMayRun(false);
    const difference = compareMachineInventories(offer.facts, await listMachineInventory(qmp));
    if (difference !== undefined) {
      return difference;
    }
    // An engine can make the disks of a pod raw only before their guest runs.
    const assigned = configured.map((disk) => ({ ...disk, id: disk.device }));
    const onProgress = (): void => undefined;
    const { failed } = await convertDisksToRaw(assigned, { qmp, files, machine: await readMachine(qmp), onProgress });
    const machine = await readMachine(qmp);
    const { disks, missing } = resolveDisks(assigned, machine, files);
    const blockers = [...failed, ...missing, ...machine.blockers.map(({ message }) => message)];
    const [blocker] = blockers.length > 0 ? blockers : disks.flatMap((disk) => this.#fitSize(disk, offer));
    if (blocker === undefined) {
      this.#nics = machine.nics;
      this.#firmware = findFirmwareFiles({ pid: this.#pid, qemuRoot: `/proc/${this.#pid}/root` });
      await this.#listen(disks, machine);
    }
    return blocker;
  }

  /** Resizes the image to match the source, and returns any blocker. QEMU rereads the size when it activates the disk. */
  #fitSize({ id, device, path, isResizable, isReadOnly, bytesInQemu }: ResolvedDisk, offer: Offer): readonly string[] {
    const bytes = offer.disks.find((disk) => disk.device === id)?.bytes;
    if (bytes === bytesInQemu) {
      return [];
    }
    const sizes = `disk ${id} has ${bytes ?? 0} bytes in the running machine, and its new volume has ${bytesInQemu ?? 0}`;
    if (bytes === undefined || !isResizable) {
      return [`${sizes}; block volumes must be equal: use the same storage class in spec.storage.second`];
    }
    const blocker = resizeFile(path, bytes);
    if (blocker !== undefined) {
      return [`disk ${id}: ${blocker}; enlarge the new volume, or change spec.storage.second`];
    }
    if (!isReadOnly) {
      this.#resized.push({ node: device, bytes });
    }
    return [];
  }

  async #listen(disks: readonly ResolvedDisk[], machine: Machine): Promise<void> {
    const qmp = this.#qmp;
    const [forDisks, forMemory] = [this.#files.shared(SOCKETS.disks), this.#files.shared(SOCKETS.memory)];
    [forDisks.own, forMemory.own].forEach(removeEntry);
    const addr = { type: "unix", data: { path: forDisks.inQemu } } as const;
    await qmp.execute("nbd-server-start", { addr, "max-connections": 0 });
    for (const [index, disk] of disks.entries()) {
      const id = `tw-${index}`;
      const node = disk.isReadOnly ? await this.#addWriter(id, disk, machine) : disk.device;
      await qmp.execute("block-export-add", { type: "nbd", id, "node-name": node, name: disk.id, writable: true });
    }
    // The exports have made QEMU measure its images again, but a SCSI disk adopts a larger size only in a reset.
    const hasOutgrownLimit = (disk: ResolvedDisk): boolean =>
      this.#resized.some(({ node, bytes }) => node === disk.device && bytes > findSizeLimit(machine, disk));
    if (disks.some(hasOutgrownLimit)) {
      await resetMachine(qmp);
    }
    await qmp.execute("migrate-set-capabilities", { capabilities: [{ capability: "events", state: true }] });
    await qmp.execute("migrate-incoming", { uri: `unix:${forMemory.inQemu}` });
  }

  async #addWriter(node: string, { id, isResizable }: ResolvedDisk, machine: Machine): Promise<string> {
    const filename = parseFilename(findDisk(machine.disks, id)?.path ?? "");
    const driver = isResizable ? "file" : "host_device";
    await this.#qmp.execute("blockdev-add", { "node-name": node, driver, filename, locking: "off" });
    this.#writers.push(node);
    return node;
  }

  connect(channel: keyof typeof SOCKETS): Socket {
    return connectPinned(this.#files.shared(SOCKETS[channel]).own);
  }

  /** Resolves when QEMU has loaded the guest's state. A QEMU that cannot load it ends. */
  waitUntilLoaded(): Promise<void> {
    return new Promise((resolve) => {
      this.#qmp.onEvent(({ event, data }) => {
        if (event === "MIGRATION" && data["status"] === "completed") {
          resolve();
        }
      });
    });
  }

  /**
   * Call when the disks are complete and the guest has been paused for `stoppedMs`. Network switches learn its new
   * location now, so that retransmissions queue here and are answered at once. A source that resumes after all
   * announces the guest again.
   */
  async startSwitch(stoppedMs: number): Promise<void> {
    this.#shim.setStateTakenAt(monotonicMs() - stoppedMs);
    const taps = StandbyTaps.open(this.#pid);
    try {
      taps.discard();
      taps.announce(this.#nics);
    } finally {
      taps.close();
    }
    await this.#qmp.execute("nbd-server-stop", {});
    for (const node of this.#writers) {
      await this.#qmp.execute("blockdev-del", { "node-name": node });
    }
  }

  /** Call after the load. */
  async restoreCaches(writeThrough: readonly string[], log: Log): Promise<void> {
    const failure = await restoreWriteCaches(this.#qmp, { writeThrough: writeThrough.map(hashDeviceName) }, log);
    if (failure !== undefined) {
      throw failure;
    }
  }

  /**
   * Makes the loaded UEFI variables and TPM state durable, as the mirrors have done for the disks. QEMU writes the variables to
   * their file only when the guest starts, which no client can see yet.
   */
  async storeFirmware(): Promise<void> {
    if (this.#firmware.variables !== undefined) {
      await this.start();
    }
    await syncFirmwareFiles(this.#firmware);
  }

  /** Runs the guest with its output buffered. Idempotent. */
  async start(): Promise<void> {
    this.#shim.setMayRun(true);
    await this.#qmp.execute("cont", {});
  }

  /** Releases the buffered output. From here on clients may have seen the guest. */
  async openOutput(): Promise<void> {
    this.#shim.gate.openAndRelease();
    await announceGuest(this.#qmp);
    await notifyResizedDisks(this.#qmp, this.#resized);
  }
}

/** Returns why the image cannot have this size, if so. */
function resizeFile(name: string, bytes: number): string | undefined {
  return pinDisk(name).use((path) => {
    const blocker = statSync(path).isFile() ? findSpaceShortage(path, bytes) : "its image is not a regular file";
    if (blocker === undefined) {
      truncateSync(path, bytes);
    }
    return blocker;
  });
}
