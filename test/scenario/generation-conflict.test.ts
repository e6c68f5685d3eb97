/** Operator behaviour while a replica reports that it may have the newer disks. */
import { expect, test } from "@jest/globals";
import { present } from "../../src/lib/assert.ts";
import { type Json, readObjects } from "../../src/lib/json-merge.ts";
import { Story } from "./story.ts";

const run = (story: Story, commands: string): Promise<void> => story.run(commands.replaceAll(";", "\n"));

const readCondition = ({ cluster }: Story, type: string): Json | undefined =>
  readObjects(present(cluster.listKind("ProtectedVM")[0], "a VM"), "status", "conditions").find(
    (each) => each["type"] === type,
  );

/** The standby's last report before its node fails has the condition. A third node could replace it. */
async function reportAndFail(type: string, reason: string): Promise<Story> {
  const story = new Story(false);
  await run(
    story,
    "node node-a ha=yes; node node-b ha=yes; vm web stopped lan; " +
      "apply web ref=web select=ha=yes; wait 11; node node-c ha=yes; power node-b off",
  );
  const pair = present(story.cluster.listKind("GuestPair")[0], "a pair");
  const conditions = [
    { type, status: "False", reason, message: "use --force-owner", lastTransitionTime: story.cluster.iso() },
  ];
  const sides = readObjects(pair, "status", "sides").map((side) =>
    side["node"] === "node-b" ? { ...side, conditions } : side,
  );
  story.cluster.setStatus(pair.kind, pair.metadata, { sides });
  await run(story, "wait 130");
  return story;
}

test("the replica is not replaced until a person selects the other one", async () => {
  const story = await reportAndFail("QuorumReachable", "RecordLost");
  expect(readCondition(story, "Stalled")).toMatchObject({ reason: "GenerationConflict", message: "use --force-owner" });
  expect(readCondition(story, "Ready")).toMatchObject({ status: "False", reason: "Stalled" });
  expect(story.lines.join()).not.toContain("Reprotecting");
  await run(story, "force web node-a certain; wait 20");
  expect(story.lines.join()).toContain("Reprotecting");
});

test("its volumes are not deleted without consent", async () => {
  const story = await reportAndFail("InSync", "GenerationConflict");
  await run(story, "delete web; wait 6");
  expect(readCondition(story, "Stalled")).toMatchObject({ reason: "LastCopy" });
});

test("an absent replica that ran alone is not replaced when the stale one boots on a restored record", async () => {
  const story = new Story(false);
  await run(
    story,
    "node node-a ha=yes; node node-b ha=yes; vm web stopped lan; apply web ref=web select=ha=yes; wait 11; " +
      "power node-a off; wait 3; power node-b off; power node-a on; wait 15; mute node-a; node node-c ha=yes",
  );
  for (let round = 0; round < 8; round += 1) {
    const pair = present(story.cluster.listKind("GuestPair")[0], "a pair");
    const newer = present(
      readObjects(pair, "status", "sides").find((side) => side["node"] === "node-b"),
      "the report of node-b",
    );
    const stale = { ...newer, node: "node-a", primaryNode: "node-a", reportedAt: story.cluster.iso() };
    story.cluster.setStatus(pair.kind, pair.metadata, { sides: [stale, newer] });
    await run(story, "wait 20");
  }
  expect(story.lines.join()).not.toContain("Reprotecting");
});
