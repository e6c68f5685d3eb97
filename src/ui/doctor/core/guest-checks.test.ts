/** Most of doctor's checks of a guest are tested in src/ui/cli/doctor.test.ts. */
import { expect, test } from "@jest/globals";
import { textWith } from "../../../../test/fixtures/messages.ts";
import { buildClusterFacts, buildGuestFacts, buildWorkload } from "../../../../test/fixtures/ui/doctor-facts.ts";
import type { Json } from "../../../lib/json-merge.ts";
import { known } from "../../../lib/known.ts";
import { NOTES_ANNOTATION } from "../../../cluster/core/objects/guest-notes.ts";
import { checkGuest } from "./guest-checks.ts";
import { encodeSmokeTestVm } from "./smoke-test-vm.ts";
import { parseProtectedVm } from "../../../api/protected-vm.ts";

function listWarnings(check: string, guest: Json, cluster: Json = {}): readonly string[] {
  const facts = { ...buildClusterFacts(), ...cluster };
  const { findings } = checkGuest(facts, { ...buildGuestFacts(), ...guest });
  return findings.filter((found) => found.check === check && found.level === "warning").map(({ message }) => message);
}

const pairWith = (blank?: readonly string[]): Json =>
  known({ metadata: { annotations: { [NOTES_ANNOTATION]: JSON.stringify({ first: "node-a", blank }) } } });
const http = { http: { url: "https://images.example/tools.iso" } };
const summed = { http: { ...http.http, checksum: "sha256:0a1b" } };
const image = (end: string): Json => ({ registry: { url: `docker://images.example/tools${end}` } });

test.each([
  { when: "it was fetched", source: http, pair: pairWith(), message: [[]] },
  { when: "it was fetched by a tag", source: image(":1"), pair: pairWith(), message: [[]] },
  { when: "it was fetched by a digest", source: image("@sha256:0a1b"), pair: pairWith(), message: [] },
  { when: "it was fetched with a checksum", source: summed, pair: pairWith(), message: [] },
  { when: "it is yet to be fetched", source: summed, pair: { tag: "absent" }, message: [] },
  { when: "it was made empty", source: http, pair: pairWith(["iso"]), message: ["iso"] },
  { when: "nobody can tell", source: http, pair: { tag: "unknown", why: "forbidden", isDenied: true }, message: [[]] },
  { when: "it was uploaded", source: { upload: {} }, pair: pairWith(), message: [] },
  { when: "it was uploaded and attached later", source: { upload: {} }, pair: pairWith(["iso"]), message: ["iso"] },
])("a CD on a volume, when $when", ({ source, pair, message }) => {
  const instance = {
    domain: { devices: { autoattachPodInterface: false, disks: [{ name: "iso", cdrom: {} }] } },
    volumes: [{ name: "iso", dataVolume: { name: "web-iso" } }],
  };
  const dataVolumeTemplates = [{ metadata: { name: "web-iso" }, spec: { source } }];
  const virtualMachine = known({ metadata: {}, spec: { dataVolumeTemplates, template: { spec: instance } } });
  expect(listWarnings("GuestSpec", { virtualMachine, pair })).toEqual(message.map((text) => textWith(text)));
});

test.each([
  { own: "LiveMigrate", ofCluster: undefined, message: [[]] },
  { own: null, ofCluster: "LiveMigrate", message: [[]] },
  { own: "LiveMigrateIfPossible", ofCluster: "LiveMigrate", message: [] },
  { own: null, ofCluster: undefined, message: [] },
])("a later drain, with evictionStrategy $own and $ofCluster in the cluster", ({ own, ofCluster, message }) => {
  const encodeSpec = (evictionStrategy: string | null): Json => ({ template: { spec: { evictionStrategy } } });
  const annotations = { "twinrun.dev/original": JSON.stringify(encodeSpec(own)) };
  const virtualMachine = known({ metadata: { annotations }, spec: encodeSpec("External") });
  const kubevirts = known([{ metadata: {}, spec: { configuration: { evictionStrategy: ofCluster } } }]);
  expect(listWarnings("Eviction", { virtualMachine }, { kubevirts })).toEqual(message.map((text) => textWith(text)));
});

test.each([
  { useEmulation: true, cpu: { cores: 4 }, message: ["4 CPUs"] },
  { useEmulation: true, cpu: { sockets: 2, threads: 2 }, message: ["4 CPUs"] },
  { useEmulation: true, cpu: { cores: 1 }, message: [] },
  { useEmulation: undefined, cpu: { cores: 4 }, message: [] },
])(
  "[doctor-emulation-abort] QEMU's abort in a boot, with useEmulation $useEmulation and $cpu",
  ({ useEmulation, cpu, message }) => {
    const virtualMachine = known({ metadata: {}, spec: { template: { spec: { domain: { cpu } } } } });
    const kubevirts = known([{ metadata: {}, spec: { configuration: { developerConfiguration: { useEmulation } } } }]);
    expect(listWarnings("Emulation", { virtualMachine }, { kubevirts })).toEqual(
      message.map((text) => expect.stringContaining(text)),
    );
  },
);

test.each([
  { when: "a draft", status: undefined, level: "failure" },
  { when: "a refused VM", status: { guest: "web" }, level: "failure" },
  { when: "a protected VM", status: { guest: "web", term: 1 }, level: "warning" },
])("an OVN network of $when is a $level", ({ status, level }) => {
  const guest = buildGuestFacts({
    networks: known(new Map([["shop/lan", { spec: { config: '{ "type": "kube-ovn" }' } }]])),
  });
  const changed: Json = { vm: { ...guest.vm, status } };
  const { findings } = checkGuest(buildClusterFacts(), { ...guest, ...changed });
  expect(findings.filter(({ check }) => check === "Networks")).toMatchObject([
    { level, message: textWith("interfaces[0]", "kube-ovn") },
  ]);
});

const subnet = { provider: "lan.shop.ovn", cidrBlock: "10.1.0.0/24", gateway: "10.1.0.1" };

test.each([
  { spec: { ...subnet, provider: "ovn" }, level: "failure", names: "no Subnet" },
  { spec: { ...subnet, excludeIps: ["10.1.0.1"] }, level: "failure", names: "reserves no address" },
  {
    spec: { ...subnet, excludeIps: ["10.1.0.1", "10.1.0.10..10.1.0.20"] },
    level: "note",
    names: ": 10.1.0.10..10.1.0.20",
  },
])("Kube-OVN's Subnet gets a $level with '$names'", ({ spec, level, names }) => {
  const object = { apiVersion: "kubeovn.io/v1", kind: "Subnet", metadata: { name: "vms" }, spec };
  const guest = buildGuestFacts({
    networks: known(new Map([["shop/lan", { spec: { config: '{ "type": "kube-ovn" }' } }]])),
    subnets: known([object]),
  });
  expect(checkGuest(buildClusterFacts(), guest).findings.filter(({ check }) => check === "Subnets")).toMatchObject([
    { level, message: expect.stringContaining(names) },
  ]);
});

test("a new VM gets only a warning if the operator accepts network loss", () => {
  const networks = known(new Map([["shop/lan", { spec: { config: '{ "ipam": { "type": "dhcp" } }' } }]]));
  const draft = { networks, vm: { ...buildGuestFacts().vm, status: undefined } };
  const workloads = known([buildWorkload("operator", { args: ["--allow-network-loss"] })]);
  expect([listWarnings("Networks", draft).length, listWarnings("Networks", draft, { workloads }).length]).toEqual([
    0, 1,
  ]);
});

test("the smoke test's bridge on the pod network gets only a warning", () => {
  const vm = encodeSmokeTestVm({
    namespace: "shop",
    name: "smoke",
    hookImage: "hook",
    hookMode: "NetworkBinding",
    placement: undefined,
    network: undefined,
  });
  expect(listWarnings("Networks", { vm: parseProtectedVm(vm, "the smoke test") })).toEqual([textWith("interfaces[0]")]);
});
