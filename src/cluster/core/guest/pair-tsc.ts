/**
 * The TSC frequency of a VM with `invtsc` or Hyper-V re-enlightenment. KubeVirt gives each instance the cluster's lowest frequency
 * at its creation, which changes when nodes fail or reboot, and QEMU rejects a state with another frequency. So the pair stores
 * the primary's, and the hook writes it into every later instance.
 */
import { vmiAnnotations } from "../../../api/vmi-contract.ts";
import { parseTscFrequency } from "../../../lib/tsc.ts";
import { isFinal, type Vmi } from "../objects/cluster-objects.ts";
import type { PairSide, PairView } from "./pair-view.ts";

/** The frequency of the VM that runs, or the stored one while no instance shows it. */
export const findPairTsc = ({ primary, notes }: PairView): number | undefined =>
  readInstanceTsc(primary?.vmi) ?? notes.machine.tscFrequency;

/** A standby can have another frequency if it was created together with the primary, or by an older release. */
export function findTscMismatch({ primary }: PairView, { vmi }: PairSide): string | undefined {
  const [expected, own] = [readInstanceTsc(primary?.vmi), readInstanceTsc(vmi)];
  return expected === undefined || own === undefined || own === expected
    ? undefined
    : `its TSC frequency is ${own} Hz, and the VM's ${expected} Hz`;
}

function readInstanceTsc(vmi: Vmi | undefined): number | undefined {
  const annotations = vmi?.metadata.annotations ?? {};
  // The description of a VM that was protected live has its own frequency, which replaces the hint.
  return vmi === undefined || isFinal(vmi) || vmiAnnotations.runningMachine in annotations
    ? undefined
    : parseTscFrequency(annotations[vmiAnnotations.tscFrequency] ?? vmi.status?.topologyHints?.tscFrequency);
}
