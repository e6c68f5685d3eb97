import { describe, expect, test } from "@jest/globals";
import { readFileSync } from "node:fs";
import { failureWith } from "../../test/fixtures/messages.ts";
import { describeRunningMachine, parseRunningMachine } from "./running-machine.ts";

const running = readFileSync(new URL("../../test/golden/hook/running.xml", import.meta.url), "utf8");
const text = describeRunningMachine(running);
const withDevices = (devices: string): string => running.replace("</devices>", `${devices}</devices>`);
const withCpu = (cpu: string): string => running.replace(/<cpu [^]*<[/]cpu>/, cpu);

describe("the description", () => {
  test("names the machine type and the CPU", () => {
    const machine = parseRunningMachine(text);
    expect(machine).toMatchObject({ type: "pc-q35-9.2", cpuModel: "EPYC" });
    expect(machine.cpuFeatures).toContain("x2apic");
    expect(machine.cpuFeatures).not.toContain("vme");
  });

  test("has nothing of the pod, and no text of the guest's owner", () => {
    expect(text).not.toMatch(/[/]|shop|tap0|console=|8c1ad4a4/);
  });

  test("of an emulated guest with all features has no model", () => {
    expect(parseRunningMachine(describeRunningMachine(withCpu("<cpu mode='maximum'/>"))).cpuModel).toBeUndefined();
  });

  test.each([
    ["no domain", "<network/>", "<network>"],
    ["memory that was plugged in", withDevices("<memory model='virtio-mem'/>"), "memory"],
    ["the node's own processor", withCpu("<cpu mode='host-passthrough'/>"), "host-passthrough"],
    ["all features of KVM", withCpu("<cpu mode='maximum'/>").replace("'qemu'", "'kvm'"), "maximum"],
    ["no machine type", running.replace(" machine='pc-q35-9.2'", ""), "os/type/@machine"],
    ["a value with an option", running.replace("EPYC", "EPYC,pmu=on"), "cpu/model/#text"],
    ["too many devices", withDevices("<hub type='usb'/>".repeat(3_000)), "32768"],
  ])("of %s is refused", (_, xml, message) => {
    expect(() => describeRunningMachine(xml)).toThrow(failureWith("MachineNotDescribable", message));
  });
});

test.each([
  ["no JSON", "<domain/>", "domain"],
  ["a list", "[]", "domain"],
  ["nothing", "{}", []],
  ["too much", text + " ".repeat(32_768), "32768"],
  ["a disk's file", text.replace('"disk":[{', '$&"source":[{"@file":"a"}],'), "disk/source"],
  ["a device of the host", text.replace('"devices":[{', '$&"hostdev":[{}],'), "devices/hostdev"],
  ["a name that every object has", text.replace("{", '{"__proto__":[{}],'), "__proto__"],
  ["markup", text.replace("EPYC", "a'/><b"), []],
  ["a path", text.replace("EPYC", "/etc/a"), []],
  ["a number", text.replace('"EPYC"', "1"), []],
  ["a child that is no list", text.replace('"acpi":[{}]', '"acpi":{}'), "features/acpi"],
  ["a child that is null", text.replace('"acpi":[{}]', '"acpi":[null]'), ["features/acpi", "JSON"]],
])("a text with %s is refused", (_, given, message) => {
  expect(() => parseRunningMachine(given)).toThrow(failureWith("DescriptionInvalid", message));
});
