/**
 * Application monitoring with the chart's permissions and policies. A web shop and its database are probed during
 * faults of probers, a disk, the operator's leader and a node. Each test continues from the state of the previous one.
 */
import { afterAll, beforeAll, expect, test } from "@jest/globals";
import { setTimeout as sleep } from "node:timers/promises";
import { kindOf, type KubeObject } from "../../../src/platform/kube/kube-object.ts";
import { present } from "../../../src/lib/assert.ts";
import type { Check } from "../../demo/checks.ts";
import { twinrunImage } from "../../lab/kubernetes/images.ts";
import { kubectl, twinrun } from "../kubectl.ts";
import { runBlocks } from "../manual-steps.ts";
import {
  buildDatabase,
  buildShop,
  checkFindings,
  checkOrders,
  database,
  type DatabaseLocation,
  type Findings,
  MonitoredShop,
  sloReasonOf,
  shop,
} from "../monitored-shop.ts";
import { findLeader, scrapeLeader } from "../operator-metrics.ts";
import { type Platform, sharePlatform, systemNamespace, tenantNamespace } from "../platform.ts";
import { component } from "../cluster-faults.ts";
import { describeOnCluster, faultMsMax, log, setUpMsMax } from "../witness.ts";

const pods = kindOf("v1", "Pod");
const inNamespace = ["--namespace", tenantNamespace];
const guests = [database, shop];

type Pod = KubeObject & { readonly status?: { readonly conditions?: readonly { type: string; status: string }[] } };
type Event = KubeObject & { readonly count?: number; readonly series?: { readonly count: number } };

let platform: Platform;
let monitored: MonitoredShop;
let place: DatabaseLocation;
let slow: { readonly found: Findings; readonly beforeMs: number; readonly duringMs: number; readonly events: number[] };

/** The time limit of the test ends the wait. */
async function waitUntil(condition: () => Promise<boolean>): Promise<void> {
  while (!(await condition())) {
    await sleep(1_000);
  }
}

function expectAll(checks: readonly Check[]): void {
  new Set(checks.map(({ observed }) => observed)).forEach(log);
  expect(checks.filter(({ isMet }) => !isMet)).toEqual([]);
}

async function listProbers(): Promise<readonly Pod[]> {
  const scope = { namespace: tenantNamespace, labelSelector: component("prober") };
  return (await platform.cluster.list<Pod>(pods, scope)).items;
}

/** Counts the slowdown events of each guest. */
function countSlowEvents(): Promise<number[]> {
  return Promise.all(
    guests.map(async (name) => {
      const scope = { namespace: tenantNamespace, fieldSelector: `reason=ServiceSlow,involvedObject.name=${name}` };
      const { items } = await platform.cluster.list<Event>(kindOf("v1", "Event"), scope);
      return items.reduce((sum, { count = 1, series }) => sum + (series?.count ?? count), 0);
    }),
  );
}

/** The value of the series that has all these labels; undefined without one. */
function findSeries(text: string, name: string, labels: Readonly<Record<string, string>>): number | undefined {
  const pairs = Object.entries(labels).map(([label, value]) => new RegExp(`[{,]${label}="${value}"`));
  const line = text.split("\n").find((each) => each.startsWith(`${name}{`) && pairs.every((pair) => pair.test(each)));
  return line === undefined ? undefined : Number(line.split(" ").at(-1));
}

/** Waits until a leader has counted `moreCount` more successful probes of the database. Calls `check` once a second. */
async function waitForResponses(moreCount: number, check?: () => Promise<void>): Promise<void> {
  let leastCount = Infinity;
  await waitUntil(async () => {
    await check?.();
    // There is no leader for a while after one has gone, and the next one counts from zero.
    const text = await scrapeLeader(platform).catch(() => "");
    const count = findSeries(text, "twinrun_probe_duration_seconds_count", { name: database, phase: "total" });
    leastCount = Math.min(leastCount, count ?? Infinity);
    return count !== undefined && count >= leastCount + moreCount;
  });
}

async function expectDeletedProbersBack(): Promise<void> {
  const old = (await listProbers()).map(({ metadata }) => metadata.uid);
  const isNew = ({ metadata, status }: Pod): boolean =>
    !old.includes(metadata.uid) &&
    status?.conditions?.some((each) => each.type === "Ready" && each.status === "True") === true;
  const reasons = new Set<string | undefined>();
  const recordReasons = async (): Promise<void> => {
    for (const name of guests) {
      reasons.add(sloReasonOf(present(await platform.readProtectedVm(name), name)));
    }
  };
  await kubectl(platform, "delete", "pods", "--selector", component("prober"), "--wait=false", ...inNamespace);
  await waitUntil(async () => {
    await recordReasons();
    return (await listProbers()).filter(isNew).length === old.length;
  });
  // A new prober's first requests have to connect, so they are the likeliest to be taken for slow ones.
  await waitForResponses(10, recordReasons);
  await monitored.waitUntilSloMet();
  log(`while the probers were recreated, ObjectiveMet had the reasons ${[...reasons].join(", ")}`);
  expect([...reasons].filter((reason) => reason !== "Met" && reason !== "NotMeasured")).toEqual([]);
}

const scenario = (name: string, body: () => Promise<void>): void => {
  test(name, body, faultMsMax);
};

describeOnCluster(import.meta.filename)("a shop and its database with probes", () => {
  beforeAll(async () => {
    platform = await sharePlatform({ log });
    monitored = new MonitoredShop(platform, platform.lab);
    platform.lab.provideFaultyVolumes();
    await platform.apply(buildDatabase());
    place = await monitored.findDatabase();
    await platform.apply(buildShop(place.node));
  }, setUpMsMax);

  afterAll(async () => {
    await platform.stop();
  }, faultMsMax);

  scenario("both meet their SLOs, probed from a pod on each of their nodes", async () => {
    await monitored.waitUntilHealthy();
    await kubectl(platform, "wait", "protectedvms", ...guests, "--for", "condition=ObjectiveMet", ...inNamespace);
    expect(await listProbers()).toHaveLength(3);
    expect(await twinrun(platform, "slow", ...inNamespace)).toMatch(/^ +shop .*\n +└─ database /m);
  });

  scenario(
    "deleted probers come back under Pod Security restricted, and no guest is called slow meanwhile",
    async () => {
      const label = "pod-security.kubernetes.io/enforce";
      await kubectl(platform, "label", "namespace", tenantNamespace, `${label}=restricted`);
      try {
        const plain = ["run", "plain", "--image", twinrunImage, "--dry-run=server", ...inNamespace];
        await waitUntil(async () => (await kubectl(platform, ...plain).catch(String)).includes("violates PodSecurity"));
        await expectDeletedProbersBack();
      } finally {
        // The pods of the lab's KubeVirt are not made for that standard.
        await kubectl(platform, "label", "namespace", tenantNamespace, `${label}-`);
      }
    },
  );

  scenario("a slow disk is named in the condition and in a metric, and each guest has one event", async () => {
    const beforeMs = await monitored.measureOrders();
    await monitored.waitUntilHealthy();
    const before = await countSlowEvents();
    await platform.lab.provideFaultyVolumes().inject(place.node, "crowded");
    await monitored.waitUntilSlow();
    const duringMs = await monitored.measureOrders();
    slow = { found: await monitored.waitUntilSlow(), beforeMs, duringMs, events: await countSlowEvents() };
    expectAll(checkFindings(slow.found, place));
    expect(slow.events).toEqual(before.map((count) => count + 1));
    const subject = `volume ${place.volume} on ${place.node}`;
    expect((await platform.readProtectedVm(database))?.status?.conditions).toContainEqual(
      expect.objectContaining({
        type: "ObjectiveMet",
        status: "False",
        message: expect.stringContaining(place.volume),
      }),
    );
    const text = await scrapeLeader(platform);
    expect(findSeries(text, "twinrun_slowdown_cause", { name: database, layer: "Disk", subject })).toBe(1);
    expect(findSeries(text, "twinrun_slowdown_cause", { name: shop, layer: "Dependency" })).toBe(1);
  });

  scenario("the next leader continues with the same slowdown and its cause, without a second event", async () => {
    const { metadata } = await findLeader(platform);
    await kubectl(platform, "delete", "pod", metadata.name, "--namespace", systemNamespace);
    await waitForResponses(15);
    const found = await monitored.waitUntilSlow();
    expect([found.database.since, found.shop.since]).toEqual([slow.found.database.since, slow.found.shop.since]);
    expect(await countSlowEvents()).toEqual(slow.events);
    expectAll(checkFindings(found, place));
  });

  scenario("after the offered command the customer's orders are fast again, while the disk stays slow", async () => {
    await runBlocks(platform, [present(slow.found.shop.remedy?.command, "a command")]);
    await monitored.waitUntilMovedFrom(place.node);
    await monitored.waitUntilSloMet();
    expectAll(checkOrders({ ...slow, afterMs: await monitored.measureOrders() }));
  });

  scenario("probing continues when the database's node loses its power", async () => {
    await platform.lab.provideFaultyVolumes().repair(place.node);
    const { node } = await monitored.findDatabase();
    await platform.lab.powerOff(node);
    await platform.waitForProtectedVm(database, ({ status }) => (status?.primary?.node ?? node) !== node);
    const movedAtMs = Date.now();
    await waitForResponses(10);
    await platform.waitForProtectedVm(
      database,
      (vm) => sloReasonOf(vm) === "Met" && Date.parse(vm.status?.monitoring?.at ?? "") > movedAtMs,
    );
    await platform.lab.powerOn(node);
  });

  scenario("advise reports that it has too little history", async () => {
    log(await twinrun(platform, "advise", ...inNamespace));
    expect(JSON.parse(await twinrun(platform, "advise", "--output", "json", ...inNamespace))).toMatchObject({
      advice: guests.map((protectedVm) => ({ protectedVm, verdict: "tooEarly" })),
    });
  });

  scenario("without spec.monitoring the pods, their Secret, the status and the condition go", async () => {
    const secret = { kind: kindOf("v1", "Secret"), namespace: tenantNamespace, name: "twinrun-prober-tls" };
    expect(await platform.cluster.read(secret)).toBeDefined();
    const removal = JSON.stringify([{ op: "remove", path: "/spec/monitoring" }]);
    for (const name of guests) {
      await kubectl(platform, "patch", "protectedvm", name, "--type", "json", "--patch", removal, ...inNamespace);
      await platform.waitForProtectedVm(
        name,
        (vm) => vm.status?.monitoring === undefined && sloReasonOf(vm) === undefined,
      );
    }
    await waitUntil(async () => (await listProbers()).length === 0);
    await waitUntil(async () => (await platform.cluster.read(secret)) === undefined);
    expect(await scrapeLeader(platform)).not.toMatch(/^twinrun_probe_/m);
  });
});
