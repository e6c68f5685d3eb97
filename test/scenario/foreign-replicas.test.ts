/** A GuestPair with a replica outside its VM's namespace, as a backup from 0.5.0 or earlier can bring one back. */
import { describe, expect, test } from "@jest/globals";
import { omitUndefined } from "../../src/lib/omit-undefined.ts";
import { present } from "../../src/lib/assert.ts";
import { nameOf } from "./cluster.ts";
import { PresetScenario } from "./preset-scenario.ts";

const SHARED = "twinrun-guests";
const SOURCES = {
  template: "apply web nodes=node-a,node-b",
  adopted: "vm web stopped lan; apply web ref=web nodes=node-a,node-b",
};

/** Moves the second replica's objects into the shared namespace while no operator leads. */
async function share(source: string, commands = ""): Promise<PresetScenario> {
  const scenario = new PresetScenario();
  const { cluster } = scenario;
  await scenario.play(`node node-a; node node-b; node node-c; ${source}; wait 15; ${commands}; operator off`);
  const objects = ["VirtualMachineInstance", "PersistentVolumeClaim", "DataVolume"].flatMap((kind) =>
    cluster.listKind(kind),
  );
  for (const object of objects.filter((each) => cluster.isOfSecondReplica(each))) {
    cluster.erase(object.kind, object.metadata);
    cluster.put({ ...object, metadata: { ...object.metadata, namespace: SHARED } });
  }
  const pair = present(cluster.listPairs()[0], "a pair");
  const sides = pair.spec.sides.map((side, index) =>
    index === 0 ? side : { ...side, vmi: { ...side.vmi, namespace: SHARED } },
  );
  cluster.patch("GuestPair", nameOf(pair), { spec: { sides } });
  return scenario;
}

describe.each(Object.entries(SOURCES))("%s", (_, source) => {
  test.each([
    ["it runs", "", ""],
    ["it is stopped", 'spec web {"runState":"Stopped"}; wait 15', 'spec web {"runState":"Running"}'],
    ["its standby's node is lost", "", "power node-b off; wait 8; skip 300"],
    ["its placement is edited", "", 'spec web {"placement":{"nodes":["node-a","node-c"]}}'],
    ["it is deleted", "", "delete web"],
    ["it is deleted with its disks", "", "annotate web twinrun.dev/discard-disks true; delete web"],
  ])("the operator changes nothing and names the step while %s", async (_, before, after) => {
    const scenario = await share(source, before);
    const names = scenario.names();
    scenario.cluster.lastAction = "";
    await scenario.play(`${after}; operator on; wait 15`);
    expect([scenario.cluster.lastAction, scenario.names()]).toEqual(["", names]);
    expect(scenario.readCondition("Stalled")).toMatchObject({
      status: "True",
      reason: "NotProtectable",
      message: expect.stringMatching(/node-b is in the namespace twinrun-guests.*0\.5\.0.*guests\.move=true/),
    });
  });
});

test("a restored VM is not resumed, and its deletion removes nothing", async () => {
  const scenario = await share(SOURCES.template);
  const { cluster } = scenario;
  const vm = present(cluster.listKind("ProtectedVM")[0], "the VM");
  cluster.erase(vm.kind, vm.metadata);
  const metadata = { ...omitUndefined({ ...vm.metadata, uid: undefined }), name: vm.metadata.name };
  cluster.put({ apiVersion: vm.apiVersion, kind: vm.kind, metadata, spec: vm.spec });
  const names = scenario.names();
  cluster.lastAction = "";
  await scenario.play("operator on; wait 5; force web node-a certain; wait 5; delete web; wait 5");
  expect([cluster.lastAction, scenario.names()]).toEqual(["", names]);
  expect(scenario.readCondition("Stalled")?.["message"]).toContain(SHARED);
});

test("volumes that a finished move has left in the shared namespace outlast the VM", async () => {
  const scenario = new PresetScenario();
  const { cluster } = scenario;
  await scenario.play(`node node-a; node node-b; ${SOURCES.template}; wait 15`);
  const claim = present(
    cluster.listKind("DataVolume").find((each) => cluster.isOfSecondReplica(each)),
    "a volume",
  );
  cluster.put({ ...claim, metadata: { ...claim.metadata, namespace: SHARED, uid: "left" } });
  await scenario.play("wait 10; delete web; wait 30");
  expect(cluster.listKind("ProtectedVM")).toEqual([]);
  expect(cluster.listKind("DataVolume").map(({ metadata }) => metadata.namespace)).toEqual([SHARED]);
});
