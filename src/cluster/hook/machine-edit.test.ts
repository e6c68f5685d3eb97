/**
 * running.xml is libvirt 11.3's dump of a guest with host-model, spare ports, CPU and memory hotplug capacity, free
 * page reporting and two hotplugged disks. second.xml is KubeVirt's domain for another VMI of that guest.
 */
import { expect, test } from "@jest/globals";
import { readFileSync } from "node:fs";
import { failureWith } from "../../../test/fixtures/messages.ts";
import { describeRunningMachine, parseRunningMachine } from "../../api/running-machine.ts";
import { planDomainEdit } from "./domain-edit.ts";

const golden = (name: string): string =>
  readFileSync(new URL(`../../../test/golden/hook/${name}.xml`, import.meta.url), "utf8");
const [running, second] = [golden("running"), golden("second")];
const runningMachine = parseRunningMachine(describeRunningMachine(running));
const edit = (xml: string): string =>
  planDomainEdit(xml, { guest: "web", node: "node-b", startedAs: "standby", shimPath: "/shim.so", runningMachine });
const withDevices = (devices: string, xml = second): string => xml.replace("</devices>", `${devices}</devices>`);

/** The order of devices is KubeVirt's, and does not matter. */
const sortLists = (_name: string, value: unknown): unknown =>
  Array.isArray(value) ? value.map((item) => JSON.stringify(item)).sort() : value;
const describeUnordered = (xml: string): unknown => JSON.parse(describeRunningMachine(xml), sortLists);

test("the edit reproduces the running machine and is idempotent", () => {
  const edited = edit(second);
  // Twinrun's own setting gives the network card a driver, which is not part of the description.
  expect(describeUnordered(edited)).toEqual(describeUnordered(running.replace("<mtu", "<driver/><mtu")));
  expect(edit(edited)).toBe(edited);
});

test("free page reporting stays on, and the rest of Twinrun's edit is made", () => {
  expect(edit(second)).toMatch(/freePageReporting='on'[^]*<source type='memfd'[^]*value='-incoming'/);
});

test("a disk keeps its file and its name in this pod, at the address where the guest knows it", () => {
  const disk = /<source file="[^"]*logs[/]disk[.]img">.*?<[/]disk>/.exec(edit(second))?.[0];
  expect(disk).toMatch(/dev="sdb".*<address type='drive' bus='0' controller='0' target='0' unit='5'[/]>/);
});

test("placeholders and ports that KubeVirt adds for plugging are dropped", () => {
  const placeholder = '<interface type="ethernet"><target dev="placeholder-0" managed="no"></target></interface>';
  const port = '<controller type="pci" index="30" model="pcie-root-port"></controller>';
  expect(edit(withDevices(placeholder + port))).toBe(edit(second));
});

test("ports that KubeVirt modifies are reset to the guest's", () => {
  const port = '<controller type="pci" index="1" model="pcie-root-port"><target hotplug="off"></target></controller>';
  expect(describeUnordered(edit(withDevices(port)))).toEqual(describeUnordered(edit(second)));
});

test.each([
  ["a disk less", second.replace("ua-extra", "ua-other"), "extra, disk, virtio"],
  ["a disk on another bus", second.replace('bus="scsi"', 'bus="sata"'), "logs, disk, sata"],
  ["another network card", withDevices("<interface type='ethernet'><alias name='ua-lan'/></interface>"), "lan"],
  ["less memory", second.replace("268435456", "134217728"), ["256 MiB", "128"]],
  ["fewer processors", second.replace('"1" enabled="yes"', '"1" enabled="no"'), ["2", "1"]],
])("an instance with %s is refused", (_, xml, message) => {
  expect(() => edit(xml)).toThrow(failureWith("MachineDiffers", message));
  expect(() => edit(xml)).toThrow(failureWith("MachineDiffers"));
});
