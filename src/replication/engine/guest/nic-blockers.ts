/** Finds the NICs of a running QEMU whose output the shim cannot buffer. */
import { hasMacvtap } from "../../../platform/memory/shim.ts";
import { isOtherThanTap } from "../../../platform/memory/standby-taps.ts";
import { listUnbufferedBackends, type TapInspector } from "../../../platform/qemu/net-backends.ts";
import type { QmpCommander } from "../../../platform/qemu/qmp-commands.ts";

export async function readNicBlockers(
  qmp: QmpCommander,
  pid: number,
  allowsUserNetworking = false,
): Promise<readonly string[]> {
  const infoNetwork = await qmp.execute("human-monitor-command", { "command-line": "info network" });
  const taps: TapInspector = { bypassesGate: (fd) => isOtherThanTap(pid, fd), hasMacvtap: () => hasMacvtap(pid) };
  return listUnbufferedBackends(infoNetwork, taps, allowsUserNetworking);
}
