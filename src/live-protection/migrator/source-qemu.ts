/** The source VMI's QEMU process, which a migrator freezes, kills or restores. */
import { setTimeout as sleep } from "node:timers/promises";
import { isFrozen, readProcText, readUser } from "../../platform/linux/linux-process.ts";
import { SHARED_DIRECTORY_IN_POD } from "../../api/vmi-contract.ts";
import type { GuestProcess } from "../../platform/memory/guest-process.ts";
import { usesKvm } from "../../platform/memory/shim.ts";
import { ensureOwnedDirectory, statPinned } from "../../platform/linux/pinned-files.ts";
import type { MigrationSpec } from "../../replication/core/migration-spec.ts";
import { listBlockers, type QemuVersion, supportsSwitchoverAck } from "../core/switch/qemu-releases.ts";
import { LibvirtMonitor, type LibvirtTarget } from "../../platform/qemu/libvirt-monitor.ts";
import type { MigrationInfo } from "../../platform/qemu/qmp-commands.ts";
import { announceGuest } from "../../platform/qemu/standby.ts";
import { monotonicMs } from "../../platform/telemetry/clock.ts";

/** Name prefix of the jobs and block nodes that a migrator adds to QEMU. */
export const MIRROR_PREFIX = "tw-";

/** KubeVirt's launcher has a daemon for QEMU alone; earlier ones have one for all drivers. */
const LIBVIRT_SOCKETS = ["/var/run/libvirt/virtqemud-sock", "/var/run/libvirt/libvirt-sock"];
const QEMU_DEFAULTS = { "downtime-limit": 300, "max-bandwidth": 128 * 2 ** 20 };
const FREEZE_MS_MAX = 2_000;
const RESTORE_MS_MAX = 30_000;
const POLL_INTERVAL_MS = 20;

export const isMigrating = ({ status = "none" }: MigrationInfo): boolean =>
  !["none", "completed", "failed", "cancelled"].includes(status);

/** The capabilities that a migrator switches on in this QEMU. */
export async function listSwitchCapabilities(monitor: LibvirtMonitor): Promise<readonly string[]> {
  const { qemu } = await monitor.execute("query-version", {});
  return ["pause-before-switchover", "return-path", ...(supportsSwitchoverAck(qemu) ? ["switchover-ack"] : [])];
}

export class SourceQemu {
  readonly process: GuestProcess;
  readonly #root: string;
  readonly #domain: string;

  constructor(process: GuestProcess, { namespace, name }: MigrationSpec["instance"]) {
    this.process = process;
    this.#root = `/proc/${process.pid}/root`;
    this.#domain = `${namespace}_${name}`;
  }

  get libvirt(): LibvirtTarget {
    const paths = LIBVIRT_SOCKETS.map((path) => this.#root + path);
    const socketPath = paths.find((path) => statPinned(path)?.isSocket() === true) ?? paths[0] ?? "";
    return { socketPath, isSystem: readUser(this.process.pid)?.uid === 0, domain: this.#domain };
  }

  /** Whether no thread of QEMU runs, because of a signal. */
  get isFrozen(): boolean {
    return isFrozen(this.process.pid);
  }

  /** Lists reasons why a migration is unsafe although QEMU would start it. */
  findBlockers(version: QemuVersion): readonly string[] {
    const { pid } = this.process;
    return listBlockers({
      version,
      commandLine: readProcText(`/proc/${pid}/cmdline`) ?? "",
      isEmulated: !usesKvm(pid),
    });
  }

  /** The names of a socket in the pod, for this process and for QEMU. */
  prepareSocketPath(name: string): { readonly own: string; readonly inQemu: string } {
    ensureOwnedDirectory(this.#root + SHARED_DIRECTORY_IN_POD, readUser(this.process.pid) ?? { uid: 0, gid: 0 });
    const inQemu = `${SHARED_DIRECTORY_IN_POD}/${name}`;
    return { own: this.#root + inQemu, inQemu };
  }

  /** Resolves when every thread has stopped; rejects if one does not in time. */
  async freeze(): Promise<void> {
    this.process.sendSignal("SIGSTOP");
    for (const deadlineMs = monotonicMs() + FREEZE_MS_MAX; !this.isFrozen;) {
      if (monotonicMs() > deadlineMs || this.process.dead) {
        throw new Error("the VM's QEMU did not stop for the switch");
      }
      await sleep(1);
    }
  }

  /** Rolls back the migration in QEMU. Without `hasMigrated`, an active migration is not Twinrun's and is left alone. */
  async restore(hasMigrated: boolean): Promise<void> {
    const monitor = await LibvirtMonitor.open(this.libvirt);
    try {
      if (hasMigrated) {
        await cancelMigration(monitor);
      }
      await removeMirrors(monitor);
    } finally {
      monitor.close();
    }
  }
}

async function waitUntil(what: string, isDone: () => Promise<boolean>): Promise<void> {
  for (const deadlineMs = monotonicMs() + RESTORE_MS_MAX; !(await isDone());) {
    if (monotonicMs() > deadlineMs) {
      throw new Error(`QEMU has not ended ${what} within ${RESTORE_MS_MAX / 1_000} s`);
    }
    await sleep(POLL_INTERVAL_MS);
  }
}

async function cancelMigration(monitor: LibvirtMonitor): Promise<void> {
  await monitor.execute("migrate_cancel", {});
  await waitUntil("its migration", async () => !isMigrating(await monitor.execute("query-migrate", {})));
  await announceGuest(monitor); // The target may have announced the guest's MAC addresses.
  const capabilities = (await listSwitchCapabilities(monitor)).map((capability) => ({ capability, state: false }));
  await monitor.execute("migrate-set-capabilities", { capabilities });
  await monitor.execute("migrate-set-parameters", QEMU_DEFAULTS);
}

async function removeMirrors(monitor: LibvirtMonitor): Promise<void> {
  const isOurs = (name = ""): boolean => name.startsWith(MIRROR_PREFIX);
  await waitUntil("its mirrors", async () => {
    const jobs = (await monitor.execute("query-block-jobs", {})).filter(({ device }) => isOurs(device));
    for (const { device } of jobs) {
      // A job whose connection is cut may end by itself at this moment.
      await monitor.execute("block-job-cancel", { device, force: true }).catch(() => undefined);
    }
    return jobs.length === 0;
  });
  for (const { "node-name": node = "" } of await monitor.execute("query-named-block-nodes", { flat: true })) {
    if (isOurs(node)) {
      await monitor.execute("blockdev-del", { "node-name": node });
    }
  }
}
