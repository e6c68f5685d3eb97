/** The status of a VM whose record is in a pair store, from the reports of the store's servers. */
import { expect, test } from "@jest/globals";
import type { StoreRedundancy } from "../../src/cluster/core/guest/plan-types.ts";
import type { ProtectedVmView } from "../../src/cluster/core/objects/vm-views.ts";
import { present } from "../../src/lib/assert.ts";
import { known } from "../../src/lib/known.ts";
import { evaluateRedundancy } from "../../src/operator/core/status/store-redundancy.ts";
import type { PairStoreReport } from "../../src/replication/core/pair-store-report.ts";
import { summarizeProtection } from "../../src/ui/core/protection-summary.ts";
import { listQuorumUses } from "../../src/ui/core/quorum-summary.ts";
import { checkPairStore } from "../../src/ui/doctor/core/pair-store-checks.ts";
import { OperatorScenario } from "./scenario.ts";

const paired: PairStoreReport = {
  node: "node-a",
  peerNode: "node-b",
  standing: "Paired",
  leader: "node-a",
  view: 1,
  isPeerConnected: true,
  claimants: ["node-a", "node-b"],
  links: [{ address: "192.0.2.2", isUp: true }],
  witness: { kind: "s3", isReachable: true },
};
const sole: PairStoreReport = { ...paired, standing: "Sole", claimants: [], isPeerConnected: false };
const onLastLink: PairStoreReport = { ...paired, witness: { kind: "none", isReachable: true } };

async function protectWith(redundancy: StoreRedundancy): Promise<ProtectedVmView> {
  const scenario = new OperatorScenario();
  scenario.cluster.storeRedundancy = redundancy;
  await scenario.run(["node node-a", "node node-b", "apply web nodes=node-a,node-b", "wait 42"].join("\n"));
  return present(scenario.cluster.listKind("ProtectedVM")[0], "a VM") as ProtectedVmView;
}

test.each<[string, PairStoreReport[], [ready: string, reason: string, level: string, text: string]]>([
  ["both servers are paired", [paired, paired], ["True Protected", "Redundant", "note", "loss of either server"]],
  [
    "one server reports a problem",
    [paired, sole],
    ["False FailoverBlocked", "NotRedundant", "failure", "not of node-a"],
  ],
  ["one link is left without a witness", [onLastLink], ["True Protected", "AtRisk", "warning", "the last link"]],
  ["no server answers", [], ["Unknown NotReported", "NotReported", "failure", "no server of the pair store answers"]],
])("when %s, the status, the console and doctor agree", async (_, reports, [ready, reason, level, text]) => {
  const redundancy = evaluateRedundancy(reports, undefined);
  const vm = await protectWith(redundancy);
  const conditions = Object.fromEntries((vm.status?.conditions ?? []).map((each) => [each.type, each]));
  const message = expect.stringContaining(text);

  expect(`${conditions["Ready"]?.status} ${conditions["Ready"]?.reason}`).toBe(ready);
  expect(conditions).toMatchObject({ StoreRedundant: { reason, message }, Running: { status: "True" } });
  const { word, sentence, remedy } = summarizeProtection(vm);
  expect(word === "Protected").toBe(ready === "True Protected");
  expect(`${sentence} ${remedy}`).toContain(text);
  expect(listQuorumUses([vm])).toMatchObject([{ redundancy: { reason } }]);
  expect(checkPairStore(known(redundancy), "twinrun")).toMatchObject({ level, message });
});

test("while the witness is down, the console and doctor recommend restoring it", async () => {
  const witness = { kind: "quorum", isReachable: false, problem: "the witness does not respond" } as const;
  const redundancy = evaluateRedundancy([{ ...sole, isPeerConnected: true, witness }], undefined);
  const remedy = "restore the witness, or the access of node-a to it";
  expect(checkPairStore(known(redundancy), "twinrun")).toMatchObject({ level: "failure", remedy });
  expect(summarizeProtection(await protectWith(redundancy))).toMatchObject({
    sentence: expect.stringContaining(witness.problem),
    remedy,
  });
});

test("a wrong configuration is reported beside what a working pair survives", () => {
  expect(evaluateRedundancy([paired], "the selector matches 3")).toMatchObject({
    status: "True",
    reason: "AtRisk",
    message: expect.stringMatching(/either server.*the selector matches 3/),
  });
});
