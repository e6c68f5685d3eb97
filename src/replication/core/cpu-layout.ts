/** vCPU compatibility check between primary and standby. */
import { isWithinTscTolerance } from "../../lib/tsc.ts";
import type { CpuLayout } from "./messages.ts";

const CPU_FIX = "start both with the same CPU model and features, which both hosts support";
const TSC_FIX = "start both with the same tsc-frequency, on hosts that can provide it";

/** Returns the first difference and its fix; undefined if there is none. */
export function findCpuDifference(primary: CpuLayout, standby: CpuLayout): string | undefined {
  if (primary.count !== standby.count) {
    return `the primary has ${primary.count} vCPUs and the standby ${standby.count}: start both with the same number`;
  }
  if (primary.model !== standby.model) {
    return `the CPU model is ${primary.model} on the primary and ${standby.model} on the standby: ${CPU_FIX}`;
  }
  return (
    findTscDifference(primary, standby) ??
    findExtraFeature("primary", primary, standby) ??
    findExtraFeature("standby", standby, primary)
  );
}

function findExtraFeature(role: string, layout: CpuLayout, other: CpuLayout): string | undefined {
  for (const { name, bits } of layout.features) {
    const extra = bits & ~(other.features.find((feature) => feature.name === name)?.bits ?? 0);
    if (extra !== 0) {
      const feature = name.startsWith("CPUID") ? `${name} bit ${31 - Math.clz32(extra)}` : name;
      return `only the ${role} has the CPU feature ${feature}: ${CPU_FIX}`;
    }
  }
  return undefined;
}

/**
 * A QEMU with a configured frequency rejects a state with any other. One without loads every state and takes over its frequency,
 * if the host can: otherwise it only prints a warning, and the guest's TSC changes its rate.
 */
function findTscDifference(primary: CpuLayout, standby: CpuLayout): string | undefined {
  if (!standby.isTscConfigured && primary.features.some(({ name }) => name === "hv-reenlightenment")) {
    return `QEMU loads a VM that uses hv-reenlightenment only with a configured TSC frequency: ${TSC_FIX}`;
  }
  const isKvm = primary.tscKhz > 0 && standby.tscKhz > 0;
  const canAdopt = isKvm && (standby.hasTscScaling || isWithinTscTolerance(primary.tscKhz, standby.tscKhz));
  return primary.tscKhz === standby.tscKhz || (canAdopt && !standby.isTscConfigured)
    ? undefined
    : `the TSC frequency is ${primary.tscKhz} kHz on the primary and ${standby.tscKhz} kHz on the standby: ${TSC_FIX}`;
}
