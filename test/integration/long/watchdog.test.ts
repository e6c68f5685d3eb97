/**
 * Notifications when components fail, including those that deliver notifications. The processes use their real
 * timeouts, so the scenarios run concurrently.
 */
import { expect, test } from "@jest/globals";
import { setTimeout as sleep } from "node:timers/promises";
import { countGuests, sayUsers } from "../../../src/monitoring/watchdog/core/guest-lines.ts";
import { MARKED_SECRET, SITE_OF } from "../../fixtures/monitoring/fake-sites.ts";
import { type ThirdPlace, type ThirdPlaceOptions, withThirdPlace } from "../../fixtures/monitoring/third-place.ts";
import { waitToSee } from "../../fixtures/monitoring/web-receiver.ts";

/** Longer than the watchdog needs to detect and report a lost node, and longer than its resend interval. */
const QUIET_MS = 60_000;
const EVERYBODY = [...Object.keys(SITE_OF), "operator"];

type Story = Partial<ThirdPlaceOptions> & {
  readonly happens: (place: ThirdPlace) => Promise<void>;
  /** All expected notifications, from the start until a minute after the end. */
  readonly notices: readonly string[];
};

const toldAndOver = (head: string): string[] => [`firing ${head}`, `resolved ${head}`];
const NODE_LOST = toldAndOver("TwinrunNodeLost node/node-a");

/** The members are added to the set until a notification arrives, and for a while after that. */
async function failUntilTold(place: ThirdPlace, set: Set<string>, members: readonly string[]): Promise<string> {
  members.forEach((member) => set.add(member));
  const { summary } = await place.waitForNotice(1);
  await sleep(QUIET_MS);
  set.clear();
  await place.waitForNotice(2);
  return summary;
}

/** The summary's sentence for `count` guests that run without protection. */
function describeUnprotected(count: number): string {
  const all = Array.from({ length: count }, (_, index) => String(index));
  return sayUsers({ all, down: [], alone: all, nodes: [] });
}

const loseNode = (guestsCount: number): Story => ({
  guestsCount,
  notices: NODE_LOST,
  happens: async (place) => {
    const summary = await failUntilTold(place, place.sites.dead, ["node-a"]);
    expect(summary).toContain(describeUnprotected(guestsCount));
  },
});

const stories: Readonly<Record<string, Story>> = {
  "a node with 10 guests is lost": loseNode(10),
  "a node with 100 guests is lost": loseNode(100),
  "a node is switched off in its maintenance": {
    notices: [],
    happens: async ({ sites }) => {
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
    notices: toldAndOver("TwinrunSiteSilent site/east"),
    happens: async (place) => {
      expect(await failUntilTold(place, place.sites.dead, ["node-a", "node-b"])).toContain(describeUnprotected(10));
    },
  },
  "the line between a site and the third place is cut": {
    notices: toldAndOver("TwinrunSiteUnseen site/east"),
    happens: async (place) => {
      expect(await failUntilTold(place, place.sites.unheard, ["node-a", "node-b"])).toContain(describeUnprotected(0));
    },
  },
  "both sites are silent": {
    notices: toldAndOver("TwinrunEverythingSilent everything"),
    happens: async (place) => {
      expect(await failUntilTold(place, place.sites.dead, EVERYBODY)).toContain(countGuests(10));
    },
  },
  "the third place is cut off: only the heartbeat service tells": {
    notices: [],
    happens: async ({ sites, outside }) => {
      EVERYBODY.forEach((source) => sites.unheard.add(source));
      outside.status = 503;
      await sleep(2 * QUIET_MS);
      sites.unheard.clear();
      outside.status = 200;
    },
  },
  "the operator is dead": {
    notices: toldAndOver("TwinrunOperatorSilent operator"),
    happens: async (place) => {
      expect(await failUntilTold(place, place.sites.dead, ["operator"])).toContain(describeUnprotected(0));
    },
  },
  "Prometheus is dead": {
    expectsMonitoring: true,
    notices: toldAndOver("TwinrunMonitoringSilent monitoring"),
    happens: async (place) => {
      await sleep(QUIET_MS);
      await place.prometheus.kill();
      const killedAtMs = Date.now();
      // An earlier notification would mean that the alert has never reached the watchdog.
      expect((await place.waitForNotice(1)).atMs - killedAtMs).toBeGreaterThan(4.5 * 60_000);
      await place.prometheus.start();
      await place.waitForNotice(2);
    },
  },
  "the Alertmanager is dead while a node is lost: the heartbeat fails, and the notice comes when it is back": {
    notices: NODE_LOST,
    happens: async (place) => {
      const { alertmanager, sites, outside } = place;
      await alertmanager.kill();
      sites.dead.add("node-a");
      await waitToSee("the heartbeat fails", () => outside.posts.find(({ path }) => path === "/beat/fail"), 300_000);
      await alertmanager.start();
      await place.waitForNotice(1);
      await waitToSee("the heartbeat is well", () => outside.posts.at(-1)?.path === "/beat" || undefined);
      sites.dead.clear();
      await place.waitForNotice(2);
    },
  },
  "the watchdog dies with an incident open: no false recovery, its heartbeat ends, and the next one tells of the end": {
    notices: NODE_LOST,
    happens: async (place) => {
      const { watchdog, sites, outside } = place;
      sites.dead.add("node-a");
      await place.waitForNotice(1);
      await watchdog.kill();
      await waitToSee("the agents miss the watchdog", () => !place.listReached().slice(1).includes(true) || undefined);
      const beatsCount = outside.posts.length;
      // Alertmanager resolves an alert after five minutes unless its end time is later.
      await sleep(5.5 * 60_000);
      expect([outside.posts.length, place.listNotices().length]).toEqual([beatsCount, 1]);
      await watchdog.start();
      sites.dead.clear();
      await place.waitForNotice(2);
    },
  },
};

test(
  "each failure and its resolution are notified once, and no secret leaks",
  async () => {
    const outcomes = await Promise.all(
      Object.entries(stories).map(async ([name, { happens, guestsCount = 10, expectsMonitoring = false }]) => {
        const told = await withThirdPlace({ guestsCount, expectsMonitoring }, async (place) => {
          await happens(place);
          await sleep(QUIET_MS);
          expect(place.person.posts.filter(({ body }) => body.includes(MARKED_SECRET))).toEqual([]);
          return place.listNotices().map(({ head }) => head);
        }).catch((error: unknown) => String(error));
        return [name, told] as const;
      }),
    );
    const expected = Object.entries(stories).map(([name, { notices }]) => [name, notices] as const);
    expect(Object.fromEntries(outcomes)).toEqual(Object.fromEntries(expected));
  },
  25 * 60_000,
);
