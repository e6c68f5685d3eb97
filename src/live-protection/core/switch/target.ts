/**
 * Target state machine of a live migration; switch.ts has the rules.
 *
 *   looking --> receiving --loaded--> holding --record names us--> starting --started--> ended(arrived)
 *      |            |                  |   ^                          |
 *      |            +---> ended(dropped) <-+------- QEMU is lost -----+
 *      +--record names us--> ended(arrived), and an engine boots the guest from the disks
 *
 * A host that has lost its power begins in `looking` again, while the source may still count on the QEMU that it had. So the record
 * is read in `receiving` too, and a guest that is given to this side then is handed back, from `holding`.
 *
 * Output is buffered until `endArrived`. By then no client saw the guest here, so the source may still resume in its place. That
 * lets the guest run ahead from `loaded` on, as a primary does between two checkpoints: it warms up while the quorum is asked.
 */
import { unreachable } from "../../../lib/assert.ts";
import type { QuorumRecord } from "../../../replication/core/quorum-record.ts";
import {
  requestRecordChange,
  findHandOverChange,
  isPastMigration,
  type QuorumEffect,
  type QuorumEvent,
  READ_LATER,
  READ_NOW,
  type SwitchIdentity,
} from "./switch.ts";

/** The stage that an earlier migrator reached in this attempt, since the host booted. */
export type TargetStage = "none" | "receiving" | "loaded" | "arrived";

export type TargetPhase = "looking" | "receiving" | "holding" | "starting" | "ended";

export type MigrationTarget = {
  readonly identity: SwitchIdentity;
  readonly phase: TargetPhase;
  readonly hasQemu: boolean;
  /** True while the source is connected. */
  readonly isLinked: boolean;
  /** True while a quorum request is in flight. */
  readonly hasPendingRequest: boolean;
  /** `seen`: cancelled before the pending request was sent, so its response is newer. */
  readonly cancellation: "no" | "asked" | "seen";
};

export type TargetEvent =
  | QuorumEvent
  /** QEMU has the whole state, and its disks have every write. */
  | { readonly tag: "loaded" }
  /** The source says that the record names this side. */
  | { readonly tag: "granted" }
  | { readonly tag: "linkLost" }
  /** QEMU has ended, or was killed because it failed. */
  | { readonly tag: "qemuDied" }
  | { readonly tag: "calledOff" }
  | { readonly tag: "started" };

export type TargetEffect =
  | QuorumEffect
  /**
   * Obtains a QEMU and receives the copy; answered by `loaded`, `linkLost` or `qemuDied`. Until a source connects, the
   * stage `receiving` is not persisted and no loss is reported, because either would end the attempt here.
   */
  | { readonly tag: "receive" }
  /** Persists the stage `loaded`, then notifies the source. */
  | { readonly tag: "tellLoaded" }
  /** Runs the guest with its output buffered. There is no response, and nothing depends on it. */
  | { readonly tag: "runAhead" }
  | { readonly tag: "hangUp" }
  /** Makes sure that QEMU lives and runs the guest, with its output buffered; answered by `started` or `qemuDied`. */
  | { readonly tag: "start" }
  /** Persists the stage `arrived`, opens the output, notifies the source, and exits. An engine starts next. */
  | { readonly tag: "endArrived" }
  /** Kills the QEMU, and ends. */
  | { readonly tag: "endDropped" };

export type TargetStep = { readonly target: MigrationTarget; readonly effects: readonly TargetEffect[] };

export function startTarget(identity: SwitchIdentity, stage: TargetStage, hasQemu: boolean): TargetStep {
  const target = {
    identity,
    phase: "looking",
    hasQemu,
    isLinked: false,
    hasPendingRequest: false,
    cancellation: "no",
  } as const;
  switch (stage) {
    case "none":
      return sendRequest(target, READ_NOW);
    case "receiving":
      return end(target, "endDropped");
    case "loaded":
      return sendRequest({ ...target, phase: "holding" }, READ_NOW);
    case "arrived":
      return end(target, "endArrived");
    default:
      return unreachable(stage);
  }
}

export function stepTarget(before: MigrationTarget, event: TargetEvent): TargetStep {
  const target = applyEvent(before, event);
  switch (target.phase) {
    case "looking":
      return whileLooking(target, event);
    case "receiving":
      return whileReceiving(target, event);
    case "holding":
      return whileHolding(target, event);
    case "starting":
      return whileStarting(target, event);
    case "ended":
      return { target, effects: [] };
    default:
      return unreachable(target.phase);
  }
}

function applyEvent(target: MigrationTarget, { tag }: TargetEvent): MigrationTarget {
  switch (tag) {
    case "recordRead":
    case "recordUnread":
    case "answered":
      return { ...target, hasPendingRequest: false };
    case "linkLost":
      return { ...target, isLinked: false };
    case "qemuDied":
      return { ...target, hasQemu: false, isLinked: false };
    case "calledOff":
      return target.cancellation === "no" ? { ...target, cancellation: "asked" } : target;
    default:
      return target;
  }
}

const end = (target: MigrationTarget, tag: "endArrived" | "endDropped"): TargetStep => ({
  target: { ...target, phase: "ended" },
  effects: [{ tag }],
});

/** Sends a quorum request unless one is in flight, whose response then triggers the next. */
function sendRequest(target: MigrationTarget, request: QuorumEffect): TargetStep {
  const cancellation = target.cancellation === "no" ? "no" : "seen";
  return target.hasPendingRequest
    ? { target, effects: [] }
    : { target: { ...target, hasPendingRequest: true, cancellation }, effects: [request] };
}

function whileLooking(target: MigrationTarget, event: TargetEvent): TargetStep {
  if (event.tag === "answered" && event.response.tag === "granted") {
    return end(target, "endArrived");
  }
  if (event.tag !== "recordRead") {
    return sendRequest(target, READ_LATER);
  }
  const { record } = event;
  if (record?.owner === target.identity.node) {
    return onFoundOwner(target, record);
  }
  if (target.cancellation !== "no") {
    return end(target, "endDropped");
  }
  const step = sendRequest({ ...target, phase: "receiving", hasQemu: true, isLinked: true }, READ_LATER);
  return { ...step, effects: [{ tag: "receive" }, ...step.effects] };
}

/**
 * This host lost power after the switch. Its disks are complete, and only a hand-back proves that no client saw its guest.
 */
function onFoundOwner(target: MigrationTarget, record: QuorumRecord): TargetStep {
  if (isPastMigration(record)) {
    return end(target, "endArrived");
  }
  // The first request of a hand-back may still be in flight; runAlone invalidates it.
  return record.peerState === "InSync"
    ? handBack(target, record)
    : sendRequest(target, requestRecordChange(target.identity, record, { tag: "runAlone" }));
}

/** A QEMU that this side may have now is not the one that got the guest. */
const handBack = (target: MigrationTarget, record: QuorumRecord): TargetStep =>
  decideOn({ ...target, phase: "holding", hasQemu: false, isLinked: false }, record);

function whileReceiving(target: MigrationTarget, event: TargetEvent): TargetStep {
  if (!target.isLinked || target.cancellation !== "no") {
    return end(target, "endDropped");
  }
  if (event.tag === "recordRead" && event.record?.owner === target.identity.node) {
    return handBack(target, event.record);
  }
  return event.tag === "loaded"
    ? { target: { ...target, phase: "holding" }, effects: [{ tag: "tellLoaded" }, { tag: "runAhead" }] }
    : sendRequest(target, READ_LATER);
}

function whileHolding(target: MigrationTarget, event: TargetEvent): TargetStep {
  switch (event.tag) {
    case "granted":
      return target.hasQemu ? start(target) : sendRequest(target, READ_NOW);
    case "recordRead":
      return decideOn(target, event.record);
    case "answered":
      return event.response.tag === "granted"
        ? decideOn(target, event.response.record)
        : sendRequest(target, READ_LATER);
    case "recordUnread":
      return sendRequest(target, READ_LATER);
    case "qemuDied":
      return disconnect(target);
    default:
      return sendRequest(target, READ_NOW);
  }
}

function disconnect(target: MigrationTarget): TargetStep {
  const step = sendRequest({ ...target, phase: "holding" }, READ_NOW);
  return { ...step, effects: [{ tag: "hangUp" }, ...step.effects] };
}

const start = (target: MigrationTarget): TargetStep => ({
  target: { ...target, phase: "starting" },
  effects: [{ tag: "start" }],
});

function decideOn(target: MigrationTarget, record: QuorumRecord | undefined): TargetStep {
  const { identity, hasQemu, isLinked, cancellation } = target;
  if (record?.owner === identity.node) {
    return hasQemu
      ? start(target)
      : sendRequest(target, requestRecordChange(identity, record, findHandOverChange(record)));
  }
  if (record?.peerState === "InSync" && record.peer === identity.node && hasQemu) {
    return sendRequest(target, isLinked ? READ_LATER : requestRecordChange(identity, record, { tag: "takeOver" }));
  }
  return cancellation === "seen" ? end(target, "endDropped") : sendRequest(target, READ_LATER);
}

function whileStarting(target: MigrationTarget, event: TargetEvent): TargetStep {
  if (!target.hasQemu) {
    return disconnect(target);
  }
  return event.tag === "started" ? end(target, "endArrived") : { target, effects: [] };
}
