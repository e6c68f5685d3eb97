/** Operator behaviour while a replica reports that it may have the newer disks. */
import { expect, test } from "@jest/globals";
import { present } from "../../src/lib/assert.ts";
import { type Json, readObjects } from "../../src/lib/json-merge.ts";
import { OperatorScenario } from "./scenario.ts";

const run = (scenario: OperatorScenario, commands: string): Promise<void> =>
  scenario.run(commands.replaceAll(";", "\n"));

const readCondition = ({ cluster }: OperatorScenario, type: string): Json | undefined =>
  readObjects(present(cluster.listKind("ProtectedVM")[0], "a VM"), "status", "conditions").find(
    (each) => each["type"] === type,
  );

const MESSAGE = "use --force-owner";

/** An agent of 0.2.0 has no field for a conflict. */
const encodeEarlier = (type: string, reason: string): Json => ({
  conditions: [{ type, status: "False", reason, message: MESSAGE, lastTransitionTime: "2026-11-27T12:00:00Z" }],
});

/** The standby's last report before its node fails has these fields. A third node could replace it. */
async function reportAndFail(fields: Json): Promise<OperatorScenario> {
  const scenario = new OperatorScenario(false);
  await run(
    scenario,
    "node node-a ha=yes; node node-b ha=yes; vm web stopped lan; " +
      "apply web ref=web select=ha=yes; wait 11; node node-c ha=yes; power node-b off",
  );
  const pair = present(scenario.cluster.listKind("GuestPair")[0], "a pair");
  const sides = readObjects(pair, "status", "sides").map((side) =>
    side["node"] === "node-b" ? { ...side, ...fields } : side,
  );
  scenario.cluster.setStatus(pair.kind, pair.metadata, { sides });
  await run(scenario, "wait 130");
  return scenario;
}

test.each([
  ["this release", { conflict: MESSAGE }],
  ["0.2.0", encodeEarlier("QuorumReachable", "RecordLost")],
])("a replica of %s is not replaced until a person selects the other one", async (_, fields) => {
  const scenario = await reportAndFail(fields);
  expect(readCondition(scenario, "Stalled")).toMatchObject({
    reason: "GenerationConflict",
    message: expect.stringMatching(/^use --force-owner; node-a and node-b may each have writes .*--force-owner NODE/),
  });
  expect(readCondition(scenario, "Ready")).toMatchObject({ status: "False", reason: "Stalled" });
  expect(scenario.lines.join()).not.toContain("Reprotecting");
  await run(scenario, "force web node-a certain; wait 20");
  expect(scenario.lines.join()).toContain("Reprotecting");
});

test.each([
  ["while the primary continued", 5, "NODE", {}],
  ["from the primary's last state", 4, "node-b", {}],
  ["and the engines refuse each other", 4, "NODE", encodeEarlier("InSync", "GenerationConflict")],
])("if the standby took over %s (version %d), the advised owner is %s", async (_, recordVersion, advised, fields) => {
  const scenario = new OperatorScenario(false);
  await run(scenario, "node node-a; node node-b; apply web nodes=node-a,node-b; wait 15; mute node-a; mute node-b");
  const first = { term: 1, isOwner: true, recordVersion, termStartVersion: 1, syncedVersion: 4, overrideTerm: 0 };
  const second = { ...first, term: 2, recordVersion: 5, termStartVersion: 5, syncedVersion: 0 };
  const pair = present(scenario.cluster.listKind("GuestPair")[0], "a pair");
  const sides = readObjects(pair, "status", "sides").map((side) => ({
    ...side,
    ...fields,
    conflict: MESSAGE,
    content: { state: "Consistent", volumes: [], generation: side["node"] === "node-a" ? first : second },
  }));
  scenario.cluster.setStatus(pair.kind, pair.metadata, { sides });
  await run(scenario, "wait 2");
  expect(readCondition(scenario, "Stalled")?.["message"]).toContain(`--force-owner ${advised} `);
});

test("its volumes are not deleted without consent", async () => {
  const scenario = await reportAndFail(encodeEarlier("InSync", "GenerationConflict"));
  await run(scenario, "delete web; wait 6");
  expect(readCondition(scenario, "Stalled")).toMatchObject({ reason: "LastCopy" });
});

test("an absent replica that ran alone is not replaced when the stale one boots on a restored record", async () => {
  const scenario = new OperatorScenario(false);
  await run(
    scenario,
    "node node-a ha=yes; node node-b ha=yes; vm web stopped lan; apply web ref=web select=ha=yes; wait 11; " +
      "power node-a off; wait 3; power node-b off; power node-a on; wait 15; mute node-a; node node-c ha=yes",
  );
  for (let round = 0; round < 8; round += 1) {
    const pair = present(scenario.cluster.listKind("GuestPair")[0], "a pair");
    const newer = present(
      readObjects(pair, "status", "sides").find((side) => side["node"] === "node-b"),
      "the report of node-b",
    );
    const stale = { ...newer, node: "node-a", primaryNode: "node-a", reportedAt: scenario.cluster.iso() };
    scenario.cluster.setStatus(pair.kind, pair.metadata, { sides: [stale, newer] });
    await run(scenario, "wait 20");
  }
  expect(scenario.lines.join()).not.toContain("Reprotecting");
});

test.each([
  ["both", ["node-a", "node-b"], true],
  ["one", ["node-a"], false],
])(
  "an override needs no claim that a node is down only if both agents report a conflict: %s",
  async (_, nodes, isAccepted) => {
    const scenario = new OperatorScenario(false);
    await run(scenario, "node node-a; node node-b; apply web nodes=node-a,node-b; wait 15; mute node-a; mute node-b");
    const pair = present(scenario.cluster.listKind("GuestPair")[0], "a pair");
    const sides = readObjects(pair, "status", "sides").map((side) =>
      nodes.includes(String(side["node"])) ? { ...side, conflict: MESSAGE } : side,
    );
    scenario.cluster.setStatus(pair.kind, pair.metadata, { sides });
    await run(scenario, "wait 2");
    expect(String(readCondition(scenario, "Stalled")?.["message"]).includes("--i-know")).toBe(!isAccepted);
    await run(scenario, "force web node-a; wait 2; unmute node-a; unmute node-b; wait 5");
    expect(scenario.lines.join()).toContain(isAccepted ? "OwnerForced" : "OverrideRefused");
  },
);
