import { expect, test } from "@jest/globals";
import type { ObjectHead } from "../../../cluster/core/objects/object-views.ts";
import type { Json } from "../../../lib/json-merge.ts";
import { SMOKE_TEST_LABEL } from "./smoke-test-vm.ts";
import { planProof, PROOF_ANNOTATION, type ProofFacts } from "./install-proof.ts";

const build = (metadata: Json): ObjectHead => ({ metadata }) as unknown as ObjectHead;
const proven = build({ annotations: { [PROOF_ANNOTATION]: "2027-01-01T00:00:00Z" } });
const witness = { quorum: { store: "pair", witness: { kind: "quorum", endpoint: "192.0.2.9:7400" } } };
const external = { quorum: { install: false, externalEndpoints: ["192.0.2.9:7400"] } };

const plan = (facts: Partial<ProofFacts>) =>
  planProof({ record: build({}), vms: [], installed: undefined, values: {}, ...facts });

test.each<[string, Partial<ProofFacts>]>([
  ["a new installation", {}],
  ["one whose first attempt has failed", { installed: {} }],
  ["one with the VM of a killed smoke test", { vms: [build({ labels: { [SMOKE_TEST_LABEL]: "true" } })] }],
  ["a pair store without a witness", { values: { quorum: { store: "pair", witness: { kind: "none" } } } }],
  ["one whose witness could be invited", { installed: witness, values: witness }],
  ["one whose external quorum could be invited", { installed: external, values: external }],
])("%s runs the smoke test", (_, facts) => {
  expect(plan(facts)).toEqual({ runsSmokeTest: true, pendingCheck: undefined, notices: [] });
});

test.each<[string, Partial<ProofFacts>, RegExp, string | undefined]>([
  ["a proven installation", { record: proven }, /^$/, undefined],
  ["one with VMs", { vms: [build({})] }, /^No failover has been tested, because there are protected VMs/, undefined],
  ["a new witness", { values: witness }, /^No failover has been tested.*invite witness.*install again/, "QuorumStore"],
  ["a new quorum", { values: external }, /^No failover has been tested.*invite quorum.*install again/, undefined],
  ["a proven one's new witness", { record: proven, values: witness }, /^The witness must join.*doctor/, "QuorumStore"],
])("%s does not run it", (_, facts, notice, pendingCheck) => {
  const { notices, ...rest } = plan(facts);
  expect(rest).toEqual({ runsSmokeTest: false, pendingCheck });
  expect(notices.join(" ")).toMatch(notice);
});
