/**
 * Chart lifecycle on a cluster: `helm test`, a refused uninstall, a refused upgrade, access without a
 * certificate, uninstall, and reinstall. One guest is protected meanwhile, with one client that never reconnects.
 */
import { afterAll, beforeAll, expect, test } from "@jest/globals";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { kindOf, type KubeObject, type ResourceKind } from "../../../src/platform/kube/kube-object.ts";
import { twinrunImage } from "../../lab/kubernetes/images.ts";
import { buildProtectedGuest } from "../guest-manifests.ts";
import { kubectl } from "../kubectl.ts";
import { chart, isReady, type Platform, startPlatform, systemNamespace, tenantNamespace } from "../platform.ts";
import { componentNames, componentOf, pods, type TwinrunPod } from "../rollout.ts";
import { describeOnCluster, faultMsMax, log, setUpMsMax, testNothingLost, ClusterWitness } from "../witness.ts";
import { removeConfirmed } from "../../../src/ui/console/confirmed-deletion.ts";

const guest = "counter";
const address = "10.77.0.61";
const protectedVms = kindOf("twinrun.dev/v1alpha1", "ProtectedVM");

async function listPodUids(platform: Platform): Promise<string[]> {
  const { items } = await platform.cluster.list<TwinrunPod>(pods, { namespace: systemNamespace });
  const own = items.filter((pod) => componentNames.some((name) => name === componentOf(pod)));
  return own.map(({ metadata }) => `${metadata.name} ${metadata.uid ?? ""}`).sort();
}

describeOnCluster(import.meta.filename)("the chart on a cluster", () => {
  let platform: Platform;
  let witness: ClusterWitness;

  beforeAll(async () => {
    platform = await startPlatform({ kinds: ["busybox"], log });
  }, setUpMsMax);

  afterAll(async () => {
    await platform.stop();
  }, faultMsMax);

  test(
    "helm test finds nothing wrong",
    async () => {
      expect(await platform.helm(["test", "twinrun"])).toContain("Phase:          Succeeded");
    },
    faultMsMax,
  );

  test(
    "a guest is protected, and a client counts its responses",
    async () => {
      const placement = { nodes: ["node-a", "node-b"] };
      witness = await ClusterWitness.start(platform, { name: guest, kind: "busybox", address, placement });
    },
    faultMsMax,
  );

  test(
    "helm uninstall is refused, says why and what to do, and changes nothing",
    async () => {
      const message = /shop\/counter[^]*kubectl twinrun unprotect[^]*helm (rollback twinrun 1) /;
      const output = await platform.helm(["uninstall", "twinrun"]).catch(String);
      expect(output).toMatch(message);
      const before = await listPodUids(platform);
      await platform.helm((message.exec(output)?.[1] ?? "").split(" "));
      expect(await platform.helm(["status", "twinrun"])).toContain("STATUS: deployed");
      expect(await listPodUids(platform)).toEqual(before);
    },
    faultMsMax,
  );

  test(
    "a pod of a tenant gets nothing from any port of Twinrun, with no certificate, its own or a stolen one",
    async () => {
      const targets = await listPorts(platform, guest);
      const listUnusual = async (): Promise<ReadonlySet<string>> => {
        const lines = (await checkPortAccess(platform, targets)).split("\n");
        expect(lines.length).toBe(targets.length * 4);
        return new Set(lines.filter((line) => !line.endsWith(": 0 bytes")).map((line) => line.replace(/ .*:/, ":")));
      };
      expect(await listUnusual()).toEqual(new Set(["etcd-clients: not reached", "etcd-peers: not reached"]));
      // Not every cluster enforces policies.
      await kubectl(platform, "delete", "networkpolicy", "twinrun-etcd", "--namespace", systemNamespace);
      expect(await listUnusual()).toEqual(new Set());
    },
    faultMsMax,
  );

  test(
    "an upgrade is refused if the next agents would preempt other pods, says where and what to do, and changes nothing",
    async () => {
      const before = await listPodUids(platform);
      const agent = { resources: { requests: { memory: "4Ti" } } };
      const output = await platform.helm(["upgrade", "twinrun", chart], { agent }).catch(String);
      expect(output).toMatch(/node-a \(memory\).*node-b .*--set agent.surge=false/);
      expect(await listPodUids(platform)).toEqual(before);
    },
    faultMsMax,
  );

  testNothingLost(() => witness);

  test(
    "without ProtectedVMs helm uninstall removes everything, and with crds.keep=false the CRDs",
    async () => {
      await removeConfirmed(platform.cluster, { kind: protectedVms, namespace: tenantNamespace, name: guest });
      while ((await platform.readProtectedVm(guest)) !== undefined) {
        await sleep(200);
      }
      await platform.helm(["upgrade", "twinrun", chart, "--reuse-values"], { crds: { keep: false } });
      await platform.helm(["uninstall", "twinrun", "--wait"]);
      // Pods have a grace period, and their volumes are deleted after it.
      while ((await listLeftovers(platform)).some((left) => /^(pods|persistentvolumeclaims) /.test(left))) {
        await sleep(500);
      }
      expect(await listLeftovers(platform)).toEqual([]);
    },
    faultMsMax,
  );

  test(
    "a second installation works as the first one did",
    async () => {
      await platform.install({ kinds: [], log });
      const placement = { nodes: ["node-b", "node-a"] };
      await platform.apply(buildProtectedGuest({ name: "second", kind: "busybox", address, placement }));
      const vm = await platform.waitUntilReady("second");
      expect(isReady(vm)).toBe(true);
      expect(await platform.helm(["test", "twinrun"])).toContain("Phase:          Succeeded");
    },
    faultMsMax,
  );
});

type Addressable = KubeObject & {
  readonly spec?: { readonly clusterIP?: string; readonly port?: number };
  readonly status?: {
    readonly podIP?: string;
    readonly addresses?: readonly { readonly type: string; readonly address: string }[];
  };
};

/** The IP address of a node, pod or Service. */
function addressOf(object: Addressable | undefined): string {
  const { addresses, podIP } = object?.status ?? {};
  const onNode = addresses?.find(({ type }) => type === "InternalIP")?.address;
  return onNode ?? podIP ?? object?.spec?.clusterIP ?? "";
}

/** Lists `NAME=HOST:PORT` for all of Twinrun's internal listeners. */
async function listPorts(platform: Platform, name: string): Promise<string[]> {
  const find = async (
    kind: ResourceKind,
    matches: (object: Addressable) => boolean,
  ): Promise<Addressable | undefined> => {
    const scope = kind.namespaced ? { namespace: systemNamespace } : {};
    return (await platform.cluster.list<Addressable>(kind, scope)).items.find(matches);
  };
  const { guest: of, standby } = (await platform.readProtectedVm(name))?.status ?? {};
  const pair = await find(kindOf("twinrun.dev/v1alpha1", "GuestPair"), ({ metadata }) => metadata.name === of);
  const node = addressOf(await find(kindOf("v1", "Node"), ({ metadata }) => metadata.name === standby?.node));
  // Of two agents the one whose node sorts last listens for heartbeats, wherever the guest runs.
  const last = addressOf(await find(kindOf("v1", "Node"), ({ metadata }) => metadata.name === "node-b"));
  const quorum = addressOf(await find(pods, (pod) => componentOf(pod) === "quorum"));
  const operator = addressOf(await find(pods, (pod) => componentOf(pod) === "operator"));
  const etcd = addressOf(await find(kindOf("v1", "Service"), (service) => componentOf(service) === "etcd"));
  return [
    ...[`heartbeat=${last}:7001`, `agent-metrics=${node}:7002`, `engine=${node}:${pair?.spec?.port ?? 0}`],
    ...[`quorum=${quorum}:7000`, `operator-metrics=${operator}:9443`],
    ...[`etcd-clients=${etcd}:2379`, `etcd-peers=${etcd}:2380`],
  ];
}

/** Runs in a tenant's pod, with the certificate of node-c, which hosts no side of the guest. */
async function checkPortAccess(platform: Platform, targets: readonly string[]): Promise<string> {
  const script = readFileSync(join(import.meta.dirname, "../knock.ts"), "utf8");
  const stolen = async (file: string): Promise<string> =>
    await platform.lab.nodeExec("node-c", ["sh", "-c", `cat /var/lib/twinrun/pki/current/${file}`]);
  const env = [
    { name: "CERT", value: await stolen("tls.crt") },
    { name: "KEY", value: await stolen("tls.key") },
  ];
  const args = ["--input-type=module-typescript", "--eval", script, "--", ...targets];
  const ref = { kind: pods, namespace: tenantNamespace, name: "knock" };
  await kubectl(platform, "delete", "pod", ref.name, "--namespace", tenantNamespace, "--ignore-not-found");
  await platform.cluster.create({
    apiVersion: "v1",
    kind: "Pod",
    metadata: { name: ref.name, namespace: tenantNamespace },
    spec: { restartPolicy: "Never", containers: [{ name: "knock", image: twinrunImage, args, env }] },
  } as KubeObject);
  for (;;) {
    const phase = (await platform.cluster.read<TwinrunPod>(ref))?.status?.phase ?? "";
    if (["Succeeded", "Failed"].includes(phase)) {
      return (await platform.cluster.readText(ref, "log", {})).trim();
    }
    await sleep(500);
  }
}

/** By group and version. */
const namespacedPlurals: Readonly<Record<string, readonly string[]>> = {
  v1: ["pods", "secrets", "configmaps", "services", "serviceaccounts", "persistentvolumeclaims"],
  "apps/v1": ["deployments", "daemonsets", "statefulsets"],
  "batch/v1": ["jobs"],
  "coordination.k8s.io/v1": ["leases"],
  "networking.k8s.io/v1": ["networkpolicies"],
  "policy/v1": ["poddisruptionbudgets"],
  "rbac.authorization.k8s.io/v1": ["roles", "rolebindings"],
};
const clusterPlurals: Readonly<Record<string, readonly string[]>> = {
  "rbac.authorization.k8s.io/v1": ["clusterroles", "clusterrolebindings"],
  "apiextensions.k8s.io/v1": ["customresourcedefinitions"],
  "admissionregistration.k8s.io/v1": ["validatingadmissionpolicies", "validatingadmissionpolicybindings"],
};

/** Lists Twinrun's objects in the cluster, except its namespace and its default objects. */
async function listLeftovers(platform: Platform): Promise<string[]> {
  const kindsOf = (plurals: typeof clusterPlurals, namespaced: boolean): ResourceKind[] =>
    Object.entries(plurals).flatMap(([apiVersion, names]) =>
      names.map((plural) => ({ apiVersion, kind: plural, plural, namespaced })),
    );
  const left: string[] = [];
  for (const kind of [...kindsOf(namespacedPlurals, true), ...kindsOf(clusterPlurals, false)]) {
    const { items } = await platform.cluster.list(kind);
    const own = items.filter(({ metadata: { namespace, name } }) =>
      namespace === undefined
        ? name.includes("twinrun")
        : namespace === systemNamespace && !["kube-root-ca.crt", "default"].includes(name),
    );
    left.push(...own.map(({ metadata: { namespace = "", name } }) => `${kind.plural} ${namespace}/${name}`));
  }
  return left;
}
