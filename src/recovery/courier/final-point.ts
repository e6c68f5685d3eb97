/**
 * Sends the final point that an engine saved when its VM shut down. No engine runs, and the VM's disks may be gone or
 * modified.
 */
import { existsSync } from "node:fs";
import { areUnmodified } from "../../platform/linux/file-stamp.ts";
import type { FinalPoint } from "../../replication/core/journal/source-port.ts";
import type { FromVault } from "../core/wire/vault-wire.ts";
import { CourierFailure } from "./courier-failure.ts";
import { readNow } from "./courier-status.ts";
import { DiskAddressSpace } from "./disk-space.ts";
import { shipLog } from "./log-shipping.ts";
import { shipDisks, openPointStream, type PointProducer } from "./point-producer.ts";
import { isFromFuture } from "../../lib/elapsed.ts";
import { FirmwareShipper } from "./firmware-shipping.ts";

export type FinalPointOptions = Pick<PointProducer, "vault" | "disks" | "status"> & {
  readonly point: FinalPoint;
  readonly welcome: Extract<FromVault, { readonly tag: "welcome" }>;
};

/** The standby may have dated the previous point by a clock that is ahead. */
const CLOCK_SKEW_MS = 10_000;

/** Resolves when the vault has this point or a later one. */
export async function sendFinalPoint(options: FinalPointOptions): Promise<void> {
  const { point, welcome, vault, disks, status } = options;
  const { id, atMs, log } = point;
  const isBaseKnown = point.points.some((each) => each === welcome.newestPoint);
  const dated = welcome.points.filter(({ at }) => !isFromFuture(Date.parse(at), Math.max(Date.now(), welcome.nowMs)));
  // The VM may have been started at its other side meanwhile.
  const isOutdated = !isBaseKnown && dated.some(({ at }) => Date.parse(at) > atMs + CLOCK_SKEW_MS);
  if (welcome.newestPoint === id || isOutdated) {
    return;
  }
  const stream = openPointStream(options, vault.ended);
  if (isBaseKnown && log !== null && existsSync(log.path)) {
    status.state = "copying";
    status.onCut(log.bytes, readNow());
    await shipLog({ log, space: new DiskAddressSpace(disks), stream, onDone: status.onLogProgress });
  } else {
    assertUnmodified(point);
    status.state = "comparing";
    status.onCut(0, readNow());
    await shipDisks(options, "everything", stream);
    assertUnmodified(point);
  }
  await new FirmwareShipper(vault, disks.length, point.firmware).ship(point.firmware, stream);
  const committed = await vault.commitPoint({
    tag: "pointEnd",
    id,
    atMs,
    epoch: 0,
    kind: "Crash",
    isFinal: true,
    ...stream.takeTotals(),
  });
  status.onVaultUpdate(committed, readNow());
  status.onCommitted(id, readNow());
}

function assertUnmodified({ disks, stamps }: FinalPoint): void {
  if (!areUnmodified(disks, stamps)) {
    const message =
      "the disks are unmounted, or may have been modified since the shutdown; start the VM to send its last writes";
    throw new CourierFailure({ code: "DiskReadFailed" }, message);
  }
}
