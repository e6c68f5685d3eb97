/** One protected guest for all tests of a file. A process has one lab at a time: use a describe() if the file needs another. */
import { present } from "../../src/lib/assert.ts";
import { type AvailabilityMode } from "../../src/replication/core/messages.ts";
import { shareFixture, type UseOptions } from "../fixtures/shared-fixture.ts";
import { otherHost, type PairHost, pairHosts } from "../lab/placement.ts";
import { patienceMs, type Story, type StoryGuest, tellOfGuest } from "./guest-story.ts";

/** The roles are those at the start of a test: earlier tests may have moved the guest. */
export type Pair = Story & { readonly primary: PairHost; readonly standby: PairHost };

export type PairOptions = UseOptions & { readonly mode?: AvailabilityMode };

/** A test may leave hosts off, services stopped and the mode changed. It repairs links and disks itself. */
export function sharePair(
  guest: StoryGuest,
): (body: (pair: Pair) => Promise<void>, options?: PairOptions) => Promise<void> {
  const use = shareFixture<Story>((body) => tellOfGuest(guest, body));
  return (body, { mode = guest.mode ?? "FaultTolerant", ...options } = {}) =>
    use(async (story) => body(await heal(story, mode)), options);
}

async function heal(story: Story, mode: AvailabilityMode): Promise<Pair> {
  const { cluster, guest } = story;
  cluster.startQuorum();
  pairHosts.forEach((host) => cluster.powerOn(host));
  const [before] = await cluster.waitUntilProtected(patienceMs);
  if (before?.sides.a?.mode !== mode) {
    cluster.setMode(mode, guest.name);
  }
  const outputMode = mode === "FaultTolerant" ? "held" : "leased";
  const [view] = await cluster.waitFor(
    `the guest is protected in ${mode}`,
    ([now]) => now?.isProtected === true && now.report?.outputMode === outputMode,
    patienceMs,
  );
  const primary = present(view?.primary, "a primary");
  return { ...story, primary, standby: otherHost(primary) };
}
