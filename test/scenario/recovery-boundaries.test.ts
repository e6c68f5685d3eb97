/** Access control for recoveries: limits on what a tenant or a compromised site can make the operator do with a vault. */
import { expect, test } from "@jest/globals";
import { present } from "../../src/lib/assert.ts";
import { type Json, readObjects, readPath } from "../../src/lib/json-merge.ts";
import { textWith } from "../fixtures/messages.ts";
import { Story } from "./story.ts";

const TAKEOVER = "apply web recover=shop/web use=Takeover nodes=node-a,node-b";

const run = (story: Story, commands: string): Promise<void> => story.run(commands.replaceAll(";", "\n"));

async function begin(commands: string, sources = ["far:shop"]): Promise<Story> {
  const story = new Story(false);
  story.cluster.recoverySite.sources = sources;
  await run(story, `node node-a; node node-b; ${commands}`);
  return story;
}

const readCondition = ({ cluster }: Story, type: string): Json | undefined =>
  readObjects(cluster.listKind("ProtectedVM")[0], "status", "conditions").find((each) => each["type"] === type);

test.each([
  [[], "RecoveryNotAllowed"],
  [["far:bank"], "RecoveryNotAllowed"],
  [["near:shop"], "PointNotFound"],
])("with consent for %j a takeover stops nothing and does not reveal the VM", async (sources, reason) => {
  const story = await begin(`keep shop/web 2; ${TAKEOVER}; wait 3`, sources);
  const stalled = readCondition(story, "Stalled");
  expect(stalled).toMatchObject({ reason, message: textWith("twinrun.dev/may-recover") });
  expect(stalled).toEqual(readCondition(await begin(`${TAKEOVER}; wait 3`, sources), "Stalled"));
  expect(story.cluster.recoverySite.superseded).toEqual([]);
});

test.each(["far:shop", "far:*", "*:shop", "shop", "*"])(
  "a stalled takeover continues with consent for %s",
  async (source) => {
    const story = await begin(`keep shop/web 2; ${TAKEOVER}; wait 3`, []);
    story.cluster.recoverySite.sources = [source];
    await run(story, "wait 35");
    expect(story.cluster.recoverySite.superseded).toEqual(["uid-of-shop/web-far"]);
  },
);

test("a move whose consent is withdrawn does not stop the VM", async () => {
  const story = await begin(`keep shop/web 2; ${TAKEOVER} source=Running; wait 2`);
  story.cluster.recoverySite.sources = ["near:shop"];
  await run(story, "wait 15");
  expect(readCondition(story, "Stalled")).toMatchObject({ reason: "RecoveryNotAllowed" });
  expect(story.cluster.recoverySite.superseded).toEqual([]);
});

test("a takeover between VMs of one name continues with the uid that is added", async () => {
  const story = await begin(`keep shop/web 2; keep shop/web 1 near; ${TAKEOVER}; wait 3`, ["*"]);
  await run(story, 'spec web {"recoverFrom":{"uid":"uid-of-shop/web-near"}}; wait 3');
  expect(story.cluster.recoverySite.superseded).toEqual(["uid-of-shop/web-near"]);
});

test("the VirtualMachine is built from the manifest of its point", async () => {
  const story = await begin("keep shop/web 2");
  story.cluster.recoverySite.newestManifest = '{"spec":{"template":{"spec":{"domain":{"memory":{"guest":"1Mi"}}}}}}';
  await run(story, `${TAKEOVER} at=1; wait 15`);
  const [machine] = story.cluster.listKind("VirtualMachine");
  expect(readPath(machine, "spec", "template", "spec", "domain", "memory", "guest")).toBe("1Gi");
});

test.each([
  ["bank", false],
  ["shop", true],
])("a DRPolicy for namespace %s: the agents send points: %s", async (namespace, isSent) => {
  const story = await begin("policy far-away objective=20");
  const policy = present(story.cluster.listKind("DRPolicy")[0], "the policy");
  story.cluster.put({ ...policy, spec: { ...policy.spec, allowedNamespaces: [namespace] } });
  await run(story, "apply one nodes=node-a,node-b policy=far-away; wait 15");
  const pair = present(story.cluster.listKind("GuestPair")[0], "the pair");
  expect(readPath(pair, "spec", "recovery") !== undefined).toBe(isSent);
});

test("a superseded VM without a standby is reported as stopped, not as running alone", async () => {
  const story = await begin(
    "policy far-away objective=20; apply one nodes=node-a,node-b policy=far-away; wait 20; power node-b off; wait 10; vault superseded; wait 5",
  );
  const message = readCondition(story, "RecoveryPointFresh")?.["message"];
  expect(readCondition(story, "Ready")).toMatchObject({ reason: "NotRunning", message });
});
