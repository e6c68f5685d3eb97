import { expect, test } from "@jest/globals";
import { type Names, textWith } from "../../../test/fixtures/messages.ts";
import { compareLayouts } from "./machine-layout.ts";
import type { CpuLayout, MachineLayout } from "./messages.ts";

const bare: MachineLayout = { qemuVersion: "10.0.0", machine: "pc-q35-10.0", ramBlocks: [], disks: [], devices: [] };
const word = (bits: number): Pick<CpuLayout, "features"> => ({ features: [{ name: "CPUID.1.ECX", bits }] });
const usual = { count: 2, model: "EPYC", tscKhz: 2_000_000, isTscConfigured: false, hasTscScaling: false, ...word(1) };
const layout = (cpu: Partial<CpuLayout>): MachineLayout => ({ ...bare, cpu: { ...usual, ...cpu } });
const configured = { isTscConfigured: true, hasTscScaling: true };
const hyperv = { features: [...usual.features, { name: "hv-reenlightenment", bits: 1 }] };

test.each<[string, Partial<CpuLayout>, Partial<CpuLayout>]>([
  ["equal configured frequencies", { ...configured, ...hyperv }, { ...configured, ...hyperv }],
  ["hosts whose frequencies differ by calibration", {}, { tscKhz: 2_000_400 }],
  ["a host that scales its TSC", {}, { tscKhz: 3_000_000, hasTscScaling: true }],
  ["emulated CPUs", { tscKhz: 0 }, { tscKhz: 0 }],
])("accepted: %s", (_, primary, standby) => {
  expect(compareLayouts(layout(primary), layout(standby))).toBeUndefined();
});

test.each<[Names, Partial<CpuLayout>, Partial<CpuLayout>]>([
  [["2000000 kHz", "2000001 kHz"], configured, { ...configured, tscKhz: 2_000_001 }],
  [["2000000 kHz", "2000600 kHz"], {}, { tscKhz: 2_000_600 }],
  [["2000000 kHz", "0 kHz"], {}, { tscKhz: 0, hasTscScaling: true }],
  ["TSC", hyperv, hyperv],
  [["EPYC", "EPYC-Rome"], {}, { model: "EPYC-Rome" }],
  [["2", "4"], {}, { count: 4 }],
  [["CPUID.1.ECX", "31"], word(2 ** 31 + 1), {}],
  [["hv-reenlightenment"], {}, hyperv],
])("refused: %j", (message, primary, standby) => {
  expect(compareLayouts(layout(primary), layout(standby))?.message).toEqual(textWith(message));
});

test("a QEMU that does not describe its CPUs is accepted", () => {
  expect(compareLayouts(bare, layout({}))).toBeUndefined();
});
