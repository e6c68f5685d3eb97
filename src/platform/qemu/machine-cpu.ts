/** The virtual CPU of a QEMU. QEMU does not check CPUID when it loads a state: the guest fails later, on a missing instruction. */
import { readFileSync } from "node:fs";
import type { QmpCommander } from "./qmp-commands.ts";

export type MachineCpu = {
  /** QEMU's model name, with the vendor, family and model number: `host` is another CPU on each host. */
  readonly model: string;
  /** The CPUID registers that have feature bits set, and each enabled Hyper-V feature with `bits` 1. */
  readonly features: readonly { readonly name: string; readonly bits: number }[];
  /** 0 for an emulated CPU without a configured frequency. */
  readonly tscKhz: number;
};

type FeatureWord = {
  readonly "cpuid-input-eax": number;
  readonly "cpuid-input-ecx"?: number;
  readonly "cpuid-register": string;
  readonly features: number;
};

/** QEMU clears this bit of CPUID.1.EDX while the guest has its APIC disabled. */
const APIC_BIT = 1 << 9;

/** Reads the first virtual CPU; all others are like it. */
export async function readCpu(qmp: QmpCommander): Promise<MachineCpu | undefined> {
  const path = (await qmp.execute("query-cpus-fast", {}))[0]?.["qom-path"];
  if (path === undefined) {
    return undefined;
  }
  const get = (property: string): Promise<unknown> => qmp.execute("qom-get", { path, property });
  const [type, vendor, family, model, words, tscHz] = await Promise.all(
    ["type", "vendor", "family", "model", "feature-words", "tsc-frequency"].map(get),
  );
  // Hyper-V features need KVM, which always reports a frequency.
  const hyperv = tscHz === 0 ? [] : await readHypervFeatures(qmp, path);
  return {
    model: `${String(type).replace(/-x86_64-cpu$/, "")} (${String(vendor)} ${String(family)}/${String(model)})`,
    features: [...(words as readonly FeatureWord[]).map(parseFeatureWord), ...hyperv].filter(({ bits }) => bits !== 0),
    tscKhz: Number(tscHz) / 1000,
  };
}

/** The features that the command line or its model asks for, and that QEMU has left out because the host lacks them. */
export async function readMissingCpuFeatures(qmp: QmpCommander, path: string | undefined): Promise<readonly string[]> {
  const names = path === undefined ? [] : await qmp.execute("qom-get", { path, property: "unavailable-features" });
  return (names as readonly string[]).filter((name) => name !== "");
}

function parseFeatureWord(word: FeatureWord): MachineCpu["features"][number] {
  const leaf = [word["cpuid-input-eax"], word["cpuid-input-ecx"]].flatMap((input) => input?.toString(16) ?? []);
  const name = ["CPUID", ...leaf, word["cpuid-register"]].join(".");
  return { name, bits: (name === "CPUID.1.EDX" ? word.features | APIC_BIT : word.features) >>> 0 };
}

async function readHypervFeatures(qmp: QmpCommander, path: string): Promise<MachineCpu["features"]> {
  const properties = await qmp.execute("qom-list", { path });
  const flags = properties.filter(({ name, type }) => name.startsWith("hv-") && type === "bool");
  return Promise.all(
    flags.map(async ({ name }) => ({ name, bits: Number(await qmp.execute("qom-get", { path, property: name })) })),
  );
}

/** QMP reports the same for a configured frequency and for the host's, so only the command line tells them apart. */
export const isTscConfigured = (pid: number): boolean =>
  /[,.]tsc[-_]freq(uency)?=/.test(readFileSync(`/proc/${pid}/cmdline`, "latin1"));

/** Whether this host's CPU can give a guest another TSC frequency than its own: the flags are Intel's and AMD's. */
export const hasTscScaling = (): boolean => /\b(tsc_scaling|tsc_scale)\b/.test(readFileSync("/proc/cpuinfo", "latin1"));
