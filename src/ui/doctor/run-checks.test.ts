/** False positives that doctor must avoid. */
import { expect, test } from "@jest/globals";
import { buildReportedSide } from "../../../test/fixtures/api/guest-pair-rows.ts";
import { buildPairOn } from "../../../test/fixtures/cluster/pairs-on.ts";
import { buildReport } from "../../../test/fixtures/replication/engine-report.ts";
import {
  buildClusterFacts,
  buildGuestFacts,
  buildNode,
  healthyKubeVirt,
} from "../../../test/fixtures/ui/doctor-facts.ts";
import { nowMs } from "../../../test/fixtures/ui/vm-views.ts";
import { known } from "../../lib/known.ts";
import { checkCluster } from "./core/cluster-checks.ts";
import type { ClusterFacts } from "./core/facts.ts";
import type { FindingGroup } from "./core/findings.ts";
import { checkGuest } from "./core/guest-checks.ts";
import { runDoctorChecks } from "./run-checks.ts";
import type { DoctorContext } from "./doctor-context.ts";

const listProblems = (...groups: readonly FindingGroup[]): readonly string[] =>
  groups.flatMap(({ findings }) =>
    findings.filter(({ level }) => level !== "ok" && level !== "note").map(({ check }) => check),
  );

const context = {
  cluster: { read: () => Promise.resolve(undefined) },
  call: {},
  systemNamespace: "twinrun",
} as unknown as DoctorContext;
const absent = { tag: "absent" } as const;
const configuration = { developerConfiguration: { disabledFeatureGates: ["ImageVolume"] } };

test.each<[string, Partial<ClusterFacts>, readonly string[]]>([
  ["nothing else", {}, []],
  [
    "a missing feature gate",
    { kubevirts: known([{ ...healthyKubeVirt, spec: { configuration } }]) },
    ["HookAdmission"],
  ],
  ["a missing KubeVirt", { kubevirts: absent }, ["KubeVirt"]],
])("before the installation, doctor reports that once, and %s", async (_title, difference, others) => {
  const facts = buildClusterFacts({
    resources: known(new Set()),
    workloads: known([]),
    pods: known([]),
    certificates: known([]),
    drPolicies: absent,
    ...difference,
  });
  expect(listProblems(...(await runDoctorChecks(context, facts, absent)))).toEqual(["CustomResources", ...others]);
});

test("doctor does not refer to the findings of nodes that it does not list", () => {
  const nodes = known([{ ...buildNode("node-a"), metadata: { name: "node-a" } }]);
  const { findings } = checkCluster(buildClusterFacts({ nodes, pods: known([]) }));
  expect(findings.find(({ check }) => check === "FitNodes")?.remedy).toContain("kubevirt.io/schedulable");
});

test.each([
  ["LatencyWithinBound", "Unknown", "NoOutput", []],
  ["InSync", "Unknown", "NotReported", ["Agents"]],
  ["InSync", "False", "Unprotected", ["Agents"]],
] as const)("a standby's old report with %s=%s (%s) has the warnings %j", (type, status, reason, problems) => {
  const reportedAt = new Date(nowMs - 161_000).toISOString();
  const conditions = [{ type, status, reason, message: "", lastTransitionTime: reportedAt }];
  const side = { ...buildReportedSide("node-b", buildReport({ role: "standby" })), reportedAt, conditions };
  const pair = known({ ...buildPairOn("web", {}), status: { sides: [side] } });
  expect(listProblems(checkGuest(buildClusterFacts(), buildGuestFacts({ pair })))).toEqual(problems);
});
