/** `doctor`: reads the cluster, runs the checks and prints the findings. */
import { hasKubeCode } from "../../../platform/kube/kube-failure.ts";
import { EXIT_STATUSES } from "../shell/cli-failure.ts";
import { encodeReport, hasFailure, formatFindings } from "../../doctor/core/findings.ts";
import type { Known } from "../../../lib/known.ts";
import { encodeOutput } from "../../../platform/kube/object-text.ts";
import type { ProtectedVmView } from "../../../cluster/core/objects/vm-views.ts";
import { runDoctorChecks } from "../../doctor/run-checks.ts";
import { readClusterFacts } from "../../doctor/read-facts.ts";
import { tryLookup, readNamespace, readScope, readVms, type Session } from "../shell/session.ts";
import { parseSmokeTestFlags, runSmokeTest } from "./smoke-test.ts";

/** A failure of `pendingCheck` is printed, but does not change the exit status. */
export async function runDoctor(session: Session, pendingCheck?: string): Promise<number> {
  const { terminal, invocation } = session;
  const smokeTest = parseSmokeTestFlags(invocation);
  // An unreachable cluster is an error, not a finding.
  await session.cluster.readServerVersion(session.call).catch((error: unknown) => {
    if (!hasKubeCode(error, "Forbidden")) {
      throw error;
    }
  });
  const vms = await tryReadVms(session);
  const facts = await readClusterFacts(session, { readsSecrets: true });
  const groups = [
    ...(await runDoctorChecks(session, facts, vms)),
    ...(smokeTest === undefined ? [] : [await runSmokeTest(session, facts, smokeTest)]),
  ];
  const output = invocation.texts.get("output") ?? "table";
  if (output === "json" || output === "yaml") {
    terminal.print([encodeOutput(encodeReport(groups), output)]);
  } else {
    terminal.print(formatFindings(groups, terminal.paint, output === "wide"));
  }
  const decided = groups.map((group) => ({
    ...group,
    findings: group.findings.filter(({ check }) => check !== pendingCheck),
  }));
  return hasFailure(decided) ? EXIT_STATUSES.Failed.status : 0;
}

/** Lists all protected VMs if no namespace is given. Users who may not list all get those of their own namespace. */
async function tryReadVms(session: Session): Promise<Known<readonly ProtectedVmView[]>> {
  const { texts, names } = session.invocation;
  if (texts.has("namespace") || names.length > 0) {
    const vms = readVms(session, await readScope(session));
    return names.length > 0 ? { tag: "known", value: await vms } : tryLookup(vms);
  }
  const all = await tryLookup(readVms(session, undefined));
  return all.tag === "unknown" ? tryLookup(readVms(session, await readNamespace(session))) : all;
}
