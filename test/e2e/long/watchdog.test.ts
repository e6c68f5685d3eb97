/**
 * The chart's watchdog with real agents, the real operator, and a real Alertmanager outside the cluster. Each test
 * continues from the state of the previous one. test/integration/long/watchdog.test.ts covers failures of the
 * watchdog's own components.
 */
import { afterAll, beforeAll, expect, test } from "@jest/globals";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import type { IncidentReport } from "../../../src/monitoring/watchdog/core/incident-report.ts";
import {
  parseNotification,
  planAlertmanager,
  type ReceivedNotification,
  STRICT_ROUTE,
} from "../../fixtures/monitoring/real-alertmanager.ts";
import type { ServerProcess } from "../../fixtures/server-process.ts";
import { waitToSee, WebReceiver } from "../../fixtures/monitoring/web-receiver.ts";
import { twinrun } from "../kubectl.ts";
import { buildDatabase, database, MonitoredShop, sloReasonOf } from "../monitored-shop.ts";
import { type Platform, startPlatform, tenantNamespace } from "../platform.ts";
import { describeOnCluster, faultMsMax, log, setUpMsMax } from "../witness.ts";

/** Longer than the watchdog needs to detect and report a lost node. */
const QUIET_MS = 40_000;
/** Without a shop only the probe queries the database, and a saturated disk delays it by less than half a second. */
const LATENCY_SLO_MS = 300;
/** The database runs on the other two. */
const WATCHDOG_NODE = "node-c";

let directory: string;
let receiver: WebReceiver;
let alertmanager: ServerProcess | undefined;
let platform: Platform;
let monitored: MonitoredShop;

async function installChart(installed: Platform): Promise<void> {
  const receivers = [{ name: "person", webhook_configs: [{ url: receiver.url }] }];
  const host = installed.lab.network.machineAddress;
  alertmanager = await planAlertmanager(directory, { route: STRICT_ROUTE, receivers }, host);
  await alertmanager.start();
  installed.lab.network.masquerade(WATCHDOG_NODE);
  const watchdog = {
    enabled: true,
    alertmanagers: [{ url: `http://${host}:${alertmanager.port}` }],
    nodeSelector: { "kubernetes.io/hostname": WATCHDOG_NODE },
  };
  await installed.installChart({ watchdog }, log);
}

/** All received notifications except the test alert, which resolves by itself. */
const listNotifications = (): readonly ReceivedNotification[] =>
  receiver.posts.map(parseNotification).filter(({ head }) => !head.includes("TwinrunTest"));

/** Resolves with the notifications received since `sinceMs`, once one of them has this heading. */
async function waitForNotifications(head: string, sinceMs: number): Promise<readonly ReceivedNotification[]> {
  const listSince = (): readonly ReceivedNotification[] => listNotifications().filter(({ atMs }) => atMs >= sinceMs);
  const found = await waitToSee(
    head,
    () => listSince().find((notification) => notification.head === head),
    faultMsMax / 2,
  );
  log(`after ${Math.round((found.atMs - sinceMs) / 1_000)} s: ${head}: ${found.summary} Done: ${found.done}`);
  return listSince();
}

const listHeads = (notifications: readonly ReceivedNotification[]): readonly string[] =>
  notifications.map(({ head }) => head);

async function listOpen(): Promise<readonly string[]> {
  const { open } = JSON.parse(await twinrun(platform, "incidents", "--output", "json")) as IncidentReport;
  return open.map(({ incident }) => incident);
}

const scenario = (name: string, body: () => Promise<void>): void => {
  test(name, body, faultMsMax);
};

describeOnCluster(import.meta.filename)("the watchdog of a cluster", () => {
  beforeAll(async () => {
    directory = mkdtempSync(join(tmpdir(), "twinrun-alertmanager-"));
    receiver = await WebReceiver.open();
    platform = await startPlatform({ kinds: ["busybox"], installChart, log });
    monitored = new MonitoredShop(platform, platform.lab);
    platform.lab.provideFaultyVolumes();
    await platform.apply(buildDatabase(LATENCY_SLO_MS));
  }, setUpMsMax);

  afterAll(async () => {
    await alertmanager?.kill();
    receiver.close();
    rmSync(directory, { recursive: true });
    await platform.stop();
  }, faultMsMax);

  scenario("the installation and a new guest cause no notification, and a test message arrives", async () => {
    await monitored.findDatabase();
    await twinrun(platform, "notify", "test");
    await waitToSee("the test message", () => receiver.posts.find(({ body }) => body.includes("TwinrunTest")));
    expect(await twinrun(platform, "doctor", "--output", "wide").catch(String)).toMatch(/ok +Watchdog:/);
    expect(await listOpen()).toEqual([]);
    expect(listNotifications()).toEqual([]);
  });

  scenario(
    "a slow disk causes one notification with the volume and a command, and one more after its repair",
    async () => {
      const { node, volume } = await monitored.findDatabase();
      await platform.waitForProtectedVm(
        database,
        (vm) => sloReasonOf(vm) === "Met" && vm.status?.monitoring?.probes[0]?.healthyMs !== undefined,
      );
      const [sinceMs, incident] = [Date.now(), `TwinrunServiceSlow service/${tenantNamespace}/${database}`];
      await platform.lab.provideFaultyVolumes().inject(node, "crowded");
      const slow = (await waitForNotifications(`firing ${incident}`, sinceMs)).at(-1);
      expect(slow?.summary).toMatch(new RegExp(`${volume}.*${node}`));
      // monitoring.test.ts runs the command. Here it would move the database to the watchdog's node.
      expect(slow?.remedy).toMatch(new RegExp(`^Repair the storage .* kubectl patch pvm .*${WATCHDOG_NODE}`));
      await platform.lab.provideFaultyVolumes().repair(node);
      const heads = listHeads(await waitForNotifications(`resolved ${incident}`, sinceMs));
      expect(heads.filter((head) => head.includes("Service"))).toEqual([`firing ${incident}`, `resolved ${incident}`]);
      await waitToSee("no incident is open", async () => (await listOpen()).length === 0 || undefined);
    },
  );

  scenario("a node that is switched off in its maintenance causes no notification", async () => {
    const { node } = await monitored.findDatabase();
    const before = listNotifications();
    await twinrun(platform, "maintenance", node, "begin", "--yes", "--reason", "a test");
    await platform.lab.powerOff(node);
    await sleep(QUIET_MS);
    await platform.lab.powerOn(node);
    await twinrun(platform, "maintenance", node, "end");
    await monitored.findDatabase();
    await sleep(QUIET_MS);
    expect(listNotifications().slice(before.length)).toEqual([]);
  });

  scenario(
    "a node that loses its power causes one notification with its guest's outcome, and one when it is back",
    async () => {
      const { node } = await monitored.findDatabase();
      const [sinceMs, incident] = [Date.now(), `TwinrunNodeLost node/${node}`];
      await platform.lab.powerOff(node);
      const [lost] = await waitForNotifications(`firing ${incident}`, sinceMs);
      expect(lost?.summary).toContain(node);
      expect(await twinrun(platform, "incidents")).toMatch(new RegExp(`^node/${node} +critical `, "m"));
      await sleep(QUIET_MS);
      await platform.lab.powerOn(node);
      await monitored.findDatabase();
      await waitForNotifications(`resolved ${incident}`, sinceMs);
      await sleep(QUIET_MS);
      const heads = listHeads(listNotifications().filter(({ atMs }) => atMs >= sinceMs));
      expect(heads).toEqual([`firing ${incident}`, `resolved ${incident}`]);
    },
  );

  scenario("an incident that is acknowledged is open, and causes no notification", async () => {
    const { node } = await monitored.findDatabase();
    const [before, incident] = [listNotifications(), `node/${node}`];
    expect(await twinrun(platform, "incidents", "ack", incident, "--for", "1h")).toContain(incident);
    await platform.lab.powerOff(node);
    await waitToSee("the incident is open", async () => (await listOpen()).includes(incident) || undefined);
    await sleep(QUIET_MS);
    expect(listNotifications().slice(before.length)).toEqual([]);
  });
});
