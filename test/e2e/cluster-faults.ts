/** Fault injection on a cluster, and the faults that every installation must survive. */
import { setTimeout as sleep } from "node:timers/promises";
import { requestAnnotations } from "../../src/api/requests.ts";
import { assert, present } from "../../src/lib/assert.ts";
import { kindOf, type KubeObject } from "../../src/platform/kube/kube-object.ts";
import { kubectl } from "./kubectl.ts";
import { type Platform, systemNamespace, tenantNamespace } from "./platform.ts";
import type { ClusterFault, FaultContext } from "./witness.ts";

const pods = kindOf("v1", "Pod");
export const vmis = kindOf("kubevirt.io/v1", "VirtualMachineInstance");

export const component = (name: string): string => `app.kubernetes.io/component=${name}`;

/** Deletes pods without a grace period, as in a crash. */
export async function deletePods({ cluster }: Platform, labelSelector: string, node?: string): Promise<void> {
  const fieldSelector = node === undefined ? undefined : `spec.nodeName=${node}`;
  const { items } = await cluster.list(pods, { namespace: systemNamespace, labelSelector, fieldSelector });
  assert(items.length > 0, `there are pods with ${labelSelector}`);
  for (const { metadata } of items) {
    await cluster.remove({ kind: pods, namespace: systemNamespace, name: metadata.name }, { gracePeriodSeconds: 0 });
  }
}

type Agent = KubeObject & { readonly status?: { readonly conditions?: readonly { type: string; status: string }[] } };
type Agents = KubeObject & {
  readonly status?: { readonly updatedNumberScheduled?: number; readonly desiredNumberScheduled?: number };
};

/**
 * Replaces every agent pod, as an upgrade does, and waits for the last. Returns for each whether `isHealthy` held in the
 * poll just before or just after its deletion.
 */
export async function rollAgents(platform: Platform, isHealthy: () => Promise<boolean>): Promise<readonly boolean[]> {
  const { cluster } = platform;
  const scope = { namespace: systemNamespace, labelSelector: component("agent") };
  const old = new Set((await cluster.list(pods, scope)).items.map(({ metadata }) => metadata.uid));
  await kubectl(platform, "rollout", "restart", "--namespace", systemNamespace, "daemonset/twinrun-agent");
  const seen: boolean[] = [];
  for (let [before, now] = [false, await isHealthy()]; ; [before, now] = [now, await isHealthy()]) {
    const agents = (await cluster.list<Agent>(pods, scope)).items;
    const uids = agents.filter(({ metadata }) => metadata.deletionTimestamp === undefined).map(uidOf);
    for (const gone of [...old].filter((uid) => !uids.includes(uid))) {
      old.delete(gone);
      seen.push(before || now);
    }
    const set = (await cluster.list<Agents>(kindOf("apps/v1", "DaemonSet"), scope)).items[0]?.status;
    const isNew = set?.updatedNumberScheduled === set?.desiredNumberScheduled;
    if (old.size === 0 && isNew && agents.length === set?.desiredNumberScheduled && agents.every(isReadyAgent)) {
      return seen;
    }
    await sleep(100);
  }
}

const uidOf = ({ metadata }: KubeObject): string | undefined => metadata.uid;
const isReadyAgent = ({ status }: Agent): boolean =>
  status?.conditions?.some((each) => each.type === "Ready" && each.status === "True") === true;

async function deleteVmi({ platform, guest }: FaultContext, side: "primary" | "standby"): Promise<void> {
  const vm = await platform.readProtectedVm(guest);
  const { vmi } = present(vm?.status?.[side], `a ${side}`);
  await platform.cluster.patch(
    { kind: vmis, ...vmi },
    { metadata: { labels: { "twinrun.dev/allow-delete": "true" } } },
  );
  await platform.cluster.remove({ kind: vmis, ...vmi });
}

async function request({ platform, guest }: FaultContext, annotation: string, node: string): Promise<void> {
  const ref = { kind: kindOf("twinrun.dev/v1alpha1", "ProtectedVM"), namespace: tenantNamespace, name: guest };
  await platform.cluster.patch(ref, { metadata: { annotations: { [annotation]: node } } });
}

export const requestedSwitchover: ClusterFault = {
  what: "[switchover-requested] a user asks for a switchover",
  ends: "elsewhere",
  inject: (context) => request(context, requestAnnotations.switchoverTo, context.standby),
};

export async function cyclePower({ lab }: Platform, node: string): Promise<void> {
  await lab.powerOff(node);
  await sleep(5_000);
  await lab.powerOn(node);
}

/** The node that has no side of the guest. */
const findThird = ({ platform, primary, standby }: FaultContext): string =>
  present(
    platform.lab.nodeNames.find((name) => name !== primary && name !== standby),
    "a third node",
  );

async function interruptKubelet({ platform: { lab }, primary }: FaultContext): Promise<void> {
  await lab.stopKubelet(primary);
  await sleep(10_000);
  await lab.startKubelet(primary);
}

async function cutReplication({ platform: { lab }, primary, standby }: FaultContext): Promise<void> {
  for (const network of ["management", "replication"] as const) {
    lab.cutLink(primary, network, standby);
  }
  await sleep(5_000);
  for (const network of ["management", "replication"] as const) {
    lab.restoreLink(primary, network, standby);
  }
}

/** Drains the primary's node as a user would, and then uncordons it. */
async function drain({ platform, primary }: FaultContext): Promise<void> {
  const options = ["--ignore-daemonsets", "--delete-emptydir-data", "--timeout=120s"];
  await kubectl(platform, "drain", primary, ...options);
  const { items } = await platform.cluster.list(pods, {
    labelSelector: "kubevirt.io=virt-launcher",
    fieldSelector: `spec.nodeName=${primary}`,
  });
  assert(items.length === 0, `no guest is left on ${primary}`);
  await kubectl(platform, "uncordon", primary);
}

/** The deletion must be refused, with a message that names the step to take first. */
async function tryDeleteCrds({ platform }: FaultContext): Promise<void> {
  for (const name of ["protectedvms.twinrun.dev", "guestpairs.twinrun.dev"]) {
    const output = await kubectl(platform, "delete", "crd", name, "--wait=false").catch(String);
    assert(
      /twinrun-crd-deletion.*kubectl get protectedvms/.test(output),
      `kubectl delete crd ${name} is refused: ${output}`,
    );
  }
}

export const coreFaults: readonly ClusterFault[] = [
  {
    what: "[power-loss-primary] the primary's node loses power",
    ends: "elsewhere",
    inject: (context) => cyclePower(context.platform, context.primary),
  },
  {
    what: "[power-loss-standby] the standby's node loses power",
    ends: "there",
    inject: (context) => cyclePower(context.platform, context.standby),
  },
  {
    what: "the third node loses power, with its quorum and operator pods",
    ends: "there",
    inject: (context) => cyclePower(context.platform, findThird(context)),
  },
  requestedSwitchover,
  {
    what: "a user asks for a failover",
    ends: "elsewhere",
    inject: (context) => request(context, requestAnnotations.failoverFrom, context.primary),
  },
  { what: "[primary-drained] the primary's node is drained", ends: "elsewhere", inject: drain },
  {
    what: "[kubelet-stopped] the kubelet of the primary's node is stopped for a while",
    ends: "there",
    inject: interruptKubelet,
  },
  {
    what: "[standby-agent-killed] the agent of the standby is killed",
    ends: "there",
    inject: ({ platform, standby }) => deletePods(platform, component("agent"), standby),
  },
  {
    what: "[operators-killed] both operators are killed",
    ends: "there",
    inject: ({ platform }) => deletePods(platform, component("operator")),
  },
  {
    what: "[quorum-killed] all replicas of the quorum service are killed",
    ends: "there",
    inject: ({ platform }) => deletePods(platform, component("quorum")),
  },
  {
    what: "[all-links-cut] both replication links between the nodes are cut for a while",
    ends: "there",
    inject: cutReplication,
  },
  {
    what: "[standby-vmi-deleted] the standby's VirtualMachineInstance is deleted by hand",
    ends: "there",
    inject: (context) => deleteVmi(context, "standby"),
  },
  {
    what: "the primary's VirtualMachineInstance is deleted by hand",
    ends: "elsewhere",
    inject: (context) => deleteVmi(context, "primary"),
  },
  {
    what: "a user tries to delete Twinrun's CRDs",
    ends: "there",
    inject: tryDeleteCrds,
  },
];
