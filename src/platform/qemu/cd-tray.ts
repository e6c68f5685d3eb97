/**
 * Medium changes of a CD drive. QEMU saves the tray, its lock and the pending notifications in the device state, but not the medium.
 * All of this also works in a QEMU that waits for a state.
 */
import { findDisk } from "../../lib/qemu-disks.ts";
import type { BlockDevice, QmpCommander } from "./qmp-commands.ts";

export const readDrive = async (qmp: QmpCommander, id: string): Promise<BlockDevice | undefined> =>
  findDisk(await qmp.execute("query-block", {}), id);

/** Presses the eject button. Returns false if the guest has locked the tray: it then gets a request, which it may follow later. */
export async function openTray(qmp: QmpCommander, id: string): Promise<boolean> {
  await qmp.execute("blockdev-open-tray", { id });
  return (await readDrive(qmp, id))?.tray_open === true;
}

export async function closeTray(qmp: QmpCommander, id: string): Promise<void> {
  await qmp.execute("blockdev-close-tray", { id });
}

/**
 * Inserts an image, or ejects the present one. It rejects while the tray is locked.
 *
 * The tray ends up closed, because a state with a closed tray omits it, and so would not close that of a standby.
 */
export async function changeMedium(qmp: QmpCommander, id: string, filename: string | undefined): Promise<void> {
  await (filename === undefined
    ? qmp.execute("eject", { id })
    : qmp.execute("blockdev-change-medium", { id, filename, format: "raw", "read-only-mode": "read-only" }));
  await closeTray(qmp, id);
}
