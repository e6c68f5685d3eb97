/** Optional settings on their way to the GuestPair, from which the agents read them. */
import { expect, test } from "@jest/globals";
import { readPath } from "../../src/lib/json-merge.ts";
import { PresetScenario } from "./preset-scenario.ts";

async function protect(): Promise<PresetScenario> {
  const scenario = new PresetScenario();
  await scenario.play("node node-a zone=red; node node-b zone=red; apply web select=zone=red; wait 15");
  return scenario;
}

test("a VM without maxSlowdownPercent has no limit", async () => {
  const scenario = await protect();
  for (const maxSlowdownPercent of [null, 0, 80, null]) {
    scenario.edit("ProtectedVM", { checkpoint: { maxSlowdownPercent } });
    await scenario.play("wait 2");
    const [pair] = scenario.cluster.listKind("GuestPair");
    expect(readPath(pair, "spec", "checkpoint", "maxSlowdownPercent")).toBe(maxSlowdownPercent ?? undefined);
  }
});

test("a VM has durable commits unless it turns them off", async () => {
  const scenario = await protect();
  const listInstances = (): unknown =>
    scenario.cluster.listKind("VirtualMachineInstance").map(({ metadata }) => metadata);
  const instances = listInstances();
  for (const durableCommits of [null, false, true, null]) {
    scenario.edit("ProtectedVM", { checkpoint: { durableCommits } });
    await scenario.play("wait 2");
    const [pair] = scenario.cluster.listKind("GuestPair");
    expect(readPath(pair, "spec", "checkpoint", "durableCommits")).toBe(durableCommits ?? true);
  }
  expect(listInstances()).toEqual(instances);
});

test.each([
  { annotation: "twinrun.dev/replication-mib-per-second", value: "100", field: "linkMiBPerSecond" },
  { annotation: "twinrun.dev/uplinks", value: "eth1", field: "uplinks" },
])("a node's $annotation ends when it is removed", async ({ annotation, value, field }) => {
  const scenario = await protect();
  for (const given of [value, null]) {
    scenario.cluster.patch(
      "Node",
      { namespace: "", name: "node-a" },
      { metadata: { annotations: { [annotation]: given } } },
    );
    await scenario.play("operator on; wait 2");
    expect(JSON.stringify(scenario.cluster.listKind("GuestPair")[0]?.spec).includes(field)).toBe(given !== null);
  }
});

test("only a VM without a timeout has host probes", async () => {
  const unset = { detectionTimeoutMs: 500, probeHosts: true };
  const scenario = await protect();
  for (const detectionTimeoutMs of [null, 500, null]) {
    scenario.edit("ProtectedVM", { failover: { detectionTimeoutMs } });
    await scenario.play("wait 2");
    const [pair] = scenario.cluster.listKind("GuestPair");
    expect(readPath(pair, "spec", "failover")).toEqual(detectionTimeoutMs === null ? unset : { detectionTimeoutMs });
  }
});
