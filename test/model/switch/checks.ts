/** Invariants of live protection's cutover (the switch). Each check throws a Violation. */
import { Violation } from "../search.ts";
import { awaitsStart, hasMemory, isSeenAtSource, type Role, type SwitchWorld } from "./world.ts";

/** Runs after every move. A visible guest writes, so the other side falls behind. */
export function checkGuests(world: SwitchWorld): void {
  const isAtSource = isSeenAtSource(world);
  const isAtTarget = world.target.qemu === "seen";
  if (isAtSource && isAtTarget) {
    throw new Violation("two guests can be seen");
  }
  if (isAtSource || isAtTarget) {
    const role = isAtSource ? "source" : "target";
    if (!hasEveryWrite(world, role)) {
      throw new Violation(`the guest resumes at the ${role} without a write that a client has seen`);
    }
    if ((world.record?.owner ?? "source") !== role) {
      throw new Violation(`the guest is seen at the ${role} while the record names the other side`);
    }
    world.latest = role;
  }
  if (world.hasArrived && world.outcome === "Stayed") {
    throw new Violation("the target keeps a guest of which the source says that it stayed");
  }
}

const hasEveryWrite = ({ latest, target }: SwitchWorld, role: Role): boolean =>
  (latest === role || latest === "both") && (role === "source" || target.hasDisks);

export function checkBoot(world: SwitchWorld, role: Role): void {
  if (!hasEveryWrite(world, role)) {
    throw new Violation(`the guest boots from the ${role}'s disks, which lack a write that a client has seen`);
  }
  if (!world.mayBoot) {
    throw new Violation("the guest boots although its memory could have been kept");
  }
}

export function checkKill(world: SwitchWorld, role: Role): void {
  if (role === "source" && world.source.qemu !== "none" && !world.hasArrived) {
    throw new Violation("the source is killed although the target's guest cannot have been seen and does not boot");
  }
  if (role === "target" && world.target.qemu === "seen") {
    throw new Violation("the target kills a guest that is seen");
  }
}

export function checkOutcome(world: SwitchWorld, outcome: "Moved" | "Stayed"): void {
  if (world.outcome !== undefined && world.outcome !== outcome) {
    throw new Violation(`the source reports ${outcome} after ${world.outcome}`);
  }
  if (outcome === "Stayed" && world.source.qemu !== "none" && !isSeenAtSource(world)) {
    throw new Violation("the source reports Stayed and leaves the guest paused");
  }
}

/** Records whether a fault that is about to kill a QEMU may cost the guest its memory. */
export function recordDeath(world: SwitchWorld, role: Role): void {
  const { source, target, record } = world;
  if (role === "source") {
    const mayTargetRun = hasMemory(target) && (record?.peerState === "InSync" || record?.owner === "target");
    world.mayBoot ||= source.qemu !== "none" && !mayTargetRun;
  } else {
    // A target that has started its guest may open the output before it detects the death.
    world.mayBoot ||= hasMemory(target) && (source.qemu === "none" || !awaitsStart(target));
  }
}
