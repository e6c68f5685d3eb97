/**
 * A run in which the VM stops cleanly, and its standby is then told to start it. The former owner returns at a random time, and
 * may win the race or have run the VM already. The usual checks apply: one owner, and no boot without an acknowledged write.
 */
import { peerOf } from "./network.ts";
import type { World, WorldOptions } from "./world.ts";

/** What the former owner does. */
export const cleanStopCases = ["isLost", "races", "runsAndIsLost"] as const;
type CleanStopCase = (typeof cleanStopCases)[number];

const STEP_TIMEOUT_MS = 30_000;

export const planCleanStop = (owner: CleanStopCase): WorldOptions => ({
  script: (world) => runCleanStop(world, owner),
});

async function runCleanStop(world: World, ownerCase: CleanStopCase): Promise<void> {
  const { hosts, quorum, checks, client, clock, random } = world;
  const pass = (ms: number): Promise<void> => world.runUntil(clock.nowMs + ms, () => false);
  const until = async (what: string, holds: () => boolean): Promise<void> => {
    await world.runUntil(clock.nowMs + STEP_TIMEOUT_MS, holds);
    checks.expect(holds(), `timed out waiting until ${what}`);
  };
  await until("the VM is protected", () => world.isProtected() && client.repliesCount > 5);
  await pass(100); // The standby has to learn that it is in sync.
  const owner = quorum.record?.owner === "a" ? hosts.a : hosts.b;
  const standby = hosts[peerOf(owner.node)];
  owner.guest?.stop();
  owner.engine?.post({ tag: "guestShutDown" });
  await until("both engines have ended", () => owner.isShutDown && standby.isShutDown);
  // The engines complete the standby's disks outside the state machine.
  owner.disk.cells.forEach((cell, block) => standby.disk.write(block, cell, false));
  for (const host of [owner, standby]) {
    host.disk.sync();
    host.powerOff();
    host.isShutDown = false;
  }
  standby.stoppedTerm = quorum.record?.term;
  standby.coldStart = "Claim";

  if (ownerCase === "runsAndIsLost") {
    const { repliesCount } = client;
    owner.powerOn();
    await until("the owner has acknowledged writes", () => client.repliesCount > repliesCount + 5);
    owner.powerOff();
  } else if (ownerCase === "races") {
    owner.powerOn();
    await pass(world.timing.coldGraceMs - random.below(2_000));
  }
  standby.powerOn();
  await pass(random.below(2_000));
  if (random.chance(0.5)) {
    standby.killEngine();
  }
  if (ownerCase === "isLost") {
    await until("the standby runs the VM", () => standby.engine?.state === "alone");
  } else if (ownerCase === "runsAndIsLost") {
    await pass(10_000);
    checks.expect(standby.engine?.state === "waiting", "the standby has started the VM from its old disks");
  }
  owner.powerOn();
}
