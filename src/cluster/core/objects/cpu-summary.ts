/** A VM's CPU and what it loses by protection, for its status and for people. */
import { type CpuStatus, LOST_CPU_FEATURES_MAX } from "../../../api/cpu-status.ts";
import { omitUndefined } from "../../../lib/omit-undefined.ts";
import type { CommonCpu } from "./common-cpu.ts";

export function summarizeCpu(cpu: CommonCpu): CpuStatus | undefined {
  const { cpuModel, hostModel, lostCpuModel, lostCpuFeatures = [] } = cpu;
  const model = hostModel ?? cpuModel;
  const lostFeatures = lostCpuFeatures.length === 0 ? undefined : lostCpuFeatures.slice(0, LOST_CPU_FEATURES_MAX);
  return model === undefined ? undefined : { model, ...omitUndefined({ lostModel: lostCpuModel, lostFeatures }) };
}

/** Such as `Cascadelake-Server in place of Icelake-Server, without gfni, vaes`. */
export function formatCpuSummary({ model, lostModel, lostFeatures }: CpuStatus): string {
  const replaced = lostModel === undefined ? "" : ` in place of ${lostModel}`;
  return `${model}${replaced}${lostFeatures === undefined ? "" : `, without ${lostFeatures.join(", ")}`}`;
}
