/**
 * A run in which both hosts lose power, with what they have not synced, and the standby's returns without being told anything. The
 * usual checks apply: one owner, and no boot without a confirmed commit.
 */
import type { FaultName } from "./faults.ts";
import { peerOf } from "./network.ts";
import type { World, WorldOptions } from "./world.ts";

/** `isLost` and `races` say what the former owner does. In `afterFault` it is lost, and another fault has come just before. */
export const blackoutCases = ["isLost", "races", "afterFault"] as const;
type BlackoutCase = (typeof blackoutCases)[number];

const STEP_TIMEOUT_MS = 30_000;
const EARLIER_FAULTS: readonly FaultName[] = ["connectionBroken", "engineKilled", "allLinksCut", "switchover"];

export const planBlackout = (blackoutCase: BlackoutCase, durableCommits = true): WorldOptions => ({
  durableCommits,
  script: (world) => runBlackout(world, blackoutCase),
});

async function runBlackout(world: World, blackoutCase: BlackoutCase): Promise<void> {
  const { hosts, quorum, checks, client, clock, random, faults, timing } = world;
  const pass = (ms: number): Promise<void> => world.runUntil(clock.nowMs + ms, () => false);
  await world.runUntil(STEP_TIMEOUT_MS, () => world.isProtected() && client.repliesCount > 5);
  checks.expect(world.isProtected(), "timed out waiting until the VM is protected");
  faults.apply("diskSlow", "b", 2_000);
  await pass(500 + random.below(500));
  if (blackoutCase === "afterFault") {
    const fault = EARLIER_FAULTS[random.below(EARLIER_FAULTS.length)] ?? "engineKilled";
    faults.apply(fault, random.chance(0.5) ? "a" : "b", 500);
    await pass(random.below(1_000));
  }
  hosts.a.powerOff();
  hosts.b.powerOff();
  faults.sinceProtected = undefined;
  await pass(5_000); // A request that is on its way to the quorum is still decided.

  const { record } = quorum;
  const owner = record?.owner === "a" ? hosts.a : hosts.b;
  const standby = hosts[peerOf(owner.node)];
  standby.powerOn();
  if (blackoutCase === "races") {
    await pass(timing.bootGraceMs - timing.coldGraceMs + random.below(3_000));
  } else {
    const isDeclared = record?.peerState === "InSync" && standby.durableSince?.version === record.version;
    const mustBoot = blackoutCase === "isLost" ? world.hasDurableCommits : isDeclared;
    await pass(timing.bootGraceMs + 10_000);
    const hasBooted = standby.engine?.state === "alone";
    checks.expect(hasBooted === mustBoot, `the standby has ${hasBooted ? "" : "not "}booted the VM by itself`);
  }
  owner.powerOn();
}
