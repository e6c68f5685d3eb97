/** `kubectl twinrun export` for a page, which stores the blocks and builds the file from them. */
import type { ExportRequest, ExportResult } from "../../api/transfer-protocol.ts";
import { copyDisks, ensureUnpaused, findExport } from "../../../transfer/steps/disk-reading.ts";
import { buildPauseConfirmation, describeOvaMachine } from "../../../transfer/steps/export-plan.ts";
import { readTransferImage } from "../../../transfer/steps/transfer-pod.ts";
import type { PageSession } from "./page-import.ts";
import { assertTransferPermissions } from "./transfer-permissions.ts";

/** Throws a CliFailure or the API server's error. */
export async function exportToPage(session: PageSession, request: ExportRequest): Promise<ExportResult> {
  const { page } = session;
  const found = await findExport(session, request, request.isOva);
  const { side, machine, disks } = found;
  const reportPause = (isPaused: boolean): void => page.send({ tag: "paused", isPaused });
  if (request.wasPaused) {
    await ensureUnpaused(session, side);
    reportPause(false);
  }
  for (const namespace of new Set(disks.map((disk) => disk.namespace))) {
    await assertTransferPermissions(session, "read", namespace);
  }
  if (side.isRunning) {
    await assertTransferPermissions(session, "pause", side.vmi.namespace);
  }
  const image = await readTransferImage(session, session.ownImage);
  const sizes = new Map<string, number>();
  if (request.step === "copy") {
    await copyDisks(session, {
      ...found,
      image,
      onPause: reportPause,
      sink: (disk, bytes, copy) => {
        sizes.set(disk, bytes);
        return copy(page.openDisk(disk, bytes));
      },
    });
  }
  return {
    disks: disks.map(({ disk }) => ({ disk, bytes: sizes.get(disk) ?? 0 })),
    machine: describeOvaMachine(request.name, machine, disks),
    ...(side.isRunning ? { question: buildPauseConfirmation(request.name, side) } : {}),
  };
}
