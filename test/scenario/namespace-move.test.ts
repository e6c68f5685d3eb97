/** Replicas that an earlier release created in the shared namespace move into their VMs', and go when that is deleted. */
import { describe, expect, test } from "@jest/globals";
import { REVISION_LABEL, VERSION_LABEL } from "../../src/cluster/core/objects/cluster-objects.ts";
import { summarizePair } from "../../src/cluster/core/objects/pair-brief.ts";
import { type Json, readObjects, readPath } from "../../src/lib/json-merge.ts";
import { GUESTS, SYSTEM } from "./cluster.ts";
import { Story } from "./story.ts";

const WEB = "apply web nodes=node-a,node-b secret";
const ADOPTED = "vm web stopped; apply web ref=web nodes=node-a,node-b";
const switchOver = (node: string): string => `annotate web twinrun.dev/switchover-to ${node}`;
const ON_SECOND = `wait 11; ${switchOver("node-b")}`;

const run = (story: Story, commands: string): Promise<void> => story.run(commands.replaceAll(";", "\n"));

async function upgradeFrom(commands: string, operatorDies = false): Promise<Story> {
  const story = new Story(operatorDies);
  story.cluster.release = "earlier";
  await run(story, `node node-a pool=x; node node-b pool=x; ${commands}; wait 12`);
  expect(listShared(story)).not.toEqual([]);
  story.cluster.release = "current";
  story.cluster.lines.length = 0;
  return story;
}

const listShared = (story: Story): readonly string[] => story.names().filter((name) => name.includes(GUESTS));
const grep = ({ lines }: Story, pattern: RegExp): readonly string[] => lines.filter((line) => pattern.test(line));
const readCondition = (story: Story, type: string): Json | undefined =>
  readObjects(story.listProtectedVms()[0], "status", "conditions").find((each) => each["type"] === type);

function expectMoved(story: Story): void {
  expect(listShared(story)).toEqual([]);
  expect(readCondition(story, "Ready")).toMatchObject({ reason: "Protected" });
}

function expectDeferred(story: Story, text: string, type = "Reconciling"): void {
  expect(readCondition(story, "Ready")).toMatchObject({ reason: "Protected" });
  expect(readCondition(story, type)).toMatchObject({ message: expect.stringContaining(text) });
  expect(grep(story, /delete \w+ twinrun-guests\/web|hands over/)).toEqual([]);
}

describe("a replica in the shared namespace", () => {
  test.each([
    ["FaultTolerant", false],
    ["HighAvailability", true],
  ])("moves on two nodes, one VM at a time and without a restart: %s", async (mode, operatorDies) => {
    const story = await upgradeFrom(`${WEB} mode=${mode}; apply db nodes=node-a,node-b; ${ON_SECOND}`, operatorDies);
    for (let second = 0; second < 35; second += 1) {
      await run(story, "wait 1");
      expect(story.cluster.listPairs().some((pair) => summarizePair(pair).isWhole)).toBe(true);
      expect(story.cluster.listKind("VirtualMachineInstance").length).toBeLessThanOrEqual(5);
    }
    expectMoved(story);
    expect(grep(story, /boots|as primary|lost its QEMU|copy Secret|create \w+ twinrun-guests/)).toEqual([]);
    expect(story.listProtectedVms().map((vm) => readPath(vm, "status", "term"))).toEqual([3, 1]);
  });

  test("stays while a quota refuses its successor's pod, and lets other VMs go first", async () => {
    const story = await upgradeFrom(`${WEB}; apply www nodes=node-a,node-b; ${ON_SECOND}`);
    story.cluster.overQuota = "shop/web";
    await run(story, "wait 5; skip 120; wait 18");
    expectDeferred(story, "exceeded quota");
    expect(listShared(story).join()).not.toContain("www");
    story.cluster.overQuota = undefined;
    await run(story, "wait 18");
    expectMoved(story);
  });

  test.each([
    ["refuse DataVolume no storage", "no storage", "Stalled", "allow DataVolume"],
    ["fail-starts no image", "no image", "Reconciling", "allow-starts; skip 600"],
    ["cordon node-b", "node-b", "Reconciling", "uncordon node-b"],
    ['spec web {"failover":{"reprotect":"Manual"}}', "reprotect", "Reconciling", 'spec web {"failover":null}'],
  ])("stays after %s", async (fault, text, type, fix) => {
    const story = await upgradeFrom(WEB);
    await run(story, `${fault}; wait 9`);
    expectDeferred(story, text, type);
    await run(story, `${fix}; wait 20`);
    expectMoved(story);
  });

  test.each([{ [REVISION_LABEL]: "next" }, { [VERSION_LABEL]: "0.1.0" }])(
    "stays while an agent has %j",
    async (labels) => {
      const story = await upgradeFrom(WEB);
      const metadata = { labels };
      story.cluster.patch("Pod", { namespace: SYSTEM, name: "agent-node-a" }, { metadata });
      await run(story, "wait 9");
      expectDeferred(story, "upgrade");
    },
  );

  test("that runs a VM on the pod network waits for the user's switchover", async () => {
    const story = await upgradeFrom(`${ADOPTED}; wait 4; ${ON_SECOND}`);
    await run(story, "wait 9");
    expectDeferred(story, "kubectl twinrun switchover web -n shop");
    await run(story, `${switchOver("node-a")}; wait 28`);
    expectMoved(story);
  });

  test("of a stopped VM keeps its volumes, and moves after the next start", async () => {
    const story = await upgradeFrom(`${WEB}; ${ON_SECOND}; wait 11; shutdown node-b`);
    await run(story, "wait 6");
    expect(grep(story, /operator +(create|delete)/)).toEqual([]);
    await run(story, "annotate web twinrun.dev/start true; wait 32");
    expect(grep(story, /as primary/)).toEqual([expect.stringContaining(GUESTS)]);
    expectMoved(story);
  });

  test.each([4, 6, 8, 10])("keeps its volumes if the primary's node fails %i s into the move", async (seconds) => {
    const story = await upgradeFrom(`${WEB} mode=HighAvailability`);
    await run(story, `grace 3; wait ${seconds}; power node-a off; wait 10`);
    expect(listShared(story).join()).toContain("PersistentVolumeClaim");
    expect(grep(story, /shop\/\S+ as primary/)).toEqual([]);
    expect(readPath(story.listProtectedVms()[0], "status", "primary")).not.toEqual(
      expect.objectContaining({ node: "node-b", vmi: expect.objectContaining({ namespace: "shop" }) }),
    );
  });

  test("that cannot start there moves although its VM is unprotected", async () => {
    const story = await upgradeFrom(WEB);
    story.cluster.overQuota = GUESTS;
    await run(story, "kill node-b; wait 5; skip 120; wait 16");
    expectMoved(story);
  });

  test("whose node is lost is replaced in the VM's namespace", async () => {
    const story = await upgradeFrom("apply web select=pool=x secret");
    await run(story, "node node-c pool=x; power node-b off; wait 6; skip 600; wait 12; power node-b on; wait 2");
    expect(grep(story, /copy Secret/)).toEqual([]);
    expectMoved(story);
  });

  test("that leaves its node for maintenance does not depend on the VM's quota", async () => {
    const story = await upgradeFrom("apply web select=pool=x");
    story.cluster.overQuota = "shop/";
    await run(story, "node node-c pool=x; maintain node-b; wait 14");
    expect(readCondition(story, "Ready")).toMatchObject({ reason: "Protected" });
    expect(readPath(story.listProtectedVms()[0], "status", "standby", "node")).toBe("node-c");
  });
});

describe("the deletion of the VM's namespace", () => {
  async function deleteNamespace(story: Story): Promise<void> {
    for (const kind of [
      "VirtualMachine",
      "ProtectedVM",
      "VirtualMachineInstance",
      "DataVolume",
      "PersistentVolumeClaim",
    ]) {
      story.cluster.refusals.set(kind, "the namespace is being terminated");
      for (const { metadata } of story.cluster.listKind(kind).filter((each) => each.metadata.namespace === "shop")) {
        story.cluster.remove(kind, metadata);
      }
      await run(story, "wait 1");
    }
    await run(story, "wait 5");
  }

  test.each([ADOPTED, `${WEB} claim`])("leaves nothing and needs no consent: %s", async (commands) => {
    const story = new Story();
    await run(story, `node node-a; node node-b; ${commands}; wait 4; ${ON_SECOND}; wait 3`);
    await deleteNamespace(story);
    expect(story.names()).toEqual([]);
  });

  test("waits for consent while the last copy is in the shared namespace", async () => {
    const story = await upgradeFrom(`${ADOPTED}; wait 2`);
    await deleteNamespace(story);
    expect(readCondition(story, "Stalled")).toMatchObject({ reason: "LastCopy" });
  });
});
