/** Operator validation of a VM's networks. */
import { expect, test } from "@jest/globals";
import { planPair } from "../../src/agent/core/pair-assignment.ts";
import { present } from "../../src/lib/assert.ts";
import { type Json, readObjects, readText } from "../../src/lib/json-merge.ts";
import { Story } from "./story.ts";

const run = (story: Story, commands: string): Promise<void> => story.run(commands.replaceAll(";", "\n"));
const protect = "apply web ref=web nodes=node-a,node-b";
const bridge = { type: "bridge" };
const leasing = { type: "bridge", ipam: { type: "whereabouts" } };

const readCondition = ({ cluster }: Story, type: string): Json | undefined =>
  readObjects(cluster.listKind("ProtectedVM")[0], "status", "conditions").find((each) => each["type"] === type);

function setNetwork({ cluster }: Story, config: Json | undefined): void {
  cluster.findAttachment = () => config && { spec: { config: JSON.stringify(config) } };
}

async function startVm(config: Json | undefined): Promise<Story> {
  const story = new Story();
  setNetwork(story, config);
  await run(story, "node node-a; node node-b; vm web lan; wait 3");
  return story;
}

test.each([
  { config: leasing, names: "whereabouts" },
  { config: { type: "kube-ovn" }, names: "kube-ovn" },
  { config: undefined, names: "shop/lan" },
])("[network-refused] a running VM stays untouched until its network is fixed: $names", async ({ config, names }) => {
  const story = await startVm(config);
  const read = (): unknown =>
    ["VirtualMachine", "VirtualMachineInstance", "GuestPair"].flatMap((kind) =>
      story.cluster.listKind(kind).map(({ metadata, spec }) => [metadata.uid, metadata.annotations, spec]),
    );
  const before = read();
  await run(story, `${protect}; annotate web twinrun.dev/allow-restart true; wait 3`);
  expect(readCondition(story, "Stalled")).toMatchObject({
    reason: "NotProtectable",
    message: expect.stringContaining(names),
  });
  expect(read()).toEqual(before);
  setNetwork(story, bridge);
  await run(story, "wait 30");
  expect(readCondition(story, "Ready")).toMatchObject({ reason: "Protected" });
});

const warned = { reason: "Protected", message: expect.stringContaining("whereabouts") };

test("a VM that is protected already gets a warning, and new standbys", async () => {
  const story = await startVm(bridge);
  await run(story, `${protect}; wait 30`);
  setNetwork(story, leasing);
  await run(story, "kill node-b; wait 15");
  expect(readCondition(story, "Ready")).toMatchObject(warned);
});

test("an annotation turns the refusal into a warning", async () => {
  const story = await startVm(leasing);
  await run(story, `${protect}; annotate web twinrun.dev/allow-network-loss true; wait 30`);
  expect(readCondition(story, "Ready")).toMatchObject(warned);
});

test("agents get the MAC address that the pods request, except at the source of a migration", async () => {
  const story = await startVm(bridge);
  const listFiltered = (): unknown => {
    const pair = present(story.cluster.listPairs()[0], "a pair");
    const object = { namespace: "twinrun", name: "web", generation: 1 };
    const context = { object, annotations: pair.metadata.annotations ?? {}, recoveryDirectory: "/" };
    return ["node-a", "node-b"].map((node) => planPair(pair, context, node)?.wish.filteredMacs);
  };
  await run(story, `hold Memory; ${protect}; wait 14`);
  const macs = story.cluster
    .listKind("VirtualMachineInstance")
    .flatMap(({ spec }) => readObjects(spec, "domain", "devices", "interfaces"))
    .flatMap((device) => readText(device, "macAddress") ?? []);
  expect(macs).toHaveLength(1);
  expect(listFiltered()).toEqual([undefined, macs]);
  await run(story, "hold; wait 20");
  expect(listFiltered()).toEqual([macs, macs]);
});

test("KubeVirt's reason for not creating a VMI reaches the status", async () => {
  const story = new Story();
  await run(story, `node node-a; node node-b; vm web stopped lan; wait 1`);
  story.cluster.runKubeVirt = () => undefined;
  const conditions = [{ type: "Failure", status: "True", message: "exceeded quota: small" }];
  story.cluster.setStatus("VirtualMachine", { namespace: "shop", name: "web" }, { conditions });
  await run(story, `${protect}; wait 15`);
  expect(readCondition(story, "Ready")?.["message"]).toContain("exceeded quota: small");
});
