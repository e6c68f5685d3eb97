/**
 * The standby's host loses power while it takes a VM over. Whichever replica owns the VM afterwards must boot it with every
 * confirmed write, without an override.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { DETECTION_MS } from "../../src/api/fault-tolerance.ts";
import { assert, present } from "../../src/lib/assert.ts";
import { readStartTime } from "../lab/hosts.ts";
import { otherHost } from "../lab/placement.ts";
import { type FaultContext, type InjectedFault, label, sleepRandom } from "./fault.ts";
import { plainFaults, type PlainFaultName } from "./faults.ts";
import type { Restart } from "./restarts.ts";

const STEP_TIMEOUT_MS = 60_000;

/** A step of the standby's state machine, or a random time. */
type Moment = "askQuorum" | "activate" | "activated" | "random";

const moments: readonly (readonly [PlainFaultName, readonly Moment[]])[] = [
  ["powerOffPrimary", ["askQuorum", "activate", "activated", "random"]],
  ["killPrimaryQemu", ["activate", "random"]],
  ["switchOver", ["activate", "random"]],
];

/** Returns a function that waits for the moment. A step may last microseconds, so a fail point ends the engine there. */
async function prepareMoment(
  { cluster, guest, primary, random }: FaultContext,
  moment: Moment,
): Promise<() => Promise<void>> {
  if (moment === "random") {
    return () => sleepRandom(random, [20, 3 * DETECTION_MS[cluster.modeOf(guest)]]);
  }
  const standby = otherHost(primary);
  const pid = present((await cluster.readGuest(guest)).sides[standby]?.enginePid, "the standby's engine");
  await cluster.armFailPoint(standby, guest, `${moment} engine`);
  return async () => {
    const deadlineMs = Date.now() + STEP_TIMEOUT_MS;
    while (readStartTime(pid) !== undefined) {
      assert(Date.now() < deadlineMs, `fail point not reached: ${moment} of the standby never came`);
      await sleep(5);
    }
  };
}

async function inject(context: FaultContext, first: PlainFaultName, moment: Moment): Promise<InjectedFault> {
  const waitForMoment = await prepareMoment(context, moment);
  const injecting = plainFaults[first].inject(context);
  // A power loss takes effect at once, but resolves only when the host's volumes are mounted again.
  await (first === "powerOffPrimary" ? undefined : injecting);
  const both = await Promise.all([injecting, waitForMoment().then(() => plainFaults.powerOffStandby.inject(context))]);
  const heal = async (): Promise<void> => {
    for (const injected of context.random.chance(0.5) ? both : both.toReversed()) {
      await sleepRandom(context.random, [20, 2_000]);
      await injected.heal?.();
    }
  };
  return { atMs: both[0].atMs, heal };
}

const plan = (first: PlainFaultName, moment: Moment): Restart => ({
  weight: 1,
  faults: [first, "powerOffStandby"],
  describe: (primary) =>
    `${plainFaults[first].describe(primary)}, then power off of ${label(otherHost(primary))} at ${moment}`,
  inject: (context) => inject(context, first, moment),
});

export const secondPowerLosses: Readonly<Record<string, Restart>> = Object.fromEntries(
  moments.flatMap(([first, all]) => all.map((moment) => [`${first}+powerOffStandby@${moment}`, plan(first, moment)])),
);
