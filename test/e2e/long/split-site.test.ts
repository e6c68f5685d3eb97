/**
 * Split-site tests: two sites with an emulated latency of 5, 10 and 20 ms, and two quorum hosts at a witness site.
 * Covers the loss of a site or the WAN link (unnoticed by clients), warnings and refusals, moving the record between
 * the quorums, a cold start of both sites, and a manual override.
 */
import { type ChildProcess, spawn } from "node:child_process";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "@jest/globals";
import { setTimeout as sleep } from "node:timers/promises";
import { type GuestPair, parseGuestPair } from "../../../src/api/guest-pair.ts";
import type { SplitSitePairStatus } from "../../../src/api/split-site-pair.ts";
import { kindOf, type KubeObject } from "../../../src/platform/kube/kube-object.ts";
import { present } from "../../../src/lib/assert.ts";
import { generateCertificate } from "../../../src/platform/net/pki.ts";
import type { ExternalHostName } from "../../lab/kubernetes/network.ts";
import { buildProtectedGuest } from "../guest-manifests.ts";
import { forceOwner, kubectl } from "../kubectl.ts";
import { type Platform, startPlatform, systemNamespace, tenantNamespace } from "../platform.ts";
import { cyclePower, vmis } from "../cluster-faults.ts";
import {
  describeOnCluster,
  faultMsMax,
  log,
  type FaultContext,
  setUpMsMax,
  testNothingLost,
  ClusterWitness,
} from "../witness.ts";
import { removeConfirmed } from "../../../src/ui/console/confirmed-deletion.ts";

const guest = "campus-guest";
const address = "10.77.0.66";
const quorumPort = 7_000;
const boundMs = 15;
const root = join(import.meta.dirname, "../../..");
const placement = { splitSitePairRef: { name: "campus" } };

/** A file-backed quorum on its own host, which can be stopped and started. */
class QuorumHost {
  readonly #files: { readonly directory: string; readonly namespace: string; readonly address: string };
  #process: ChildProcess | undefined;

  constructor(files: { readonly directory: string; readonly namespace: string; readonly address: string }) {
    this.#files = files;
  }

  get endpoint(): string {
    return `${this.#files.address}:${quorumPort}`;
  }

  start(): void {
    const { directory, namespace } = this.#files;
    const file = (name: string): string => join(directory, name);
    const flags = [
      ...["--listen", this.endpoint, "--store", `file:${file("records")}`],
      ...["--cert", file("tls.crt"), "--key", file("tls.key"), "--ca", file("ca.crt")],
    ];
    const command = ["netns", "exec", namespace, process.execPath, join(root, "src/main/quorum.ts"), ...flags];
    this.#process = spawn("ip", command, { stdio: ["ignore", "ignore", "inherit"] });
  }

  stop(): void {
    this.#process?.kill("SIGKILL");
    this.#process = undefined;
  }
}

const rows: (readonly [string, string])[] = [];
const addRow = (what: string, seen: string): void => void rows.push([what, seen]);

describeOnCluster(import.meta.filename)("two sites", () => {
  let platform: Platform;
  let witness: ClusterWitness;
  const directory = mkdtempSync(join(tmpdir(), "twinrun-witness-site-"));
  const quorums: QuorumHost[] = [];

  async function openQuorum(name: ExternalHostName): Promise<QuorumHost> {
    const place = platform.lab.network.addExternalHost(name);
    const own = mkdtempSync(join(directory, `${name}-`));
    const ref = { kind: kindOf("v1", "Secret"), namespace: systemNamespace, name: "twinrun-ca" };
    const { data = {} } = present(
      await platform.cluster.read<KubeObject & { readonly data?: Readonly<Record<string, string>> }>(ref),
      "the CA's Secret",
    );
    const read = (key: string): string => Buffer.from(data[key] ?? "", "base64").toString("utf8");
    const ca = { certPem: read("tls.crt"), keyPem: read("tls.key") };
    const options = { identity: { service: "quorum", name } as const, seconds: 86_400, hosts: [place.address] };
    const { certPem, keyPem } = await generateCertificate(ca, options);
    writeFileSync(join(own, "ca.crt"), read("ca.crt"));
    writeFileSync(join(own, "tls.crt"), certPem);
    writeFileSync(join(own, "tls.key"), keyPem, { mode: 0o600 });
    const quorum = new QuorumHost({ directory: own, ...place });
    quorum.start();
    quorums.push(quorum);
    return quorum;
  }

  async function readSites(): Promise<SplitSitePairStatus> {
    const ref = { kind: kindOf("twinrun.dev/v1alpha1", "SplitSitePair"), name: "campus" };
    const object = await platform.cluster.read<KubeObject & { readonly status?: SplitSitePairStatus }>(ref);
    return object?.status ?? {};
  }

  async function readPair(): Promise<GuestPair> {
    const vm = await platform.readProtectedVm(guest);
    const name = vm?.status?.guest ?? "";
    const ref = { kind: kindOf("twinrun.dev/v1alpha1", "GuestPair"), namespace: systemNamespace, name };
    return parseGuestPair(await platform.cluster.read(ref), `GuestPair ${name}`);
  }

  async function until<Value>(
    what: string,
    read: () => Promise<Value>,
    condition: (value: Value) => boolean,
  ): Promise<Value> {
    const deadlineMs = Date.now() + faultMsMax / 2;
    for (;;) {
      const value = await read().catch(() => undefined);
      if (value !== undefined && condition(value)) {
        return value;
      }
      if (Date.now() > deadlineMs) {
        throw new Error(`${what}: timed out; last value: ${JSON.stringify(value)}`);
      }
      await sleep(500);
    }
  }

  const conditionOf = (status: SplitSitePairStatus, type: string): string | undefined =>
    status.conditions?.find((condition) => condition.type === type)?.status;

  /** The active quorum, according to both engines. */
  const isActiveQuorum = (pair: GuestPair, activeQuorum: string): boolean => {
    const sides = (pair.status?.sides ?? []).filter(
      ({ quorums: seen }) => seen?.some((one) => one.inForce && one.seat === activeQuorum) === true,
    );
    return sides.length === 2;
  };

  async function cutSites({ primary, standby }: FaultContext): Promise<void> {
    for (const network of ["management", "replication"] as const) {
      platform.lab.cutLink(primary, network, standby);
    }
    await sleep(5_000);
    for (const network of ["management", "replication"] as const) {
      platform.lab.restoreLink(primary, network, standby);
    }
  }

  beforeAll(async () => {
    platform = await startPlatform({ kinds: ["busybox"], log });
    const [preferred, alternate] = [await openQuorum("third-1"), await openQuorum("third-2")];
    await platform.lab.network.setLatency("node-b", 5);
    for (const [node, site] of [
      ["node-a", "north"],
      ["node-b", "south"],
    ] as const) {
      await kubectl(platform, "label", "node", node, `site=${site}`);
    }
    await platform.apply({
      apiVersion: "twinrun.dev/v1alpha1",
      kind: "SplitSitePair",
      metadata: { name: "campus" },
      spec: {
        sites: ["north", "south"].map((name) => ({ name, nodeSelector: { site: name } })),
        maxRoundTripMs: boundMs,
        quorum: { preferred: [preferred.endpoint], alternate: [alternate.endpoint] },
      },
    } as KubeObject);
    witness = await ClusterWitness.start(platform, { name: guest, kind: "busybox", address, placement });
    const ref = { kind: kindOf("twinrun.dev/v1alpha1", "ProtectedVM"), namespace: tenantNamespace, name: guest };
    // These tests inject more faults per hour than a healthy host would have.
    await platform.cluster.patch(ref, { spec: { failover: { isolateAfterFaults: 16 } } });
  }, setUpMsMax);

  afterAll(async () => {
    const width = Math.max(...rows.map(([what]) => what.length));
    rows.forEach(([what, seen]) => {
      process.stderr.write(`${what.padEnd(width)}  pass  ${seen}\n`);
    });
    quorums.forEach((quorum) => {
      quorum.stop();
    });
    await platform.stop();
    rmSync(directory, { recursive: true });
  }, faultMsMax);

  test(
    "a guest has a side in each, and the preferred quorum decides",
    async () => {
      expect(await witness.readContext()).toMatchObject({ primary: "node-a", standby: "node-b" });
      await until("the preferred quorum", readPair, (pair) => isActiveQuorum(pair, "preferred"));
      const { sites } = await until("both sites reach the quorums", readSites, ({ sites: seen }) =>
        (seen ?? []).every(({ quorums: each }) => each?.length === 2 && each.every(({ reachable }) => reachable)),
      );
      addRow(
        "one side in each site, records at the preferred quorum",
        JSON.stringify(sites?.map(({ quorums: q }) => q?.[0]?.latencyMs)),
      );
    },
    faultMsMax,
  );

  test.each([5, 10, 20])(
    "%i ms apart: the WAN link is cut, and a site is lost",
    async (distanceMs) => {
      await platform.lab.network.setLatency("node-b", distanceMs);
      const { roundTripMs, links } = await until(
        `${distanceMs} ms`,
        readSites,
        (status) => (status.roundTripMs ?? 0) >= distanceMs && conditionOf(status, "LinksHealthy") === "True",
      );
      addRow(`${distanceMs} ms: measured`, JSON.stringify({ roundTripMs, links }));
      await witness.injectAndRecover({
        what: `${distanceMs} ms, the WAN link is cut`,
        ends: "there",
        inject: cutSites,
      });
      addRow(`${distanceMs} ms: the WAN link is cut for 5 s`, "no reply lost");
      await witness.injectAndRecover({
        what: `${distanceMs} ms, the primary's site loses power`,
        ends: "elsewhere",
        inject: (context) => cyclePower(platform, context.primary),
      });
      addRow(`${distanceMs} ms: the primary's site is lost`, "the other one takes over");
    },
    2 * faultMsMax,
  );

  test(
    "beyond maxRoundTripMs the pair is flagged and no further guest is placed; within it again, it is",
    async () => {
      const far = await until(
        "flagged",
        readSites,
        (status) => conditionOf(status, "RoundTripWithinBound") === "False",
      );
      const late = { name: "late", kind: "busybox", address: "10.77.0.67", placement } as const;
      await platform.apply(buildProtectedGuest(late));
      const stalled = await until(
        "refused",
        () => platform.readProtectedVm("late"),
        (vm) =>
          vm?.status?.conditions?.some(({ type, reason }) => type === "Stalled" && reason === "SitesTooFar") === true,
      );
      expect(stalled?.status?.primary).toBeUndefined();
      addRow(`beyond ${boundMs} ms`, `${far.roundTripMs ?? 0} ms is flagged, a further guest refused`);
      await removeConfirmed(platform.cluster, {
        kind: kindOf("twinrun.dev/v1alpha1", "ProtectedVM"),
        namespace: tenantNamespace,
        name: "late",
      });
      await platform.lab.network.setLatency("node-b", 5);
      const near = await until("within", readSites, (status) => conditionOf(status, "RoundTripWithinBound") === "True");
      addRow(`within ${boundMs} ms again`, `${near.roundTripMs ?? 0} ms`);
    },
    faultMsMax,
  );

  test(
    "a site that does not see the preferred quorum gets the alternate one, and with that a lost site is survived",
    async () => {
      const [preferred] = quorums;
      platform.lab.cutLink("node-b", "management", "third-1");
      await until("the alternate quorum", readPair, (pair) => isActiveQuorum(pair, "alternate"));
      addRow("the south does not see the preferred quorum", "both sides are on the alternate one");
      preferred?.stop();
      await witness.injectAndRecover({
        what: "the preferred quorum is gone, the primary's site loses power",
        ends: "elsewhere",
        inject: (context) => cyclePower(platform, context.primary),
      });
      addRow("then it dies, then the primary's site", "the other one takes over");
      preferred?.start();
      platform.lab.restoreLink("node-b", "management", "third-1");
      await until("the preferred quorum again", readPair, (pair) => isActiveQuorum(pair, "preferred"));
      addRow("the preferred quorum is back", "both sides are on it again");
    },
    2 * faultMsMax,
  );

  test(
    "without any quorum the pair keeps running, and nothing is lost",
    async () => {
      quorums.forEach((quorum) => {
        quorum.stop();
      });
      await witness.waitForReplies();
      await sleep(5_000);
      await witness.waitForReplies();
      quorums.forEach((quorum) => {
        quorum.start();
      });
      await until("reached again", readSites, (status) => conditionOf(status, "QuorumReachable") === "True");
      addRow("both quorums are away for a while", "the healthy pair keeps running");
    },
    faultMsMax,
  );

  testNothingLost(() => witness);

  test(
    "both sites start from cold: the owner of the last term boots the guest",
    async () => {
      const { primary, standby } = await witness.readContext();
      const before = await listInstances();
      await Promise.all([platform.lab.powerOff(primary), platform.lab.powerOff(standby)]);
      await sleep(3_000);
      await Promise.all([platform.lab.powerOn(primary), platform.lab.powerOn(standby)]);
      await until(
        "new instances",
        listInstances,
        (uids) => uids.length === 2 && !uids.some((uid) => before.includes(uid)),
      );
      const vm = await platform.waitUntilReady(guest, faultMsMax);
      expect(vm.status?.primary?.node).toBe(primary);
      addRow("both sites start from cold", `${primary} boots the guest, as it ran it last`);
    },
    2 * faultMsMax,
  );

  async function listInstances(): Promise<readonly (string | undefined)[]> {
    const { items } = await platform.cluster.list(vmis, { labelSelector: "twinrun.dev/guest" });
    return items.map(({ metadata }) => metadata.uid);
  }

  const override = (node: string): Promise<number | null> =>
    forceOwner(platform, guest, node, "the other site burnt down");

  test(
    "a site is lost for good with the only good copy: a user makes the other one the owner, and that is recorded",
    async () => {
      const { primary, standby } = await witness.readContext();
      await platform.lab.powerOff(standby);
      await until(
        "alone",
        readPair,
        (pair) => pair.status?.sides?.some(({ node, state }) => node === primary && state === "alone") === true,
      );
      expect(await override(standby)).toBe(3);
      expect(await kubectl(platform, "--namespace", tenantNamespace, "get", "events")).toMatch(/OverrideRefused/);
      addRow("an override while the other side is there", "refused");
      await platform.lab.powerOff(primary);
      await platform.lab.powerOn(standby);
      await until(
        "the override is accepted",
        () => override(standby),
        (status) => status === 0,
      );
      const vm = await platform.waitForProtectedVm(
        guest,
        ({ status }) => status?.primary?.node === standby,
        faultMsMax,
      );
      expect(vm.metadata.annotations?.["twinrun.dev/last-override"]).toMatch(/the other site burnt down/);
      const pair = await readPair();
      const recorded = pair.status?.sides?.find(({ node }) => node === standby)?.override;
      expect(recorded).toMatchObject({ why: "the other site burnt down" });
      expect(await kubectl(platform, "--namespace", tenantNamespace, "get", "events")).toMatch(/OwnerForced/);
      addRow(
        "the owner's site is lost for good",
        `${recorded?.who ?? ""} made ${standby} the owner, term ${recorded?.term ?? 0}`,
      );
      await platform.lab.powerOn(primary);
      await platform.waitUntilReady(guest, faultMsMax);
      addRow("the lost site is back", "as the standby");
    },
    3 * faultMsMax,
  );
});
