/** The smoke test: creates a temporary ProtectedVM, runs the steps on it, and deletes it whatever happens. */
import { randomUUID } from "node:crypto";
import { listFlagValues } from "../../../cluster/core/objects/workloads.ts";
import { usageError } from "../../../lib/cli-failure.ts";
import { Failure, messageOf } from "../../../lib/failure.ts";
import { valueOr } from "../../../lib/known.ts";
import { hasKubeCode } from "../../../platform/kube/kube-failure.ts";
import { kindOf } from "../../../platform/kube/kube-object.ts";
import { PROOF_ACCOUNT, PROOF_ANNOTATION } from "../../doctor/core/install-proof.ts";
import { checkCluster } from "../../doctor/core/cluster-checks.ts";
import type { ClusterFacts } from "../../doctor/core/facts.ts";
import { failure, type Finding, type FindingGroup, hasFailure, ok, formatFinding } from "../../doctor/core/findings.ts";
import { checkGuest } from "../../doctor/core/guest-checks.ts";
import { listEligibleNodes } from "../../doctor/core/node-checks.ts";
import {
  encodeSmokeTestVm,
  listSmokeTestTolerations,
  type SmokeTestSettings,
} from "../../doctor/core/smoke-test-vm.ts";
import { listEvents } from "../../doctor/guest-events.ts";
import { readLauncherLogs } from "../../doctor/launcher-logs.ts";
import { readGuestFacts } from "../../doctor/read-facts.ts";
import { type Invocation, isFlagGiven } from "../shell/command.ts";
import { waitUntil } from "../shell/follow.ts";
import {
  tryLookup,
  findObject,
  kinds,
  readNamespace,
  readVm,
  type Session,
  CLI_FIELD_MANAGER,
} from "../shell/session.ts";
import { parsePlacement } from "./protect.ts";
import { listSmokeTestSteps, type VmName } from "./smoke-test-steps.ts";

type SmokeTestFlags = Pick<SmokeTestSettings, "placement" | "network">;

/** Undefined without --smoke-test. Throws UsageWrong. */
export function parseSmokeTestFlags(invocation: Invocation): SmokeTestFlags | undefined {
  const { switches, texts } = invocation;
  if (!switches.has("smoke-test")) {
    const flag = (["nodes", "selector", "network", "timeout"] as const).find((each) => isFlagGiven(invocation, each));
    if (flag !== undefined) {
      throw usageError(`--${flag} applies only to the smoke test: add --smoke-test`);
    }
    return undefined;
  }
  const [nodes, selector, network] = [texts.get("nodes"), texts.get("selector"), texts.get("network")];
  if (network?.includes(",") === true) {
    throw usageError("--network must name one network: the smoke test's VM has one interface");
  }
  return { placement: (nodes ?? selector) === undefined ? undefined : parsePlacement(nodes, selector), network };
}

export async function runSmokeTest(
  session: Session,
  facts: ClusterFacts,
  flags: SmokeTestFlags,
): Promise<FindingGroup> {
  const group = (...findings: readonly Finding[]): FindingGroup => ({
    subject: "Smoke test",
    findings,
    showsAll: true,
  });
  if (hasFailure([checkCluster(facts)])) {
    return group(failure("Create", "not run, because a check of the cluster failed", "fix that failure first"));
  }
  const [hookImage] = listFlagValues(valueOr(facts.workloads, []), "operator", "hook-image");
  const [hookMode] = listFlagValues(valueOr(facts.workloads, []), "operator", "hook-mode");
  if (hookImage === undefined) {
    const remedy = `run it as a user who may list the workloads in namespace ${facts.systemNamespace}`;
    return group(failure("Create", "not run, because the operator's --hook-image cannot be read", remedy));
  }
  const vm = { namespace: await readNamespace(session), name: `smoke-test-${randomUUID().slice(0, 8)}` };
  const terminated = new AbortController();
  const terminate = (): void => {
    terminated.abort();
  };
  // A cancelled CI job or a closed terminal must not leave the VM behind either.
  process.once("SIGTERM", terminate).once("SIGHUP", terminate);
  try {
    const interruptible = withSignal(session, AbortSignal.any([session.signal, terminated.signal]));
    const tolerations = listSmokeTestTolerations(listEligibleNodes(facts));
    const findings = await testVm(interruptible, facts, { ...vm, ...flags, tolerations, hookImage, hookMode });
    session.signal.throwIfAborted();
    if (!hasFailure([group(...findings)])) {
      await recordProof(session);
    }
    return group(...findings);
  } finally {
    process.off("SIGTERM", terminate).off("SIGHUP", terminate);
  }
}

/** A tenant may not write the record. Without it, the next `install` repeats the test. */
async function recordProof({ cluster, call, systemNamespace: namespace }: Session): Promise<void> {
  const ref = { kind: kindOf("v1", "ServiceAccount"), namespace, name: PROOF_ACCOUNT };
  const metadata = { annotations: { [PROOF_ANNOTATION]: new Date().toISOString() } };
  await tryLookup(cluster.patch(ref, { metadata }, { ...call, fieldManager: CLI_FIELD_MANAGER }));
}

const withSignal = (session: Session, signal: AbortSignal): Session => ({
  ...session,
  signal,
  call: { ...session.call, signal },
});

async function testVm(session: Session, facts: ClusterFacts, settings: SmokeTestSettings): Promise<readonly Finding[]> {
  const { terminal, cluster } = session;
  const vm = { namespace: settings.namespace, name: settings.name };
  // Also for the creation: an aborted request could still be executed after the deletion.
  const uninterruptible = withSignal(session, new AbortController().signal);
  session.signal.throwIfAborted();
  terminal.log(`smoke test: creating ProtectedVM ${vm.namespace}/${vm.name}`);
  try {
    await cluster.create(encodeSmokeTestVm(settings), { ...uninterruptible.call, fieldManager: CLI_FIELD_MANAGER });
  } catch (error) {
    const mayExist = hasKubeCode(error, "Unreachable", "TimedOut", "ServerTrouble");
    const failed = failure(
      "Create",
      messageOf(error),
      "run kubectl twinrun doctor --smoke-test with -n and a namespace in which you may create ProtectedVMs",
    );
    return mayExist ? [failed, await removeVm(uninterruptible, vm)] : [failed];
  }
  const findings: Finding[] = [];
  try {
    findings.push(...(await runSteps(session, vm)));
    const hasFailed = findings.some(({ level }) => level === "failure");
    if (!session.signal.aborted) {
      findings.push(...valueOr(await tryLookup(diagnose(session, facts, vm, hasFailed)), []));
    }
  } finally {
    const removal = await removeVm(uninterruptible, vm);
    findings.push(removal);
    if (session.signal.aborted) {
      terminal.log(formatFinding(removal, terminal.stderrPaint).join("\n"));
    }
  }
  return findings;
}

/** Stops at the first failure. */
async function runSteps(session: Session, vm: VmName): Promise<readonly Finding[]> {
  const findings: Finding[] = [];
  for (const { check, run } of listSmokeTestSteps(session, vm)) {
    try {
      findings.push({ check, ...(await run()) });
    } catch (error) {
      if (!(error instanceof Failure) && !session.signal.aborted) {
        throw error;
      }
      return [
        ...findings,
        { level: "failure", check, message: session.signal.aborted ? "interrupted" : messageOf(error) },
      ];
    }
  }
  return findings;
}

const EVENTS_MAX = 8;

/** Collects what is lost with the VM: its trackers and, after a failure, everything that may explain it. */
async function diagnose(
  session: Session,
  facts: ClusterFacts,
  { namespace, name }: VmName,
  hasFailed: boolean,
): Promise<readonly Finding[]> {
  const vm = await readVm(session, namespace, name);
  const { findings } = checkGuest({ ...facts, nowMs: Date.now() }, await readGuestFacts(session, facts, vm));
  if (!hasFailed) {
    return findings.filter(({ check }) => check === "Tracking");
  }
  for (const line of await readLauncherLogs(session, vm)) {
    session.terminal.log(line);
  }
  const events = valueOr(await tryLookup(listEvents(session, [vm])), []).filter(({ type }) => type === "Warning");
  const messages = new Set(events.map(({ reason = "", note = "" }) => `${reason}: ${note}`));
  return [
    // The containerDisk and the pod network, of which GuestSpec warns, are intended.
    ...findings.filter(({ level, check }) => level !== "ok" && check !== "GuestSpec"),
    ...[...messages].slice(-EVENTS_MAX).map((message) => ({ level: "warning", check: "Events", message }) as const),
  ];
}

/** The operator's finalizer holds the ProtectedVM until its instances and its GuestPair are gone. */
async function removeVm(session: Session, vm: VmName): Promise<Finding> {
  const ref = { kind: kinds.protectedVm, ...vm };
  const subject = `ProtectedVM ${vm.namespace}/${vm.name}`;
  try {
    await waitUntil(session, {
      timeoutHint: "it may still exist",
      poll: async () => {
        await session.cluster.remove(ref, session.call);
        return {
          tag: (await findObject(session, ref)) === undefined ? "done" : "waiting",
          message: `deleting ${subject}`,
        };
      },
    });
    return ok("Cleanup", `${subject} is deleted`);
  } catch (error) {
    return failure("Cleanup", messageOf(error), `kubectl delete protectedvm -n ${vm.namespace} ${vm.name}`);
  }
}
