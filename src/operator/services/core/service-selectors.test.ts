import { expect, test } from "@jest/globals";
import {
  type ExposedVm,
  type LabelSet,
  planServiceOwners,
  planServiceSelector,
  sharedLabelOf,
} from "./service-selectors.ts";

const owner = { apiVersion: "kubevirt.io/v1", kind: "VirtualMachine", name: "web", uid: "1" };
const adopted: ExposedVm = {
  guest: "web-0a1b2c3d",
  machine: "web",
  replicas: ["web", "web-bbbbbb"],
  hostnames: ["web", "web"],
  owner,
};
const onOvn: ExposedVm = { ...adopted, hostnames: ["www", "www-bbbbbb"] };
const templated: ExposedVm = { ...adopted, machine: undefined, replicas: ["web-aaaaaa", "web-bbbbbb"] };
const id = (name: string): LabelSet => ({ "vmi.kubevirt.io/id": name });
const guest = { "twinrun.dev/guest": "web-0a1b2c3d" };
const endpoint = { "twinrun.dev/endpoint": "web-0a1b2c3d" };

test.each<[string, ExposedVm, LabelSet, LabelSet]>([
  ["expose vm", adopted, id("web"), id("web")],
  ["expose vm of 1.6", adopted, { "vm.kubevirt.io/name": "web" }, { "vm.kubevirt.io/name": "web" }],
  ["expose vmi of the second replica", adopted, id("web-bbbbbb"), id("web")],
  ["expose vmi of a template", templated, { ...id("web-aaaaaa"), app: "a" }, { ...endpoint, app: "a" }],
  ["expose vmi of 1.6", templated, { "vm.kubevirt.io/name": "web-aaaaaa" }, endpoint],
  ["expose vmi of 1.4 without labels", templated, guest, { ...guest, ...endpoint }],
  ["an unrelated VM with the template's name", templated, id("web"), id("web")],
  ["a hostname that one replica lacks", onOvn, { "vm.kubevirt.io/name": "www" }, id("web")],
  ["another VM's hostname", onOvn, { "vm.kubevirt.io/name": "db" }, { "vm.kubevirt.io/name": "db" }],
  ["a Service without one", adopted, {}, {}],
])("the selector of %s", (_what, vm, selector, wanted) => {
  const metadata = { name: "http" };
  expect(planServiceSelector(vm, { metadata, selector })).toEqual(wanted);
  expect(planServiceSelector(vm, { metadata, selector: wanted })).toEqual(wanted);
});

test("a long name is shortened as KubeVirt does it", () => {
  expect(sharedLabelOf({ ...adopted, machine: "a".repeat(64) })).toEqual(id(`${"a".repeat(54)}-0098ba82`));
});

test("[service-owner] the VM replaces its replica as a Service's owner", () => {
  const vmi = { ...owner, kind: "VirtualMachineInstance", uid: "2" };
  const other = { ...vmi, name: "db", uid: "3" };
  const service = { metadata: { name: "http", ownerReferences: [vmi, other] }, selector: {} };
  expect(planServiceOwners(adopted, service)).toEqual([other, owner]);
  expect(planServiceOwners(templated, service)).toBe(service.metadata.ownerReferences);
});
