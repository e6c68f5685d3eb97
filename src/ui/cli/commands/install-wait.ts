/** The waits of `install`: for Helm's hook, for the workloads, for the agents of an upgrade and for the pair store. */
import type { PodView, Workload } from "../../../cluster/core/objects/pod-views.ts";
import { componentOf } from "../../../cluster/core/objects/workloads.ts";
import { CliFailure } from "../../../lib/cli-failure.ts";
import type { Json } from "../../../lib/json-merge.ts";
import { valueOr } from "../../../lib/known.ts";
import { kindOf } from "../../../platform/kube/kube-object.ts";
import { sleep } from "../../../platform/telemetry/sleep.ts";
import { checkPairStore } from "../../doctor/core/pair-store-checks.ts";
import { countDesiredPods, isObserved, isWorkloadPod } from "../../doctor/core/pod-problems.ts";
import { readPodRelease } from "../../doctor/core/upgrade-refusals.ts";
import type { PodScope } from "../../doctor/pod-facts.ts";
import { readPairStoreState } from "../../doctor/quorum-facts.ts";
import { TWINRUN_SELECTOR } from "../../doctor/read-facts.ts";
import { listOwnPods } from "../../doctor/upgrade-guard.ts";
import { readWaitTimeoutMs, waitUntil } from "../shell/follow.ts";
import { PodWatch } from "../shell/pod-watch.ts";
import { kinds, listObjects, type Session, tryLookup } from "../shell/session.ts";
import { applyChart } from "./install-helm.ts";

const POLL_INTERVAL_MS = 1_000;

async function readHook(session: Session, earlier: readonly (string | undefined)[] = []): Promise<PodScope> {
  const { systemNamespace: namespace } = session;
  const scope = { namespace, labelSelector: `${TWINRUN_SELECTOR},app.kubernetes.io/component=upgrade` };
  const jobs = valueOr(await tryLookup(listObjects<Workload>(session, kindOf("batch/v1", "Job"), scope)), []);
  const controllers = jobs.filter(({ metadata }) => !earlier.includes(metadata.uid));
  const isCurrent = ({ metadata }: PodView): boolean =>
    controllers.some((job) => job.metadata.uid === metadata.ownerReferences?.[0]?.uid);
  const pods = valueOr(await tryLookup(listObjects<PodView>(session, kinds.pod, scope)), []).filter(isCurrent);
  return { namespace, controllers, pods };
}

/** Returns the chart's notes. Helm would wait five minutes for a hook whose pod does not start, and then not say why. */
export async function applyChartAndWatchHook(session: Session, values: Json): Promise<string> {
  // A failed hook remains until Helm runs the next one.
  const earlier = (await readHook(session)).controllers.map(({ metadata }) => metadata.uid);
  const watch = new PodWatch(session, "Helm has changed nothing. Fix the cause, and repeat the command.");
  const ended = new AbortController();
  const signal = AbortSignal.any([session.signal, ended.signal]);
  const watchHook = async (): Promise<void> => {
    while (!signal.aborted) {
      await sleep(POLL_INTERVAL_MS, signal);
      await watch.check(await readHook(session, earlier));
    }
  };
  const end = (): void => ended.abort();
  const [helm, hook] = await Promise.allSettled([
    applyChart({ ...session, signal }, values).finally(end),
    watchHook().finally(end),
  ]);
  if (helm.status === "fulfilled") {
    return helm.value;
  }
  if (hook.status === "rejected") {
    throw hook.reason;
  }
  const refusal = findRefusal(await readHook(session, earlier));
  if (refusal !== undefined) {
    throw buildUpgradeFailure(refusal);
  }
  await watch.printProblems();
  throw helm.reason;
}

export const buildUpgradeFailure = (refusals: readonly string[]): CliFailure =>
  new CliFailure("Refused", ["the upgrade is refused, and nothing has changed:", ...refusals].join("\n- "));

/** The findings of a guard that has failed, from its termination message. An older Helm does not print its log. */
function findRefusal({ pods }: PodScope): readonly string[] | undefined {
  const message = pods[0]?.status?.containerStatuses?.[0]?.state?.terminated?.message;
  return message?.match(/(?<=^WRONG: ).*/gm) ?? undefined;
}

/** A Deployment's `replicas` includes the pods that a rollout has added. */
function isReady(workload: Workload): boolean {
  const { numberReady = 0, readyReplicas = 0, replicas = 0 } = workload.status ?? {};
  const desired = countDesiredPods(workload);
  return workload.kind === "DaemonSet"
    ? numberReady >= Math.max(1, desired)
    : readyReplicas >= Math.max(replicas, desired);
}

/** The operator replaces an agent only when that is safe for its VMs, which may take hours. */
function isRolledOut(workload: Workload, hasVms: boolean): boolean {
  const { updatedNumberScheduled = 0, updatedReplicas = updatedNumberScheduled } = workload.status ?? {};
  const isUpdated = updatedReplicas >= countDesiredPods(workload) || (hasVms && componentOf(workload) === "agent");
  return isObserved(workload) && isReady(workload) && isUpdated;
}

/** Old pods that are ready do not count, because the new ones may crash. */
export async function waitForWorkloads(session: Session, hasVms: boolean): Promise<void> {
  const { systemNamespace: namespace } = session;
  const scope = { namespace, labelSelector: TWINRUN_SELECTOR };
  const remedy =
    "Fix the cause, and repeat the command. It retains the installed values, so correct one with --values.";
  const watch = new PodWatch(session, remedy);
  const poll = async () => {
    const lists = await Promise.all(
      [kinds.deployment, kinds.daemonSet, kinds.statefulSet].map((kind) => listObjects<Workload>(session, kind, scope)),
    );
    const controllers = lists.flat();
    const names = controllers.flatMap((each) => (isRolledOut(each, hasVms) ? [] : [each.metadata.name]));
    if (names.length > 0) {
      const pods = (await listObjects<PodView>(session, kinds.pod, scope)).filter(isWorkloadPod);
      await watch.check({ namespace, controllers, pods });
    }
    return { tag: names.length === 0 ? "done" : "waiting", message: `waiting for ${names.join(", ")}` } as const;
  };
  const timeoutHint = `see kubectl get pods --namespace ${namespace}, and repeat the command`;
  await watch.explain(waitUntil(session, { timeoutHint, poll }));
}

/** Agents that an upgrade has yet to replace. */
export async function countEarlierAgents(session: Session): Promise<number> {
  const pods = await listOwnPods(session, session.systemNamespace);
  return pods.filter((pod) => componentOf(pod) === "agent" && readPodRelease(pod) !== session.ownVersion).length;
}

/** The operator replaces one agent at a time, and waits for the VMs' resyncs in between. So the timeout is for each agent. */
export async function waitForAgents(session: Session): Promise<void> {
  const timeoutHint =
    "the upgrade continues in the cluster. The operator's log has the cause after `outdated agents wait until`. " +
    "Repeat the command to wait again";
  let left = await countEarlierAgents(session);
  const waitForNext = (before: number): Promise<string> =>
    waitUntil(session, {
      timeoutHint,
      poll: async () => {
        left = await countEarlierAgents(session);
        const message = `replacing the agents, one at a time: ${left} left`;
        return { tag: left < before ? "done" : "waiting", message };
      },
    });
  while (left > 0) {
    await waitForNext(left);
  }
}

/** A witness that has just joined is in use after a minute. */
const PAIRING_MS_MAX = 90_000;

/** The store's pods are ready before the operator reports them as paired. If it never does, doctor says why. */
export async function waitForPairing(session: Session): Promise<void> {
  const untilMs = performance.now() + Math.min(PAIRING_MS_MAX, readWaitTimeoutMs(session));
  for (;;) {
    const { level, message } = checkPairStore(await readPairStoreState(session), session.systemNamespace);
    if (level === "note" || level === "warning" || performance.now() >= untilMs) {
      return;
    }
    session.terminal.showProgress(`waiting for the pair store: ${message}`);
    await sleep(POLL_INTERVAL_MS, session.signal);
  }
}
