/** One of two replication links is lost: the guest is protected all the time, whichever carried the data. */
import { expect, test } from "@jest/globals";
import { present } from "../../src/lib/assert.ts";
import { type LinkFigures } from "../../src/replication/core/assignment.ts";
import { type Story, patienceMs, tellToClients } from "./guest-story.ts";
import { expectBalloonFigures, expectFigures, expectRoundTrips } from "./side-figures.ts";

const links = ["replication1", "replication2"] as const;
/** Heartbeats have gone and come back. */
const isWhole = ({ alive, rttMs }: LinkFigures): boolean => alive && rttMs !== null;

test(
  "[one-link-lost] a guest that loses one replication link after the other stays protected, and its host may die while one is cut",
  async () => {
    const options = { secondMonitor: true, devices: ["balloon"] as const };
    await tellToClients({ disksCount: 2, options }, async (story) => {
      const { lab, cluster, guest } = story;
      const sinceMs = Date.now();
      await expectBalloonFigures(story);
      await expectFigures(lab, guest, "a");
      await expectRoundTrips(story);
      for (const network of links) {
        await loseLink(story, network);
        lab.restoreLink(network);
        await waitForLinks(story, "both links are up", (figures) => figures.every(isWhole));
      }
      expect(cluster.listTransitions(guest.name, sinceMs)).toEqual([]);
      await loseLink(story, links[0]);
      await cluster.powerOff("a");
      await cluster.waitFor("the guest runs on B", ([view]) => view?.primary === "b", patienceMs);
      lab.restoreLink(links[0]);
      cluster.powerOn("a");
      await cluster.waitUntilProtected(patienceMs);
    });
  },
  3 * patienceMs,
);

/** Cuts it, and waits until both sides have given it up. */
async function loseLink(story: Story, network: (typeof links)[number]): Promise<void> {
  story.lab.cutLink(network);
  await waitForLinks(story, `${network} is given up`, (figures) =>
    figures.some(({ name, alive }) => name === network && !alive),
  );
}

/** By the word of both sides. */
async function waitForLinks(
  { cluster, guest }: Story,
  what: string,
  holds: (links: readonly LinkFigures[]) => boolean,
): Promise<void> {
  await cluster.waitFor(
    what,
    ([view]) => Object.values(present(view, guest.name).sides).every((side) => holds(side?.report?.links ?? [])),
    patienceMs,
  );
}
