/**
 * What a person asks a ProtectedVM to do once: annotations on it. The operator takes the annotation away when it is done or
 * refused, and says which in an event (SwitchedOver, SwitchoverRefused, FailedOver, FailoverRefused, Started, OwnerForced,
 * OverrideRefused, FaultsCleared, ClearRefused).
 */
export const requestAnnotations = {
  /** The name of the node that is to run the guest: a planned change of sides, without a gap for clients. */
  switchoverTo: "twinrun.dev/switchover-to",
  /** The name of the node that is to lose the guest: its QEMU is killed and the standby takes over, as after a fault. */
  failoverFrom: "twinrun.dev/failover-from",
  /** With the value "true" a guest that shut itself down starts again from its disks. */
  start: "twinrun.dev/start",
  /** An OverrideRequest, encoded: a node is to own the guest although the quorum would not let it. */
  forceOwner: "twinrun.dev/force-owner",
  /** `all`, or the COMPONENT, NODE or NODE/COMPONENT that may be used again although it failed again and again. */
  clearFaults: "twinrun.dev/clear-faults",
} as const;

/** Stays on the ProtectedVM: the last override that was carried out, as it was asked for. */
export const LAST_OVERRIDE_ANNOTATION = "twinrun.dev/last-override";

/**
 * A person takes it on himself that the guest runs nowhere and will not: for a site or a quorum that is lost for good.
 */
export type OverrideRequest = {
  /** The user name as the API server knows it; the API server refuses any other name. */
  readonly who: string;
  readonly node: string;
  readonly why: string;
  /** The time by the user's clock, for the record and to tell one override from another. */
  readonly at: string;
  /** The user knows that the other side is down, although the cluster cannot see it. */
  readonly isCertain: boolean;
};

/** Begins with `who`, which is what the API server compares: it cannot read JSON (the chart's policies/owner-overrides.yaml). */
export const encodeOverrideRequest = ({ who, node, why, at, isCertain }: OverrideRequest): string =>
  JSON.stringify({ who, node, why, at, isCertain });

/** Undefined for anything else, and for the same content in another notation: JSON could contain a second `who`. */
export function parseOverrideRequest(text: string | undefined): OverrideRequest | undefined {
  const { who, node, why, at, isCertain } = parseObject(text ?? "");
  const isText = (value: unknown, lengthMax: number): value is string =>
    typeof value === "string" && value !== "" && value.length <= lengthMax;
  if (
    !isText(who, 253) ||
    !isText(node, 253) ||
    !isText(why, 1_024) ||
    !isText(at, 64) ||
    Number.isNaN(Date.parse(at))
  ) {
    return undefined;
  }
  const override = { who, node, why, at, isCertain: isCertain === true };
  return encodeOverrideRequest(override) === text ? override : undefined;
}

function parseObject(text: string): Readonly<Record<string, unknown>> {
  try {
    const value: unknown = JSON.parse(text);
    return typeof value === "object" && value !== null ? (value as Readonly<Record<string, unknown>>) : {};
  } catch {
    return {};
  }
}

/**
 * On a ProtectedVM, and never taken away: whenever its value becomes another one (the time, for example), the standby is given a
 * whole copy once more, whatever both sides believe to have in common. The guest runs on meanwhile, unprotected.
 */
export const FULL_RESYNC_ANNOTATION = "twinrun.dev/full-resync";

/**
 * On a ProtectedVM, and never taken away: whenever its value becomes another one, the standby's memory and disks are compared
 * with the guest's while it runs on. `status.verification` says what came of it, and names the value.
 */
export const VERIFY_ANNOTATION = "twinrun.dev/verify";

/**
 * On a ProtectedVM that is being deleted, "true": it need not wait until its owner's claims have what the guest
 * wrote last. That is lost then; and so is what the claims had before, if a copy into them was under way.
 */
export const DISCARD_DISKS_ANNOTATION = "twinrun.dev/discard-disks";

/**
 * Node annotation: `INTERFACE,...`, over which clients reach the guests of this node; counts instead of the agents' --uplink. While
 * one is down, guests go to the other node.
 */
export const UPLINKS_ANNOTATION = "twinrun.dev/uplinks";

/** Node annotation: PART,... whose faults are not told and move no guest, such as `disk/sdc`, or `fan` for all fans. */
export const IGNORE_HARDWARE_ANNOTATION = "twinrun.dev/ignore-hardware";

/**
 * Node annotation: how many MiB a second its replication links carry together. New guests are refused where checkpoints take
 * most of it, and guests that change more than their share of it are slowed down. Without it the most that was measured counts
 * for the first, and nobody is slowed down.
 */
export const LINK_CAPACITY_ANNOTATION = "twinrun.dev/replication-mib-per-second";

/** Node annotation: `NAME=ADDRESS,...`, the node's replication links, the first one preferred; else its InternalIP. */
export const REPLICATION_LINKS_ANNOTATION = "twinrun.dev/replication-links";

/**
 * Node annotation: the node is in maintenance, and the operator empties it. Whoever begins it writes who, when and why in JSON
 * (cluster/core/objects/maintenance.ts), and cordons the node; any other text is a reason.
 */
export const MAINTENANCE_ANNOTATION = "twinrun.dev/maintenance";

/** GuestPair annotation: the maintenance for which the operator has nothing more to move of this guest. */
export const SETTLED_ANNOTATION = "twinrun.dev/settled-for";

/** On the ProtectedVM: "true" allows one restart of a VirtualMachine that runs. */
export const ALLOW_RESTART_ANNOTATION = "twinrun.dev/allow-restart";

/**
 * On the ProtectedVM, and never taken away: the `status.liveProtection.since` of a refusal after which the migration is to be tried
 * again. It says nothing about a later refusal.
 */
export const TRY_AGAIN_ANNOTATION = "twinrun.dev/try-again";
