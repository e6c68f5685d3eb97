/** One protected guest for all tests of a file. A process has one lab at a time: use a describe() if the file needs another. */
import { present } from "../../src/lib/assert.ts";
import type { AvailabilityMode } from "../../src/replication/core/messages.ts";
import { shareFixture, type UseOptions } from "../fixtures/shared-fixture.ts";
import { otherHost, type PairHost, pairHosts } from "../lab/placement.ts";
import { waitTimeoutMs, type Scenario, type ScenarioGuest, runGuestScenario } from "./guest-scenario.ts";

/** The roles are those at the start of a test: earlier tests may have moved the guest. */
export type Pair = Scenario & { readonly primary: PairHost; readonly standby: PairHost };

export type PairOptions = UseOptions & { readonly mode?: AvailabilityMode };

/** A test may leave hosts off, services stopped and the mode changed. It repairs links and disks itself. */
export function sharePair(
  guest: ScenarioGuest,
): (body: (pair: Pair) => Promise<void>, options?: PairOptions) => Promise<void> {
  const use = shareFixture<Scenario>((body) => runGuestScenario(guest, body));
  return (body, { mode = guest.mode ?? "FaultTolerant", ...options } = {}) =>
    use(async (scenario) => body(await heal(scenario, mode)), options);
}

async function heal(scenario: Scenario, mode: AvailabilityMode): Promise<Pair> {
  const { cluster, guest } = scenario;
  cluster.startQuorum();
  pairHosts.forEach((host) => cluster.powerOn(host));
  const [before] = await cluster.waitUntilProtected(waitTimeoutMs);
  if (before?.sides.a?.mode !== mode) {
    cluster.setMode(mode, guest.name);
  }
  const outputMode = mode === "FaultTolerant" ? "held" : "leased";
  const [view] = await cluster.waitFor(
    `the guest is protected in ${mode}`,
    ([now]) => now?.isProtected === true && now.report?.outputMode === outputMode,
    waitTimeoutMs,
  );
  const primary = present(view?.primary, "a primary");
  return { ...scenario, primary, standby: otherHost(primary) };
}
