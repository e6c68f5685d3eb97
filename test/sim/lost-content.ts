/**
 * A run in which the owner's volumes do not hold the VM: they come back empty after a power loss, or an override has selected a
 * standby in the middle of its resync. The VM must not boot there, and continues without loss once the other replica is selected.
 */
import { isRetired } from "../../src/replication/core/generation-conflict.ts";
import { peerOf } from "./network.ts";
import type { World, WorldOptions } from "./world.ts";

export const lostContents = ["Empty", "Inconsistent"] as const;
type LostContent = (typeof lostContents)[number];

const STEP_TIMEOUT_MS = 30_000;

export const planLostContent = (content: LostContent): WorldOptions => ({
  script: (world) => runLostContent(world, content),
});

async function runLostContent(world: World, content: LostContent): Promise<void> {
  const { hosts, quorum, checks, client, clock, random } = world;
  const pass = (ms: number): Promise<void> => world.runUntil(clock.nowMs + ms, () => false);
  const until = async (what: string, holds: () => boolean): Promise<void> => {
    await world.runUntil(clock.nowMs + STEP_TIMEOUT_MS, holds);
    checks.expect(holds(), `timed out waiting until ${what}`);
  };
  await until("the VM is protected", () => world.isProtected() && client.repliesCount > 5);
  const owner = quorum.record?.owner === "a" ? hosts.a : hosts.b;
  const standby = hosts[peerOf(owner.node)];
  const [bad, good] = content === "Empty" ? [owner, standby] : [standby, owner];
  if (content === "Empty") {
    // No replica would have the writes that the standby has not synced.
    standby.diskAfterWrites().forEach((cell, block) => standby.disk.write(block, cell, true));
  }
  standby.powerOff();
  if (content === "Empty") {
    owner.powerOff();
    owner.loseVolumes();
    owner.powerOn();
  } else {
    await until("the primary runs alone", () => owner.engine?.state === "alone");
    standby.powerOn();
    await until("the resync has begun", () => standby.content === "Inconsistent");
    owner.powerOff();
    await until("the standby has lost its primary", () => standby.engine?.state === "waiting");
    standby.engine?.force();
  }
  await pass(random.below(3_000));
  good.powerOn();
  await until("the boot is refused", () => bad.engine?.side.isUnbootable === true);
  await pass(5_000);
  checks.expect(good.content === "Consistent", `the good replica on ${good.node} is overwritten`);

  good.engine?.force();
  await until("the good replica runs the VM", () => good.guest?.isRunning === true);
  await until("the other one is its standby", () =>
    ["waiting", "receiving", "holding"].includes(bad.engine?.state ?? ""),
  );
  if (content === "Inconsistent") {
    // It was the owner for a term, so it has lost an override.
    await until("it is retired", () => bad.engine !== undefined && isRetired(bad.engine.side));
    bad.engine?.releaseVolumes();
  }
}
