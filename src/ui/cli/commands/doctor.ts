/** `doctor`: reads the cluster, runs the checks and prints the findings. */
import { hasKubeCode } from "../../../platform/kube/kube-failure.ts";
import { EXIT_STATUSES } from "../shell/cli-failure.ts";
import { encodeReport, hasFailure, formatFindings } from "../../doctor/core/findings.ts";
import type { Known } from "../../../lib/known.ts";
import type { ProtectedVmView } from "../../../cluster/core/objects/vm-views.ts";
import { runDoctorChecks } from "../../doctor/run-checks.ts";
import { readClusterFacts } from "../../doctor/read-facts.ts";
import { tryLookup, readNamespace, readScope, readVms, type Session, type Command } from "../shell/session.ts";
import { parseSmokeTestFlags, runSmokeTest } from "./smoke-test.ts";
import { pickFlags, SHARED_FLAGS, SOME_VMS } from "../shell/command.ts";
import { printStructured } from "../shell/output.ts";

export const DOCTOR_COMMAND: Command = {
  summary: "check the cluster, the nodes and each protected VM, and suggest fixes",
  usage: "[NAME...]",
  arguments: SOME_VMS,
  flags: {
    ...pickFlags("all-namespaces", "output", "smoke-test"),
    nodes: { ...SHARED_FLAGS.nodes, help: "with --smoke-test: the two nodes of its VM" },
    selector: { ...SHARED_FLAGS.selector, help: "with --smoke-test: label selector for the nodes of its VM" },
    network: {
      ...SHARED_FLAGS.network,
      help: "with --smoke-test: the network of its VM, which is a NetworkAttachmentDefinition or pod",
    },
    ...pickFlags("timeout"),
  },
  outputs: ["table", "wide", "json", "yaml"],
  waits: { isDefault: true, until: "a step of the smoke test is done", timeoutMs: 2 * 60_000 },
  details: [
    "Changes nothing, except with --smoke-test. Without -n and NAME it checks the protected VMs of all namespaces. In a group where " +
      "something is wrong, the table omits passed checks; -o wide shows every check.",
    "--smoke-test creates a VM of 64 MiB in the namespace, and deletes it also after a failure or Ctrl-C. --nodes, " +
      "--selector and --network apply to this VM (default: any two nodes, the pod network), and --timeout to each step.",
  ],
  examples: [
    { line: "doctor", summary: "check everything; the exit status is 1 if a check fails" },
    { line: "doctor --smoke-test --nodes node-a,node-b", summary: "also test a real failover between these nodes" },
    {
      line: "doctor -o json | jq '.findings[] | select(.level == \"failure\")'",
      summary: "failures only, for a script",
    },
  ],
  run: (session) => runDoctor(session, { smokeTest: parseSmokeTestFlags(session.invocation) }),
};

type DoctorOptions = {
  readonly smokeTest?: ReturnType<typeof parseSmokeTestFlags>;
  /** A failure of this check is printed, but does not change the exit status. */
  readonly pendingCheck?: string | undefined;
};

export async function runDoctor(session: Session, { smokeTest, pendingCheck }: DoctorOptions): Promise<number> {
  const { terminal, invocation } = session;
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
  if (!printStructured(session, encodeReport(groups))) {
    terminal.print(formatFindings(groups, terminal.paint, invocation.texts.get("output") === "wide"));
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
