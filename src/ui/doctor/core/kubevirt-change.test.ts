import { expect, test } from "@jest/globals";
import { textWith } from "../../../../test/fixtures/messages.ts";
import { buildClusterFacts, healthyKubeVirt } from "../../../../test/fixtures/ui/doctor-facts.ts";
import { known } from "../../../lib/known.ts";
import type { KubeVirt } from "../../../cluster/core/objects/object-views.ts";
import { checkCluster } from "./cluster-checks.ts";
import { adviseChange, type KubeVirtChange } from "../../../cluster/core/objects/kubevirt-change.ts";

const gate: KubeVirtChange = { at: ["developerConfiguration", "featureGates"], member: "Sidecar" };
const configuration = { developerConfiguration: { featureGates: ["HotplugVolumes"] }, network: {} };

function build(metadata: Partial<KubeVirt["metadata"]>): KubeVirt {
  return { ...healthyKubeVirt, metadata: { ...healthyKubeVirt.metadata, ...metadata }, spec: { configuration } };
}

const owned = (kind: string): Partial<KubeVirt["metadata"]> => ({
  name: "kubevirt-kubevirt-hyperconverged",
  namespace: "openshift-cnv",
  ownerReferences: [
    { apiVersion: "example/v1", kind, name: "kubevirt-hyperconverged", uid: "3d1c0a52", controller: true },
  ],
});

test("a KubeVirt of one's own is patched, and keeps the gates it has", () => {
  expect(adviseChange(build({}), gate)).toBe(
    "kubectl -n kubevirt patch kubevirt kubevirt --type=merge -p " +
      `'{"spec":{"configuration":{"developerConfiguration":{"featureGates":["HotplugVolumes","Sidecar"]}}}}'`,
  );
});

test.each<[string, KubeVirtChange, string]>([
  [
    "a gate more",
    gate,
    '{"op":"add","path":"/spec/configuration/developerConfiguration/featureGates/-","value":"Sidecar"}',
  ],
  [
    "the first of a list",
    { at: ["developerConfiguration", "disabledFeatureGates"], member: "ImageVolume" },
    '{"op":"add","path":"/spec/configuration/developerConfiguration/disabledFeatureGates","value":["ImageVolume"]}',
  ],
  [
    "an object below what is not there",
    { at: ["network", "binding", "twinrun"], value: { sidecarImage: "hook" } },
    '{"op":"add","path":"/spec/configuration/network/binding","value":{"twinrun":{"sidecarImage":"hook"}}}',
  ],
])("%s is applied to the HyperConverged, whose operator reverts direct changes", (_what, change, operation) => {
  const advice = adviseChange(build(owned("HyperConverged")), change);
  const command = "kubectl annotate -n openshift-cnv hyperconverged kubevirt-hyperconverged ";
  expect(advice).toContain(`${command}'kubevirt.kubevirt.io/jsonpatch=[${operation}]'`);
  expect(advice).not.toContain("patch kubevirt");
});

test("[doctor-hyperconverged] doctor gives that advice for every change of a KubeVirt that a HyperConverged owns", () => {
  const { findings } = checkCluster(buildClusterFacts({ kubevirts: known([build(owned("HyperConverged"))]) }));
  const advised = findings.filter(({ remedy }) => remedy?.includes("kubevirt.kubevirt.io/jsonpatch") === true);
  expect(advised.map(({ check }) => check).toSorted()).toEqual(["HookAdmission", "ImageVolume"]);
  expect(JSON.stringify(findings)).not.toContain("patch kubevirt");
});

test.each([
  ["Argo CD", { annotations: { "argocd.argoproj.io/tracking-id": "x" } }],
  ["KubeVirtConfig kubevirt-hyperconverged", owned("KubeVirtConfig")],
])("a setting that %s would revert must be changed there", (owner, metadata) => {
  const advice = adviseChange(build(metadata), gate);
  expect(advice).toEqual(textWith(owner, '"Sidecar"'));
  expect(advice).not.toContain("kubectl");
});

test("of an object that is replaced nothing is left", () => {
  const seccomp = { virtualMachineInstanceProfile: { customProfile: { runtimeDefaultProfile: true } } };
  const kubevirt = { ...build({}), spec: { configuration: { seccompConfiguration: seccomp } } };
  const at = ["seccompConfiguration", "virtualMachineInstanceProfile", "customProfile"];
  expect(adviseChange(kubevirt, { at, value: { localhostProfile: "own.json" } })).toContain(
    '"customProfile":{"runtimeDefaultProfile":null,"localhostProfile":"own.json"}',
  );
});
