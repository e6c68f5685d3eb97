import { expect, test } from "@jest/globals";
import { API_VERSION } from "../../api/custom-resource.ts";
import { parseProtectedVm } from "../../api/protected-vm.ts";
import { defaultProtectionFields } from "./protection-fields.ts";
import {
  encodeRecoveryFields,
  validateRecoveryFields,
  defaultRecoveryFields,
  type RecoveryFields,
} from "./recovery-fields.ts";

const fieldsOf = (verb: string, given: Partial<RecoveryFields> = {}): RecoveryFields => ({
  ...defaultProtectionFields(["node-a", "node-b"]),
  ...defaultRecoveryFields({ guest: "shop/web", verb }),
  reason: "flood",
  ...given,
});

const parse = (fields: RecoveryFields) =>
  parseProtectedVm({ apiVersion: API_VERSION, kind: "ProtectedVM", ...encodeRecoveryFields(fields) }, "the form");

test("fields that the form does not show for an operation do not reach its ProtectedVM", () => {
  const given = { at: "17", uid: "0a1b", policy: "far-away" };
  const test = parse(fieldsOf("what else", given));
  expect([test.metadata.name, test.spec.recoverFrom, test.spec.disasterRecovery]).toEqual([
    "web-recovery-test",
    { guest: "shop/web", use: "Test", at: "17", uid: "0a1b" },
    undefined,
  ]);
  expect(parse(fieldsOf("move", given)).spec).toMatchObject({
    recoverFrom: { at: "Latest", source: "Running", reason: "flood" },
    disasterRecovery: { policyRef: { name: "far-away" } },
  });
});

test.each<[Partial<RecoveryFields>, object]>([
  [{ place: "nodes" }, { nodes: ["node-a", "node-b"] }],
  [{ place: "labels", labels: "rack=1, disk==fast" }, { nodeSelector: { rack: "1", disk: "fast" } }],
  [{ place: "sites", sites: "campus" }, { splitSitePairRef: { name: "campus" } }],
  [{}, { nodeSelector: { "kubernetes.io/os": "linux" } }],
])("%j is a placement", (given, placement) => {
  expect(parse(fieldsOf("start", given)).spec.placement).toEqual(placement);
});

test.each<[Partial<RecoveryFields>, string]>([
  [{ guest: "web" }, "guest"],
  [{ at: "yesterday" }, "at"],
  [{ at: "2025-11-31T12:00:00Z" }, "at"],
  [{ reason: "" }, "reason"],
  [{ place: "nodes", second: "node-a" }, "second"],
  [{ place: "labels", labels: "rack" }, "labels"],
  [{ detectionTimeoutMs: "49" }, "detectionTimeoutMs"],
])("%j is refused at its field", (given, field) => {
  const errors = Object.entries(validateRecoveryFields(fieldsOf("start", given)));
  expect(errors.filter(([, message]) => message !== undefined).map(([name]) => name)).toEqual([field]);
});
