/** Doctor's checks of the node probe's results (api/node-report.ts). */
import type { NodeReport } from "../../../api/node-report.ts";
import { formatSize } from "../../../lib/size.ts";
import { failure, type Finding, note, ok, warning } from "./findings.ts";

export const ATTACH_REMEDY =
  "give the node a kernel with pidfd_getfd and process_vm_readv, and a kernel.yama.ptrace_scope below 3; then delete its " +
  "agent's pod to repeat the probe";
const SMOKE_TEST = "test this node with: kubectl twinrun doctor --smoke-test --nodes A,B";

export function checkNodeReport(report: NodeReport | undefined): readonly Finding[] {
  if (report === undefined) {
    const message = "not probed: its agent has not started, or has an error in the log of node-probe";
    return [{ level: "unknown", check: "Kernel", message }];
  }
  const { swapBytes, hasSeccompFilter } = report;
  return [
    checkShim(report),
    checkFallbacks(report),
    swapBytes === 0 ? ok("Swap", "none") : note("Swap", `${formatSize(swapBytes)}; safe with every tracker`),
    hasSeccompFilter
      ? note("Seccomp", "containers get a seccomp filter by default, which does not affect the dirty log")
      : ok("Seccomp", "containers get no seccomp filter by default"),
  ];
}

function checkShim({ shim: { error }, hasSeccompFilter }: NodeReport): Finding {
  if (error === undefined) {
    return ok("Shim", "it loads into a test process, whose descriptors and memory are accessible");
  }
  return hasSeccompFilter
    ? warning("Shim", `the probe failed, perhaps only because of its seccomp filter: ${error}`, SMOKE_TEST)
    : failure("Shim", `engines cannot attach to QEMU: ${error}`, ATTACH_REMEDY);
}

/** The dirty log depends only on QEMU, so each engine tests it (tracking-checks.ts). */
function checkFallbacks({ userfaultfd }: NodeReport): Finding {
  const message = "QEMU's dirty log needs no kernel feature; the fallback tracker is";
  return userfaultfd.error === undefined
    ? ok("Kernel", `${message} userfaultfd`)
    : note("Kernel", `${message} comparison, for VMs up to 1 GiB (userfaultfd: ${userfaultfd.error})`);
}
