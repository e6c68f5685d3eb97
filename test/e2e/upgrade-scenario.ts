/**
 * An upgrade from 0.5.0 by the commands of docs/guides/upgrade.md, with a VM in each mode under load and one that is shut down.
 * long/upgrade-*.test.ts run its variants.
 *
 * All three nodes have sides of two guests each, so that no agent can be replaced without a guest that needs it. What a release has
 * stored is opened by the next one: the guest that is shut down stays so, and starts from its disks when it is asked to.
 */
import { afterAll, beforeAll, expect, test } from "@jest/globals";
import { readEtcdImage } from "../../config/release/pins.ts";
import { requestAnnotations } from "../../src/api/requests.ts";
import { parseGuestPair } from "../../src/api/guest-pair.ts";
import type { ProtectedVm } from "../../src/api/protected-vm.ts";
import { SUCCESSOR_LOAD_MS } from "../../src/operator/core/agent-rollout.ts";
import { kindOf } from "../../src/platform/kube/kube-object.ts";
import { execEtcdctl } from "../../src/ui/doctor/quorum-commands.ts";
import { present } from "../../src/lib/assert.ts";
import type { Json } from "../../src/lib/json-merge.ts";
import { findMissingInImage } from "../lab/clients/synced-disk.ts";
import { sendGuestCommand } from "../lab/guest-commands.ts";
import { twinrunImage } from "../lab/kubernetes/images.ts";
import { waitForFastCheckpoints } from "./fast-checkpoints.ts";
import { buildProtectedGuest } from "./guest-manifests.ts";
import { kubectl, runInstall } from "./kubectl.ts";
import {
  chart,
  isReady,
  olderEtcdImage,
  type Platform,
  startPlatform,
  systemNamespace,
  tenantNamespace,
} from "./platform.ts";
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
import { ClusterWitness, faultMsMax, log, setUpMsMax } from "./witness.ts";

/** Detection time is not tested here, and a busy host must not cause a false fault. */
const common = { kind: "busybox", detectionTimeoutMs: 5_000 } as const;
const runningVms = [
  { name: "web", ...common, address: "10.77.0.61", placement: { nodes: ["node-a", "node-b"] } },
  {
    name: "db",
    ...common,
    mode: "HighAvailability",
    address: "10.77.0.62",
    placement: { nodes: ["node-b", "node-c"] },
  },
] as const;
const stoppedVm = {
  name: "till",
  ...common,
  address: "10.77.0.63",
  placement: { nodes: ["node-c", "node-a"] },
} as const;
/** A guest is unprotected once for each of its agents, and for a new hook once for each of its replicas. */
const AGENT_OUTAGES = 2;
const RENEWAL_OUTAGES = 2;
const pairs = kindOf("twinrun.dev/v1alpha1", "GuestPair");
const ownTag = twinrunImage.replace(/^.*:/, "");

const protectedVms = kindOf("twinrun.dev/v1alpha1", "ProtectedVM");

const readReason = ({ status }: ProtectedVm): string =>
  status?.conditions?.find(({ type }) => type === "Ready")?.reason ?? "";

const hasDurableCommits = ({ status }: ProtectedVm): boolean =>
  status?.replicas?.find(({ node }) => node === status.standby?.node)?.content?.hasAllCommits === true;

const overlaps = (one: UnprotectedInterval, other: UnprotectedInterval): boolean =>
  one.sinceMs < other.sinceMs + other.unprotectedMs && other.sinceMs < one.sinceMs + one.unprotectedMs;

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
  /** The release whose defaults 0.5.0 has. Its `install` stored that as a value, which this chart does not know. */
  readonly defaults: "0.5.0" | "0.2.0";
  /**
   * `rollback` and `changes` follow an upgrade to this checkout; both in one run would take too long. `protocol` upgrades to engines
   * that cannot connect to those of any release, and rolls back.
   */
  readonly variant: "rollback" | "changes" | "protocol";
};

export function testUpgrade({ defaults, variant }: UpgradeOptions): void {
  let platform: Platform;
  let earlier: Release;
  let target: Release;
  let witnesses: readonly ClusterWitness[] = [];
  /** The last number of each connection that `till` has acknowledged. */
  let written: readonly number[] = [];

  beforeAll(async () => {
    earlier = await provideEarlierRelease("0.5.0", log);
    target = variant === "protocol" ? await provideNextProtocol(log) : { tag: ownTag, chart, images: [] };
    expect(target.tag).not.toBe(earlier.tag);
    platform = await startPlatform({
      kinds: [common.kind],
      releases: [earlier, target],
      values: { compatibilityVersion: defaults },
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

  /**
   * Resolves when the rollout is complete and every guest is protected. `outagesCount` is how often each guest must
   * have been unprotected meanwhile.
   */
  async function change(
    what: string,
    command: () => Promise<unknown>,
    matches: (pod: TwinrunPod) => boolean,
    outagesCount?: number,
  ): Promise<readonly UnprotectedInterval[]> {
    const watch = new ProtectionWatch(platform);
    const silences = witnesses.map((witness, index) => watchSilence(witness, runningVms[index]?.name ?? ""));
    await Promise.all(runningVms.map(({ name }) => platform.waitUntilReady(name, faultMsMax / 3)));
    await command();
    log(`${what}: the command has ended`);
    await waitForRollout(platform, matches);
    log(`${what}: every pod is new`);
    for (const { name } of runningVms) {
      await platform.waitForProtectedVm(name, (vm) => readReason(vm) === "Protected" && isRenewed(vm), faultMsMax / 2);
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
    if (outagesCount !== undefined) {
      // A guest that seems unprotected less often had an agent whose reports did not arrive, and the operator has replaced the next
      // agent without waiting for the copy.
      const counts = runningVms.map(({ name }) => seen.filter(({ guest }) => guest.startsWith(`${name}-`)).length);
      expect(counts).toEqual(runningVms.map(() => outagesCount));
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

  /** The manual's way with Helm alone: the stored values, without the one that is gone. */
  async function upgradeWithHelm(): Promise<void> {
    const { compatibilityVersion, ...values } = JSON.parse(
      await platform.helm(["get", "values", "twinrun", "--output=json"]),
    ) as Json;
    expect(compatibilityVersion).toBe(defaults);
    await platform.helm(["upgrade", "twinrun", target.chart, "--reset-values"], values);
  }

  async function upgradeWithPlugin(): Promise<void> {
    const output = expect.stringMatching(/drops them:.* compatibilityVersion.*Twinrun is upgraded/s);
    expect(await runInstall(platform, "--yes")).toEqual({ status: 0, output });
  }

  const rollBack = (): Promise<string> => platform.helm(["rollback", "twinrun", "1"]);

  const setValues = (values: Json): Promise<string> =>
    platform.helm(["upgrade", "twinrun", target.chart, "--reset-then-reuse-values"], values);

  test(
    "guests are protected by the earlier release",
    async () => {
      await platform.apply(buildProtectedGuest(stoppedVm));
      await platform.waitUntilReady(stoppedVm.name, faultMsMax / 3);
      await writeAndShutDown();
      witnesses = await Promise.all(runningVms.map((guest) => ClusterWitness.start(platform, guest)));
      for (const { name } of runningVms) {
        await platform.waitForProtectedVm(
          name,
          (vm) => isReady(vm) && hasDurableCommits(vm) === (defaults === "0.5.0"),
        );
      }
    },
    faultMsMax,
  );

  if (variant === "protocol") {
    test(
      "[upgrade-protocol] incompatible engines: each guest is protected as soon as both of its agents are new",
      async () => {
        await expectAgentsAhead(await change("other protocol", upgradeWithHelm, isOf(target.tag)));
      },
      2 * faultMsMax,
    );

    test(
      "[rollback-protocol] helm rollback also works",
      async () => {
        await change("rollback of the protocol", rollBack, isOf(earlier.tag));
        await startStoppedVm();
      },
      2 * faultMsMax,
    );
  } else {
    test(
      "[upgrade-protected] to this one: every guest is protected until all new agents run, and gets durable commits",
      async () => {
        const readiness = watchReadiness(platform);
        // Durable commits begin with the renewal's new standby, so they cost no resync of their own.
        const outagesCount = AGENT_OUTAGES + RENEWAL_OUTAGES;
        const seen = await change("upgrade", upgradeWithPlugin, isOf(target.tag), outagesCount).finally(readiness.stop);
        const least = await readiness.stop();
        expect(componentNames.filter((name) => (least[name] ?? 0) < components[name].readyMin)).toEqual([]);
        await expectAgentsAhead(seen);
        expect(await listEtcdImages()).toEqual(new Set([olderEtcdImage]));
        // Only the agent of node-b serves both guests. No new default and no renewal may cost both their protection.
        const shared = seen.filter((one, index) =>
          seen.slice(0, index).some((other) => other.guest !== one.guest && overlaps(one, other)),
        );
        expect(shared.length).toBeLessThanOrEqual(1);
        expect(shared).not.toContain(seen.at(-1));
        for (const { name } of runningVms) {
          await platform.waitForProtectedVm(name, (vm) => isReady(vm) && hasDurableCommits(vm));
        }
        await waitForFastCheckpoints(platform, "web");
      },
      2 * faultMsMax,
    );

    test(
      "the stopped VM starts with all that it wrote, and a renewed VM switches over",
      async () => {
        await startStoppedVm();
        await platform.waitForProtectedVm(stoppedVm.name, hasDurableCommits);
        await switchOver("web");
        await writeAndShutDown();
      },
      2 * faultMsMax,
    );
  }

  if (variant === "rollback") {
    test(
      "[helm-rollback] helm rollback goes back to the earlier release",
      async () => {
        await change("rollback", rollBack, isOf(earlier.tag), AGENT_OUTAGES + RENEWAL_OUTAGES);
        await startStoppedVm();
      },
      2 * faultMsMax,
    );
  }

  if (variant === "changes") {
    test(
      "from this one to the next: no guest switches over or waits for a new QEMU, so only the resync remains",
      async () => {
        const before = await listPlacement();
        const command = (): Promise<string> => setValues({ agent: { podLabels: { release: "next" } } });
        const isNext = (pod: TwinrunPod): boolean =>
          componentOf(pod) !== "agent" || pod.metadata.labels?.["release"] === "next";
        await expectAgentsAhead(await change("next upgrade", command, isNext, AGENT_OUTAGES));
        expect(await listPlacement()).toEqual(before);
      },
      2 * faultMsMax,
    );

    test(
      "the chart's etcd opens the records of the older one",
      async () => {
        const before = await listRecordOrigins();
        expect(before.length).toBeGreaterThanOrEqual(3);
        const values = { quorum: { etcd: { image: { tag: readEtcdImage().replace(/^.*:/, "") } } } };
        const isNew = (pod: TwinrunPod): boolean =>
          componentOf(pod) !== "etcd" || pod.spec.containers[0]?.image === readEtcdImage();
        await change("upgrade of etcd", () => setValues(values), isNew);
        expect(await listRecordOrigins()).toEqual(expect.arrayContaining([...before]));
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
