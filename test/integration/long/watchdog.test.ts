/**
 * Notifications when components fail, including those that deliver notifications. The processes use their real
 * timeouts, so the scenarios run concurrently.
 */
import { expect, test } from "@jest/globals";
import { setTimeout as sleep } from "node:timers/promises";
import { formatVmCount, formatImpact } from "../../../src/monitoring/watchdog/core/guest-impact.ts";
import { MARKED_SECRET, SITE_OF } from "../../fixtures/monitoring/fake-sites.ts";
import { type WitnessSite, type WitnessSiteOptions, withWitnessSite } from "../../fixtures/monitoring/witness-site.ts";
import { waitToSee } from "../../fixtures/monitoring/web-receiver.ts";

/** Longer than the watchdog needs to detect and report a lost node, and longer than its resend interval. */
const QUIET_MS = 60_000;
const ALL_SOURCES = [...Object.keys(SITE_OF), "operator"];

type Scenario = Partial<WitnessSiteOptions> & {
  readonly run: (site: WitnessSite) => Promise<void>;
  /** All expected notifications, from the start until a minute after the end. */
  readonly notifications: readonly string[];
};

const firingAndResolved = (head: string): string[] => [`firing ${head}`, `resolved ${head}`];
const NODE_LOST = firingAndResolved("TwinrunNodeLost node/node-a");

/** The members are added to the set until a notification arrives, and for a while after that. */
async function failUntilNotified(site: WitnessSite, set: Set<string>, members: readonly string[]): Promise<string> {
  members.forEach((member) => set.add(member));
  const { summary } = await site.waitForNotification(1);
  await sleep(QUIET_MS);
  set.clear();
  await site.waitForNotification(2);
  return summary;
}

/** The summary's sentence for `count` guests that run without protection. */
function formatUnprotected(count: number): string {
  const all = Array.from({ length: count }, (_, index) => String(index));
  return formatImpact({ all, down: [], unprotected: all, nodes: [] });
}

const loseNode = (guestsCount: number): Scenario => ({
  guestsCount,
  notifications: NODE_LOST,
  run: async (site) => {
    const summary = await failUntilNotified(site, site.sites.dead, ["node-a"]);
    expect(summary).toContain(formatUnprotected(guestsCount));
  },
});

const scenarios: Readonly<Record<string, Scenario>> = {
  "a node with 10 guests is lost": loseNode(10),
  "a node with 100 guests is lost": loseNode(100),
  "a node is switched off in its maintenance": {
    notifications: [],
    run: async ({ sites }) => {
      sites.inMaintenance.add("node-a");
      await sleep(5_000);
      sites.dead.add("node-a");
      await sleep(QUIET_MS);
      sites.dead.clear();
      await sleep(5_000);
      sites.inMaintenance.clear();
    },
  },
  "a site is silent": {
    notifications: firingAndResolved("TwinrunSiteSilent site/east"),
    run: async (site) => {
      expect(await failUntilNotified(site, site.sites.dead, ["node-a", "node-b"])).toContain(formatUnprotected(10));
    },
  },
  "the link between a site and the witness site is cut": {
    notifications: firingAndResolved("TwinrunSiteUnseen site/east"),
    run: async (site) => {
      expect(await failUntilNotified(site, site.sites.partitioned, ["node-a", "node-b"])).toContain(
        formatUnprotected(0),
      );
    },
  },
  "both sites are silent": {
    notifications: firingAndResolved("TwinrunEverythingSilent everything"),
    run: async (site) => {
      expect(await failUntilNotified(site, site.sites.dead, ALL_SOURCES)).toContain(formatVmCount(10));
    },
  },
  "the witness site is cut off: only the heartbeat service reports it": {
    notifications: [],
    run: async ({ sites, outside }) => {
      ALL_SOURCES.forEach((source) => sites.partitioned.add(source));
      outside.status = 503;
      await sleep(2 * QUIET_MS);
      sites.partitioned.clear();
      outside.status = 200;
    },
  },
  "the operator is dead": {
    notifications: firingAndResolved("TwinrunOperatorSilent operator"),
    run: async (site) => {
      expect(await failUntilNotified(site, site.sites.dead, ["operator"])).toContain(formatUnprotected(0));
    },
  },
  "Prometheus is dead": {
    expectsMonitoring: true,
    notifications: firingAndResolved("TwinrunMonitoringSilent monitoring"),
    run: async (site) => {
      await sleep(QUIET_MS);
      await site.prometheus.kill();
      const killedAtMs = Date.now();
      // An earlier notification would mean that the alert has never reached the watchdog.
      expect((await site.waitForNotification(1)).atMs - killedAtMs).toBeGreaterThan(4.5 * 60_000);
      await site.prometheus.start();
      await site.waitForNotification(2);
    },
  },
  "the Alertmanager is dead while a node is lost: the heartbeat fails, and the notification arrives when it is back": {
    notifications: NODE_LOST,
    run: async (site) => {
      const { alertmanager, sites, outside } = site;
      await alertmanager.kill();
      sites.dead.add("node-a");
      await waitToSee("the heartbeat fails", () => outside.posts.find(({ path }) => path === "/beat/fail"), 300_000);
      await alertmanager.start();
      await site.waitForNotification(1);
      await waitToSee("the heartbeat succeeds", () => outside.posts.at(-1)?.path === "/beat" || undefined);
      sites.dead.clear();
      await site.waitForNotification(2);
    },
  },
  "the watchdog dies with an incident open: no false recovery, its heartbeat ends, and the next one reports the resolution":
    {
      notifications: NODE_LOST,
      run: async (site) => {
        const { watchdog, sites, outside } = site;
        sites.dead.add("node-a");
        await site.waitForNotification(1);
        await watchdog.kill();
        await waitToSee("the agents miss the watchdog", () => !site.listReached().slice(1).includes(true) || undefined);
        const beatsCount = outside.posts.length;
        // Alertmanager resolves an alert after five minutes unless its end time is later.
        await sleep(5.5 * 60_000);
        expect([outside.posts.length, site.listNotifications().length]).toEqual([beatsCount, 1]);
        await watchdog.start();
        sites.dead.clear();
        await site.waitForNotification(2);
      },
    },
};

test(
  "each failure and its resolution are notified once, and no secret leaks",
  async () => {
    const outcomes = await Promise.all(
      Object.entries(scenarios).map(async ([name, { run, guestsCount = 10, expectsMonitoring = false }]) => {
        const received = await withWitnessSite({ guestsCount, expectsMonitoring }, async (site) => {
          await run(site);
          await sleep(QUIET_MS);
          expect(site.person.posts.filter(({ body }) => body.includes(MARKED_SECRET))).toEqual([]);
          return site.listNotifications().map(({ head }) => head);
        }).catch((error: unknown) => String(error));
        return [name, received] as const;
      }),
    );
    const expected = Object.entries(scenarios).map(([name, { notifications }]) => [name, notifications] as const);
    expect(Object.fromEntries(outcomes)).toEqual(Object.fromEntries(expected));
  },
  25 * 60_000,
);
