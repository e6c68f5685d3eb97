import { expect, test } from "@jest/globals";
import { type Json, readObject } from "../../lib/json-merge.ts";
import { parseCommandLine } from "../../ui/cli/command-line.ts";
import { encodeOvf } from "../core/ovf-writer.ts";
import { parseOvf } from "../core/ovf.ts";
import { parseImportSpec, planImport } from "./import-plan.ts";

const UUID = "422c6a2a-5ea9-1083-39f3-3b140fffb444";
const SERIAL = "VMware-42 2c 6a 2a 5e a9 10 83-39 f3 3b 14 0f ff b4 44";
const INSTANCE_PATH = ["spec", "virtualMachineTemplate", "spec", "template", "spec"];

const disks = [{ file: "a.vmdk", fileBytes: 1, virtualBytes: 2 ** 30 }];
const plain = encodeOvf({ name: "web", cores: 1, memoryBytes: 2 ** 30, isEfi: false, networks: ["a", "b"], disks });
/** Only the second NIC has an address. */
const withMac = plain.replace("<rasd:Connection>b", "<rasd:Address>00:50:56:AB:CD:EF</rasd:Address>$&");
const withConfig = (config: string): string => withMac.replace("</VirtualHardwareSection>", `${config}$&`);
const vsphere = withConfig(`<vmw:Config vmw:key="uuid" vmw:value="${UUID}"/>`);

function plan(ovf: string, flags: string, instance?: Json): { domain: Json; notes: string } {
  const invocation = parseCommandLine(`import web.ova --nodes a,b ${flags}`.split(" "));
  const template =
    instance === undefined ? {} : INSTANCE_PATH.reduceRight<Json>((inner, name) => ({ [name]: inner }), instance);
  const options = parseImportSpec(invocation, { namespace: "shop", machine: parseOvf(ovf), template });
  const { vm, notes } = planImport(options, [{ virtualBytes: 2 ** 30, identity: "0a1b2c3d" }]);
  return { domain: readObject(vm, ...INSTANCE_PATH, "domain"), notes: notes.join("\n") };
}

test.each([vsphere, withConfig(`<vmw:ExtraConfig vmw:key="uuid.bios" vmw:value="${SERIAL.slice(7)}"/>`)])(
  "a VM from VMware keeps its identity (%#)",
  (ovf) => {
    const { domain, notes } = plan(ovf, "--network lan,wan --keep-identity");
    expect(domain["firmware"]).toEqual({ uuid: UUID, serial: SERIAL });
    expect(readObject(domain, "devices")["interfaces"]).toEqual([
      { name: "net1", bridge: {} },
      { name: "net2", bridge: {}, macAddress: "00:50:56:ab:cd:ef" },
    ]);
    expect(notes).toContain("NIC 1 does not keep its MAC address");
    expect(notes).not.toContain("different MAC addresses");
  },
);

test("a VM from VirtualBox keeps the addresses of its enabled adapters", () => {
  const adapters = ["true", "false", "true"].map(
    (enabled, slot) => `<Adapter enabled="${enabled}" MACAddress="080027AABB0${slot}"/>`,
  );
  const machine = `<vbox:Machine uuid="{${UUID}}"><Hardware><Network>${adapters.join("")}</Network></Hardware></vbox:Machine>`;
  expect(
    plan(plain.replace("</VirtualSystem>", `${machine}$&`), "--network lan,wan --keep-identity").domain,
  ).toMatchObject({
    firmware: { uuid: UUID },
    devices: { interfaces: [{ macAddress: "08:00:27:aa:bb:00" }, { macAddress: "08:00:27:aa:bb:02" }] },
  });
});

test("without the flag the VM gets a new identity", () => {
  const { domain, notes } = plan(vsphere, "--network lan,wan");
  expect(JSON.stringify(domain)).not.toMatch(/macAddress|uuid/);
  expect(notes).toContain("--keep-identity");
});

test("a template's own values win, and what is not kept is reported", () => {
  const { domain, notes } = plan(vsphere, "--network lan --keep-identity", { domain: { firmware: { serial: "own" } } });
  expect(domain["firmware"]).toEqual({ uuid: UUID, serial: "own" });
  expect(notes).toContain("no interface for 00:50:56:ab:cd:ef");
});

test("an OVF without an identity is refused", () => {
  expect(() => plan(plain, "--network lan --keep-identity")).toThrow("--exportFlags");
});

test("a template's requests and limits follow the size on the command line", () => {
  const domain = { cpu: { cores: 2 }, resources: { limits: { cpu: "2", memory: "1Gi" } } };
  expect(plan(plain, "--network lan --cpus 4 --memory 8GiB", { domain }).domain).toMatchObject({
    memory: { guest: "8Gi" },
    resources: { limits: { cpu: "4", memory: "8Gi" } },
  });
});
