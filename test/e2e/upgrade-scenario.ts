/**
 * An upgrade from an earlier release and the rollback, by the commands of docs/guides/upgrade.md, with two VMs under load
 * and one that is shut down. long/upgrade-*.test.ts run it for each release.
 *
 * All three nodes have sides of two guests each, so that no agent can be replaced without a guest that needs it. What a release has
 * stored is opened by the next one: the guest that is shut down stays so, and starts from its disks when it is asked to.
 * Releases of 0.1.0 create second replicas in a shared namespace. One VM runs there, and the upgrade has to empty it.
 */
import { afterAll, beforeAll, expect, test } from "@jest/globals";
import { readEtcdImage } from "../../config/release/pins.ts";
import { requestAnnotations } from "../../src/api/requests.ts";
import { parseGuestPair } from "../../src/api/guest-pair.ts";
import type { ProtectedVm } from "../../src/api/protected-vm.ts";
import { SUCCESSOR_LOAD_MS } from "../../src/operator/core/agent-rollout.ts";
import { kindOf, type KubeObject } from "../../src/platform/kube/kube-object.ts";
import { execEtcdctl } from "../../src/ui/doctor/quorum-commands.ts";
import { present } from "../../src/lib/assert.ts";
import { mergeJson } from "../../src/lib/json-merge.ts";
import { findMissingInImage } from "../lab/clients/synced-disk.ts";
import { sendGuestCommand } from "../lab/guest-commands.ts";
import { twinrunImage } from "../lab/kubernetes/images.ts";
import { waitForFastCheckpoints } from "./fast-checkpoints.ts";
import { buildProtectedGuest, type ManifestOptions } from "./guest-manifests.ts";
import { kubectl } from "./kubectl.ts";
import { chart, olderEtcdImage, type Platform, startPlatform, systemNamespace, tenantNamespace } from "./platform.ts";
import { ProtectionWatch, type UnprotectedInterval } from "./protection-watch.ts";
import { provideEarlierRelease, provideNextProtocol, type Release } from "./releases.ts";
import {
  componentNames,
  componentOf,
  components,
  isRenewed,
  pods,
  type TwinrunPod,
  waitForRollout,
  watchReadiness,
} from "./rollout.ts";
import { diskOf } from "./side-files.ts";
import { vmis } from "./cluster-faults.ts";
import { waitUntil } from "./wait-until.ts";
import { ClusterWitness, faultMsMax, log, setUpMsMax } from "./witness.ts";

/** Detection time is not tested here, and a busy host must not cause a false fault. */
const common = { kind: "busybox", detectionTimeoutMs: 5_000 } as const;
const runningVms = [
  { name: "web", ...common, address: "10.77.0.61", placement: { nodes: ["node-a", "node-b"] } },
  { name: "db", ...common, address: "10.77.0.62", placement: { nodes: ["node-b", "node-c"] } },
] as const;
const stoppedVm = {
  name: "till",
  ...common,
  address: "10.77.0.63",
  placement: { nodes: ["node-c", "node-a"] },
} as const;
const pairs = kindOf("twinrun.dev/v1alpha1", "GuestPair");
const ownTag = twinrunImage.replace(/^.*:/, "");

const protectedVms = kindOf("twinrun.dev/v1alpha1", "ProtectedVM");
const sharedKinds = [
  ...[vmis, kindOf("cdi.kubevirt.io/v1beta1", "DataVolume")],
  ...["Pod", "PersistentVolumeClaim", "Secret"].map((kind) => kindOf("v1", kind)),
];
const secret = { apiVersion: "v1", kind: "Secret", metadata: { namespace: tenantNamespace, name: "registry" } };

/** Releases of 0.1.0 copy the Secret into the shared namespace. */
function buildWithSecret(vm: ManifestOptions): KubeObject {
  const domain = { firmware: { kernelBoot: { container: { imagePullSecret: secret.metadata.name } } } };
  const spec = { virtualMachineTemplate: { spec: { template: { spec: { domain } } } } };
  return mergeJson(buildProtectedGuest(vm), { spec }) as KubeObject;
}

const readReason = ({ status }: ProtectedVm): string =>
  status?.conditions?.find(({ type }) => type === "Ready")?.reason ?? "";

/**
 * The resyncs that a new hook costs a VM: its standby is renewed or moves into the VM's namespace, and the VM switches over.
 * An agent of 0.1.0-early switches its primary over when it exits, so that replica returns as a standby with the new hook. On
 * the VM's first node it need not move either.
 */
const countRenewals = ({ spec, status }: ProtectedVm, from: string): number =>
  from === "0.1.0-early" && status?.primary?.node === spec.placement.nodes?.[0] ? 1 : 2;

/** Silences this long are logged when they end, next to the related state changes. */
const loggedSilenceMs = 1_500;

/** Returns a stop function, which returns the longest time in ms that the guest was unresponsive. */
function watchSilence(witness: ClusterWitness, guest: string): () => number {
  let [repliesCount, sinceMs, longestMs] = [witness.repliesCount, performance.now(), 0];
  const timer = setInterval(() => {
    const nowMs = performance.now();
    longestMs = Math.max(longestMs, nowMs - sinceMs);
    if (witness.repliesCount !== repliesCount) {
      if (nowMs - sinceMs >= loggedSilenceMs) {
        log(`${guest} responds again after ${Math.round(nowMs - sinceMs)} ms`);
      }
      [repliesCount, sinceMs] = [witness.repliesCount, nowMs];
    }
  }, 250);
  return () => {
    clearInterval(timer);
    return longestMs;
  };
}

type UpgradeOptions = {
  /** The commit or tag of a release. */
  readonly from: string;
  /** `nextProtocol` is this checkout with engines that cannot connect to those of any release. */
  readonly to: "checkout" | "nextProtocol";
  readonly flag: "--reuse-values" | "--reset-then-reuse-values";
};

export function testUpgrade({ from, to, flag }: UpgradeOptions): void {
  let platform: Platform;
  let earlier: Release;
  let target: Release;
  let witnesses: readonly ClusterWitness[] = [];
  /** The last number of each connection that `till` has acknowledged. */
  let written: readonly number[] = [];

  const isFirstVersion = (): boolean => earlier.tag === "0.1.0";

  beforeAll(async () => {
    earlier = await provideEarlierRelease(from, log);
    target = to === "checkout" ? { tag: ownTag, chart, images: [] } : await provideNextProtocol(log);
    expect(target.tag).not.toBe(earlier.tag);
    platform = await startPlatform({
      kinds: [common.kind],
      releases: [earlier, target],
      // 0.1.0 cannot protect a VM in the strict launcher.
      ...(isFirstVersion() ? { launcherProfile: "permissive" } : {}),
      log,
    });
  }, setUpMsMax);

  afterAll(async () => {
    await platform.stop();
  }, faultMsMax);

  /** Writes for a while, then shuts the guest down from inside. */
  async function writeAndShutDown(): Promise<void> {
    const client = await ClusterWitness.watch(platform, stoppedVm);
    const { acknowledged, faults } = await client.stop();
    expect(faults).toEqual([]);
    written = acknowledged;
    await sendGuestCommand(platform.lab, stoppedVm, "poweroff");
    await platform.waitForProtectedVm(stoppedVm.name, (vm) => readReason(vm) === "NotRunning");
    log(`${stoppedVm.name} is shut down`);
  }

  /** Checks that the VM stayed stopped, starts it, and verifies its writes. */
  async function startStoppedVm(): Promise<void> {
    const before = present(await platform.readProtectedVm(stoppedVm.name), "a ProtectedVM");
    expect(readReason(before)).toBe("NotRunning");
    const ref = { kind: protectedVms, namespace: tenantNamespace, name: stoppedVm.name };
    await platform.cluster.patch(ref, { metadata: { annotations: { [requestAnnotations.start]: "true" } } });
    const { status } = await platform.waitUntilReady(stoppedVm.name, faultMsMax / 3);
    expect(status?.term).toBeGreaterThanOrEqual(before.status?.term ?? Infinity);
    expectWrites(diskOf(status?.guest ?? "", status?.primary?.node ?? ""));
    log(`${stoppedVm.name} runs again, with all that it wrote`);
  }

  function expectWrites(disk: string): void {
    written.forEach((last, connection) => {
      expect(findMissingInImage([disk], connection, last)).toBeUndefined();
    });
  }

  async function switchOver(name: string): Promise<ProtectedVm> {
    const node = (await platform.waitUntilReady(name, faultMsMax / 3)).status?.standby?.node;
    const patch = { metadata: { annotations: { [requestAnnotations.switchoverTo]: node } } };
    await platform.cluster.patch({ kind: protectedVms, namespace: tenantNamespace, name }, patch);
    await platform.waitForProtectedVm(name, ({ status }) => status?.primary?.node === node);
    return await platform.waitUntilReady(name, faultMsMax / 3);
  }

  async function listShared(): Promise<readonly string[]> {
    const lists = await Promise.all(
      sharedKinds.map((kind) => platform.cluster.list(kind, { namespace: "twinrun-guests" })),
    );
    return lists.flatMap(({ items }) => items.map(({ metadata }) => metadata.name));
  }

  const isMoved = (vm: ProtectedVm): boolean =>
    readReason(vm) === "Protected" &&
    [vm.status?.primary, vm.status?.standby].every((side) => side?.vmi.namespace === tenantNamespace);

  /**
   * Resolves when the rollout is complete and every guest is protected. Protection may need `agentsCount` agents replaced.
   */
  async function change(
    what: string,
    command: () => Promise<unknown>,
    matches: (pod: TwinrunPod) => boolean,
    agentsCount = 1,
  ): Promise<readonly UnprotectedInterval[]> {
    const watch = new ProtectionWatch(platform);
    const silences = witnesses.map((witness, index) => watchSilence(witness, runningVms[index]?.name ?? ""));
    const before = await Promise.all(runningVms.map(({ name }) => platform.waitUntilReady(name, faultMsMax / 3)));
    await command();
    log(`${what}: Helm is done`);
    await waitForRollout(platform, matches);
    log(`${what}: every pod is new`);
    for (const { name } of runningVms) {
      await platform.waitForProtectedVm(name, (vm) => isMoved(vm) && isRenewed(vm), faultMsMax / 2);
    }
    const seen = await watch.stop();
    for (const { guest, unprotectedMs, copyMs } of seen) {
      log(
        `${what}: ${guest} was unprotected for ${Math.round(unprotectedMs)} ms, ${Math.round(copyMs)} ms of it copied`,
      );
    }
    for (const witness of witnesses) {
      await witness.waitForReplies();
    }
    const silentMs = silences.map((end) => Math.round(end()));
    log(
      `${what}: ${runningVms.map(({ name }) => name).join(" and ")} were unresponsive for ${silentMs.join(" and ")} ms`,
    );
    if (agentsCount === 1) {
      // Once for each of its agents. A guest that seems unprotected less often had an agent whose reports did not arrive, and the
      // operator has replaced the next agent without waiting for the copy.
      const counts = runningVms.map(({ name }) => seen.filter(({ guest }) => guest.startsWith(`${name}-`)).length);
      // Operators before 0.3.0 do not renew a VM for another hook.
      const renews = what === "upgrade" || (what === "rollback" && !["0.1.0", "0.2.0"].includes(earlier.tag));
      expect(counts).toEqual(before.map((vm) => 2 + (renews ? countRenewals(vm, from) : 0)));
    }
    const { items } = await platform.cluster.list(pairs, { namespace: systemNamespace });
    const opened = items.map((pair) => parseGuestPair(pair, pair.metadata.name));
    expect(opened.map(({ status }) => status?.sides?.length)).toEqual([2, 2, 2]);
    return seen;
  }

  /** No guest was unprotected while a pod was created or an agent loaded its code. */
  async function expectAgentsAhead(seen: readonly UnprotectedInterval[]): Promise<void> {
    const starts = (await listAgents()).map(({ status }) => status?.containerStatuses?.[0]?.state?.running?.startedAt);
    const lastStartMs = Math.max(...starts.map((at) => Date.parse(at ?? "")));
    expect(Math.min(...seen.map(({ sinceMs }) => sinceMs))).toBeGreaterThanOrEqual(lastStartMs + SUCCESSOR_LOAD_MS);
  }

  async function listPlacement(): Promise<unknown> {
    const launchers = await platform.cluster.list(pods, { namespace: tenantNamespace });
    const machines = await Promise.all(runningVms.map(({ name }) => platform.readProtectedVm(name)));
    return {
      pods: launchers.items
        .filter(({ metadata }) => !metadata.name.includes(stoppedVm.name))
        .map(({ metadata }) => metadata.uid),
      terms: machines.map((vm) => vm?.status?.term),
    };
  }

  const isOf =
    (tag: string) =>
    (pod: TwinrunPod): boolean =>
      pod.metadata.labels?.["app.kubernetes.io/version"] === tag &&
      (componentOf(pod) === "etcd" || pod.spec.containers[0]?.image.endsWith(`:${tag}`) === true);

  async function listAgents(): Promise<readonly TwinrunPod[]> {
    const { items } = await platform.cluster.list<TwinrunPod>(pods, { namespace: systemNamespace });
    return items.filter((pod) => componentOf(pod) === "agent");
  }

  async function listEtcdImages(): Promise<ReadonlySet<string>> {
    const flags = [
      "--selector=app.kubernetes.io/component=etcd",
      "--output=jsonpath={.items[*].spec.containers[0].image}",
    ];
    return new Set((await kubectl(platform, "get", "pods", "--namespace", systemNamespace, ...flags)).split(" "));
  }

  /** A record that was lost and written again would have a later revision of creation. */
  async function listRecordOrigins(): Promise<readonly string[]> {
    const context = { cluster: platform.cluster, call: {}, systemNamespace };
    const fields = await execEtcdctl(context, "twinrun-etcd-0-0", ["get", "--prefix", "/", "--write-out=fields"]);
    return fields.match(/^"Key".*\n"CreateRevision".*/gm) ?? [];
  }

  /** Replicas of 0.1.0 move only when the administrator decides so. */
  const upgrade = (values?: object): Promise<string> =>
    platform.helm(["upgrade", "twinrun", target.chart, flag, "--set", "guests.move=true"], values);

  test(
    "guests are protected by the earlier release",
    async () => {
      await platform.apply(secret);
      await platform.apply(buildWithSecret(stoppedVm));
      await platform.waitUntilReady(stoppedVm.name, faultMsMax / 3);
      await writeAndShutDown();
      witnesses = await Promise.all(runningVms.map((guest) => ClusterWitness.start(platform, guest)));
      const { status } = await switchOver("db");
      expect(status?.primary?.vmi.namespace).toBe(isFirstVersion() ? "twinrun-guests" : tenantNamespace);
      expect((await listShared()).some((name) => name.includes(secret.metadata.name))).toBe(isFirstVersion());
    },
    faultMsMax,
  );

  if (to === "checkout") {
    test(
      "[upgrade-protected] to this one: every guest is protected until all new agents run",
      async () => {
        const readiness = watchReadiness(platform);
        const seen = await change("upgrade", upgrade, isOf(target.tag)).finally(readiness.stop);
        const least = await readiness.stop();
        expect(componentNames.filter((name) => (least[name] ?? 0) < components[name].readyMin)).toEqual([]);
        await expectAgentsAhead(seen);
        expect(await listEtcdImages()).toEqual(new Set([olderEtcdImage]));
        // Moves and renewals come last, one after the other.
        const first = present(seen.at(-2), "a move");
        expect(seen.at(-1)?.sinceMs).toBeGreaterThan(first.sinceMs + first.unprotectedMs);
        // The renewals have replaced the shim of the earlier release.
        for (const { name } of runningVms) {
          await waitForFastCheckpoints(platform, name);
        }
      },
      2 * faultMsMax,
    );

    test(
      "[upgrade-namespace] the stopped VM moves after its start, the shared namespace is empty, and moved replicas work",
      async () => {
        await startStoppedVm();
        const { status } = await platform.waitForProtectedVm(stoppedVm.name, isMoved, faultMsMax / 2);
        await waitUntil("twinrun-guests is empty", async () => (await listShared()).length === 0);
        log("twinrun-guests is empty");
        expectWrites(diskOf(status?.guest ?? "", status?.standby?.node ?? ""));
        await switchOver("web");
        await writeAndShutDown();
      },
      2 * faultMsMax,
    );

    test(
      "from this one to the next: no guest switches over or waits for a new QEMU, so only the resync remains",
      async () => {
        const before = await listPlacement();
        const podLabels = { release: "next" };
        const isNext = (pod: TwinrunPod): boolean =>
          componentOf(pod) !== "agent" || pod.metadata.labels?.["release"] === "next";
        await expectAgentsAhead(await change("next upgrade", () => upgrade({ agent: { podLabels } }), isNext));
        expect(await listPlacement()).toEqual(before);
      },
      2 * faultMsMax,
    );

    test(
      "[helm-rollback] helm rollback goes back to the earlier release",
      async () => {
        await change("rollback", () => platform.helm(["rollback", "twinrun", "1"]), isOf(earlier.tag));
        await startStoppedVm();
      },
      2 * faultMsMax,
    );

    test(
      "the chart's etcd opens the records of the older one",
      async () => {
        const before = await listRecordOrigins();
        expect(before.length).toBeGreaterThanOrEqual(3);
        const values = { quorum: { etcd: { image: { tag: readEtcdImage().replace(/^.*:/, "") } } } };
        await change("upgrade with etcd", () => upgrade(values), isOf(target.tag), 3);
        expect(await listEtcdImages()).toEqual(new Set([readEtcdImage()]));
        expect(await listRecordOrigins()).toEqual(expect.arrayContaining([...before]));
      },
      2 * faultMsMax,
    );
  } else {
    test(
      "[upgrade-protocol] incompatible engines: each guest is protected as soon as both of its agents are new",
      async () => {
        await expectAgentsAhead(await change("other protocol", upgrade, isOf(target.tag), 3));
      },
      2 * faultMsMax,
    );

    test(
      "[rollback-protocol] helm rollback also works",
      async () => {
        const rollBack = (): Promise<string> => platform.helm(["rollback", "twinrun", "1"]);
        await change("rollback of the protocol", rollBack, isOf(earlier.tag), 3);
        await startStoppedVm();
      },
      2 * faultMsMax,
    );
  }

  test(
    "[upgrade-no-loss] in the end no reply was lost, duplicated or reordered, and no connection broke",
    async () => {
      for (const witness of witnesses) {
        await witness.expectNothingLost();
      }
    },
    faultMsMax,
  );
}
