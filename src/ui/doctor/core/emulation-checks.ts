/** Emulation check: warns of a QEMU bug that aborts or hangs multi-vCPU guests during boot (docs/reference/compatibility.md). */
import { valueOr } from "../../../lib/known.ts";
import { readHardware } from "../../../cluster/core/objects/vm-hardware.ts";
import { type ClusterFacts, findGuestTemplate, type GuestFacts } from "./facts.ts";
import { type Finding, warning } from "./findings.ts";

/** With `useEmulation` KubeVirt emulates only on nodes without KVM, so the warning names that condition. */
export function checkEmulation({ kubevirts }: ClusterFacts, guest: GuestFacts): readonly Finding[] {
  const [kubevirt] = valueOr(kubevirts, []);
  const { cpus } = readHardware({ template: findGuestTemplate(guest) });
  return kubevirt?.spec?.configuration?.developerConfiguration?.useEmulation === true && cpus > 1
    ? [
        warning(
          "Emulation",
          `KubeVirt emulates on nodes without KVM, and there QEMU can abort or hang while a VM with ${cpus} CPUs boots`,
          "give the VM one CPU; ignore this if its nodes have KVM",
        ),
      ]
    : [];
}
