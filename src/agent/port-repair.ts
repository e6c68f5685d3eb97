/** Repair of a guest's lost ports. Only a standalone host replaces a QEMU for that: in a cluster, the operator replaces the pod. */
import { isTrue } from "../api/conditions.ts";
import { attachToBridge } from "../platform/linux/bridge-port.ts";
import type { Log } from "../platform/telemetry/log.ts";
import type { LostPort } from "./core/port-watch.ts";
import { isIdleStandby } from "./core/side-status-writes.ts";
import type { GuestRunner } from "./guest-runner.ts";

export function repairPort(
  runner: GuestRunner,
  { name, repair }: LostPort,
  { isPeerReachable, log }: { readonly isPeerReachable: boolean; readonly log: Log },
): void {
  const { guest, report } = runner.readStatus();
  if (repair?.tag === "attach") {
    log.warn({ guest }, `adding ${name} to ${repair.bridge} again, because that bridge was recreated without it`);
    attachToBridge(name, repair.bridge).catch((error: unknown) => {
      log.error({ guest, error }, `cannot add the port: run ip link set ${name} master ${repair.bridge} up`);
    });
    return;
  }
  // Without its primary this may be the only copy of the VM's memory. Without the quorum, the VM would pause.
  const isDispensable =
    report !== null && isIdleStandby(report) && isPeerReachable && isTrue(report.conditions, "QuorumReachable");
  if (repair?.tag === "replaceQemu" && isDispensable) {
    log.warn({ guest }, "replacing the standby's QEMU, because its tap was deleted");
    runner.failGuest();
  }
}
