import { expect, test } from "@jest/globals";
import { buildClusterFacts, buildGuestFacts } from "../../../../test/fixtures/ui/doctor-facts.ts";
import type { Json } from "../../../lib/json-merge.ts";
import { known } from "../../../lib/known.ts";
import type { Finding } from "./findings.ts";
import { checkGuest } from "./guest-checks.ts";

function findFinding(name: string, spec: Json, type = "bridge"): Finding | undefined {
  const metadata = { name: "web", namespace: "shop" };
  const guest = buildGuestFacts({
    virtualMachine: known({
      apiVersion: "kubevirt.io/v1",
      kind: "VirtualMachine",
      metadata,
      spec: { template: { spec } },
    }),
    networks: known(new Map([["shop/lan", { spec: { config: JSON.stringify({ type, topology: "layer2" }) } }]])),
  });
  return checkGuest(buildClusterFacts(), guest).findings.find(({ check }) => check === name);
}

test("the remedy for a VirtualMachine's memory limit keeps its size, and ends the warning", () => {
  const remedy = findFinding("MemoryLimit", { domain: { resources: { limits: { memory: "64Gi" } } } })?.remedy;
  const domain: unknown = JSON.parse(/[{].*[}]/.exec(remedy ?? "")?.[0] ?? "");
  expect(domain).toMatchObject({ memory: { guest: "64Gi" }, resources: { limits: { memory: "65928Mi" } } });
  expect(findFinding("MemoryLimit", { domain })).toBeUndefined();
});

test.each([
  ["ovn-k8s-cni-overlay", "#cloud-config", "warning"],
  ["ovn-k8s-cni-overlay", "#cloud-config\nhostname: web", undefined],
  ["bridge", "#cloud-config", undefined],
])("on %s with the user data %j, the hostname's finding is %s", (type, userData, level) => {
  const spec = {
    domain: { devices: { interfaces: [{ name: "lan", bridge: {} }] } },
    networks: [{ name: "lan", multus: { networkName: "lan" } }],
    volumes: [{ name: "init", cloudInitNoCloud: { userData } }],
  };
  expect(findFinding("Hostname", spec, type)?.level).toBe(level);
});
