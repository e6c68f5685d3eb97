/** The annotations by which users make requests. */
import { parseJsonObject } from "../lib/json-merge.ts";

/**
 * One-time requests, as annotations of a ProtectedVM. The operator removes the annotation when the request is completed
 * or refused, and records an event (SwitchedOver, SwitchoverRefused, FailedOver, FailoverRefused, Started, OwnerForced,
 * OverrideRefused, FaultsCleared, ClearRefused).
 */
export const requestAnnotations = {
  /** The target node of a switchover, which pauses clients briefly. */
  switchoverTo: "twinrun.dev/switchover-to",
  /** The name of the node that is to lose the guest: its QEMU is killed and the standby takes over, as after a fault. */
  failoverFrom: "twinrun.dev/failover-from",
  /** With the value "true" a guest that shut itself down starts again from its disks. */
  start: "twinrun.dev/start",
  /** An encoded OverrideRequest, which makes a node the owner against the quorum's rules. */
  forceOwner: "twinrun.dev/force-owner",
  /** `all`, or the COMPONENT, NODE or NODE/COMPONENT that may be used again although it failed repeatedly. */
  clearFaults: "twinrun.dev/clear-faults",
} as const;

/** One-time power requests, with the value "true". The desired state is in spec.runState. */
export const powerAnnotations = {
  restart: "twinrun.dev/restart",
  reset: "twinrun.dev/reset",
  /** Resumes a VM that was paused through KubeVirt. */
  resume: "twinrun.dev/resume",
  /** Ends the grace period of the current stop or restart. */
  forceStop: "twinrun.dev/force-stop",
  /** Its value is a ShutdownRequest as JSON; see site-shutdown.ts. */
  stopUntilReboot: "twinrun.dev/stop-until-reboot",
} as const;

/** Where the last value of a request is recorded. Otherwise a GitOps tool that reapplies it would reboot the VM forever. */
export const lastRequestAnnotations: Readonly<Record<string, string>> = {
  [powerAnnotations.restart]: "twinrun.dev/last-restart",
  [powerAnnotations.reset]: "twinrun.dev/last-reset",
};

export function isRepeatedRequest(annotations: Readonly<Record<string, string>> | undefined, request: string): boolean {
  const last = annotations?.[lastRequestAnnotations[request] ?? ""];
  return last !== undefined && last === annotations?.[request];
}

/** Empty for a request that may be repeated. */
export function encodeLastRequest<Value>(request: string, value: Value): Readonly<Record<string, Value>> {
  const name = lastRequestAnnotations[request];
  return name === undefined ? {} : { [name]: value };
}

/** ProtectedVM annotation: why a power request was refused. Clients remove it with their next request. */
export const POWER_ERROR_ANNOTATION = "twinrun.dev/power-error";

/** Annotations of an adopted VirtualMachine while the VM runs: its node, and its VMI as NAMESPACE/NAME. */
export const locationAnnotations = { node: "twinrun.dev/primary-node", instance: "twinrun.dev/primary-vmi" } as const;

/** Persistent ProtectedVM annotation: the request of the last applied override. */
export const LAST_OVERRIDE_ANNOTATION = "twinrun.dev/last-override";

/**
 * A quorum override, for a permanently lost site or quorum. The user vouches that the guest is not running and will not start.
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
  /** The claim name of a retired volume on `node`. It selects all volumes of that former replica instead of the current one. */
  readonly retired?: string | undefined;
};

/** Begins with `who`, which is what the API server compares: it cannot read JSON (the chart's policies/owner-overrides.yaml). */
export const encodeOverrideRequest = ({ who, node, why, at, isCertain, retired }: OverrideRequest): string =>
  JSON.stringify({ who, node, why, at, isCertain, retired });

/** Undefined for anything else, and for the same content in another notation: JSON could contain a second `who`. */
export function parseOverrideRequest(text: string | undefined): OverrideRequest | undefined {
  const { who, node, why, at, isCertain, retired } = parseJsonObject(text);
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
  const override = { who, node, why, at, isCertain: isCertain === true, ...(isText(retired, 253) ? { retired } : {}) };
  return encodeOverrideRequest(override) === text ? override : undefined;
}

/**
 * Persistent ProtectedVM annotation: any change of its value (a timestamp, for example) triggers a full resync,
 * regardless of tracked changes. The guest keeps running meanwhile, unprotected.
 */
export const FULL_RESYNC_ANNOTATION = "twinrun.dev/full-resync";

/**
 * Persistent ProtectedVM annotation: any change of its value triggers a verification of the standby's memory and disks
 * while the guest runs. `status.verification` reports the result with the value.
 */
export const VERIFY_ANNOTATION = "twinrun.dev/verify";

/**
 * Annotation of a terminating ProtectedVM: "true" skips the wait until the original PVCs have the guest's latest
 * writes. These are lost, and so is the PVCs' previous content if a copy into them was in progress.
 */
export const DISCARD_DISKS_ANNOTATION = "twinrun.dev/discard-disks";

/**
 * Node annotation: `INTERFACE,...`, through which clients reach this node's guests; overrides the agents' --uplink.
 * While one is down, guests move to the other node.
 */
export const UPLINKS_ANNOTATION = "twinrun.dev/uplinks";

/** Node annotation: PART,... whose faults are not reported and move no guest, such as `disk/sdc`, or `fan` for all fans. */
export const IGNORE_HARDWARE_ANNOTATION = "twinrun.dev/ignore-hardware";

/**
 * Node annotation: the total bandwidth of its replication links, in MiB/s. New guests are refused if checkpoints use
 * most of it, and guests that exceed their share are throttled. Without it, admission uses the measured peak and
 * nothing is throttled.
 */
export const LINK_CAPACITY_ANNOTATION = "twinrun.dev/replication-mib-per-second";

/**
 * Node annotation: `NAME=ADDRESS,...`, the node's replication links. Default: its InternalIP. The first one that works
 * carries the data.
 */
export const REPLICATION_LINKS_ANNOTATION = "twinrun.dev/replication-links";

/**
 * Node annotation: the node is in maintenance, and the operator drains it. The requester writes user, time and reason
 * as JSON (cluster/core/objects/maintenance.ts) and cordons the node; any other text is treated as the reason.
 */
export const MAINTENANCE_ANNOTATION = "twinrun.dev/maintenance";

/** GuestPair annotation: the ID of the node maintenance for which this guest needs no further move. */
export const SETTLED_ANNOTATION = "twinrun.dev/settled-for";

/** On the ProtectedVM: "true" allows one restart of a VirtualMachine that runs. */
export const ALLOW_RESTART_ANNOTATION = "twinrun.dev/allow-restart";

/**
 * Persistent ProtectedVM annotation: the `status.liveProtection.since` of a refused migration to retry, or the
 * `lastTransitionTime` of the condition Stalled after a failed first start. It does not apply to later failures.
 */
export const TRY_AGAIN_ANNOTATION = "twinrun.dev/try-again";
