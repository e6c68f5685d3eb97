/** OVN networks while agents from before the MAC address translation still run. */
import { expect, test } from "@jest/globals";
import { VERSION_LABEL } from "../../src/cluster/core/objects/cluster-objects.ts";
import { present } from "../../src/lib/assert.ts";
import { ovnConfigs, OvnScenario, PROTECT } from "./ovn-scenario.ts";

function setAgentVersion({ cluster }: OvnScenario, node: string, version: string): void {
  const pod = cluster.listKind("Pod").find(({ metadata }) => metadata.name.startsWith(`agent-${node}`));
  const { name, namespace = "" } = present(pod, "the agent").metadata;
  cluster.patch("Pod", { name, namespace }, { metadata: { labels: { [VERSION_LABEL]: version } } });
}

test("a VM on OVN waits until both agents can translate, and one on a bridge does not", async () => {
  const [ovn, bridged] = [
    await new OvnScenario().createVm(ovnConfigs.layer2),
    await new OvnScenario().createVm({ type: "bridge" }),
  ];
  for (const scenario of [ovn, bridged]) {
    setAgentVersion(scenario, "node-b", "0.2.0");
    await scenario.play(`${PROTECT}; wait 3`);
  }
  expect([ovn, bridged].map(({ cluster }) => cluster.listPairs().length)).toEqual([0, 1]);
  expect(ovn.readCondition("Stalled")?.["message"]).toMatch(/node-b.*older release/);
  setAgentVersion(ovn, "node-b", "0.3.0");
  await ovn.play("wait 30");
  expect(ovn.readCondition("Ready")).toMatchObject({ status: "True" });
});

test("a running VM is not restarted for an interface on OVN while its agents cannot translate", async () => {
  const scenario = await new OvnScenario().createVm({ type: "bridge" });
  await scenario.play(`${PROTECT}; wait 30`);
  scenario.config = ovnConfigs.layer2;
  ["node-a", "node-b"].forEach((node) => setAgentVersion(scenario, node, "0.2.0"));
  const hardware = { interfaces: [{ name: "more", network: "more" }], restartAt: scenario.cluster.iso() };
  await scenario.play(`spec web ${JSON.stringify({ hardware })}; wait 10`);
  expect(JSON.stringify(scenario.cluster.listKind("ProtectedVM")[0]?.["status"])).toContain("older release");
  expect(scenario.readCondition("Ready")).toMatchObject({ status: "True" });
});
