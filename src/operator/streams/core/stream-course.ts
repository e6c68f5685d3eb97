/**
 * State machine of a VNC or serial console stream across takeovers and upstream disconnects.
 *
 * A serial console is stateless, so the client's connection stays open and is attached to the other side. VNC is not: both
 * ends of RFB remember what they have agreed on and what was drawn, and the other side's QEMU knows nothing of that. Its client is
 * told to connect again, which takes it a moment.
 *
 *   flows --the other side runs the guest--> serial: opens --opened--> flows;  VNC: closed (moved)
 *   flows --broke off--> lost --the other side runs the guest--> as above
 *                        lost --nothing for ten seconds--> closed
 */
import { type StreamClose, type StreamKind } from "../../../api/guest-streams.ts";
import { type ObjectName } from "../../../cluster/core/objects/cluster-objects.ts";

/** The side that runs a guest, and the instance there. */
export type StreamSide = {
  readonly node: string;
  readonly vmi: ObjectName;
  /** Changes when the guest boots again in a new instance of the same name; undefined while there is none. */
  readonly uid: string | undefined;
};

export type StreamCourse = {
  readonly kind: StreamKind;
  /** The side whose stream the client has, had, or is to get. */
  readonly side: StreamSide;
  readonly state: "flows" | "lost" | "opens" | "closed";
  /** The number of failed attempts to open this side's stream. */
  readonly refusals: number;
};

export type StreamEvent =
  | { readonly tag: "runs"; readonly side: StreamSide }
  | { readonly tag: "opened" }
  | { readonly tag: "refused" }
  | { readonly tag: "brokeOff" }
  /** The timer of the last `wake` effect has expired. */
  | { readonly tag: "woke" }
  /** Somebody else has claimed the stream. */
  | { readonly tag: "claimed"; readonly by: string }
  | { readonly tag: "rightLost" };

export type StreamEffect =
  /** Closes the previous side's stream and opens this side's. */
  | { readonly tag: "open"; readonly side: StreamSide }
  | { readonly tag: "tell"; readonly says: string }
  | { readonly tag: "close"; readonly why: StreamClose; readonly says: string }
  /** Replaces any pending timer. */
  | { readonly tag: "wake"; readonly afterMs: number };

export type StreamStep = { readonly course: StreamCourse; readonly effects: readonly StreamEffect[] };

/** A takeover is in the GuestPair's status a second or so after the silence that caused it. */
const LOST_FOR_MS = 10_000;
const RETRY_MS = 1_000;
const REFUSALS_MAX = 60;

export const beginCourse = (kind: StreamKind, side: StreamSide): StreamCourse => ({
  kind,
  side,
  state: "flows",
  refusals: 0,
});

export function advanceCourse(course: StreamCourse, event: StreamEvent): StreamStep {
  if (course.state === "closed") {
    return { course, effects: [] };
  }
  switch (event.tag) {
    case "runs":
      return isSameSide(course.side, event.side)
        ? { course: { ...course, side: { ...event.side, uid: event.side.uid ?? course.side.uid } }, effects: [] }
        : follow(course, event.side);
    case "opened":
      return {
        course: { ...course, state: "flows", refusals: 0 },
        effects: [{ tag: "tell", says: `The VM runs on ${course.side.node} now.` }],
      };
    case "refused":
      return retry(course);
    case "brokeOff":
      return { course: { ...course, state: "lost" }, effects: [{ tag: "wake", afterMs: LOST_FOR_MS }] };
    case "woke":
      return wake(course);
    case "claimed":
      return close(course, "takenOver", `${event.by} has taken it over`);
    case "rightLost":
      return close(course, "forbidden", `you may not open the VM's ${course.kind} any more`);
  }
}

function follow(course: StreamCourse, side: StreamSide): StreamStep {
  if (course.kind === "screen") {
    return close(course, "moved", `the VM runs on ${side.node} now: connect again`);
  }
  return { course: { ...course, side, state: "opens", refusals: 0 }, effects: [{ tag: "open", side }] };
}

function retry(course: StreamCourse): StreamStep {
  const refusals = course.refusals + 1;
  return refusals > REFUSALS_MAX
    ? close(course, "broken", `${course.side.node} runs the VM, but KubeVirt does not open its ${course.kind}`)
    : { course: { ...course, refusals }, effects: [{ tag: "wake", afterMs: RETRY_MS }] };
}

function wake(course: StreamCourse): StreamStep {
  if (course.state === "opens") {
    return { course, effects: [{ tag: "open", side: course.side }] };
  }
  if (course.state !== "lost") {
    return { course, effects: [] };
  }
  // KubeVirt gives a serial line to whoever came last. A client that came back by itself would take it from a user of virtctl.
  return course.kind === "serial"
    ? close(
        course,
        "takenOver",
        "the serial console closed: the VM was powered off, or somebody opened it with virtctl",
      )
    : close(course, "broken", "the VNC console disconnected: the VM was powered off, or its node is lost");
}

const close = (course: StreamCourse, why: StreamClose, says: string): StreamStep => ({
  course: { ...course, state: "closed" },
  effects: [{ tag: "close", why, says }],
});

/** An unknown uid matches any instance. */
const isSameSide = (one: StreamSide, other: StreamSide): boolean =>
  one.node === other.node &&
  one.vmi.namespace === other.vmi.namespace &&
  one.vmi.name === other.vmi.name &&
  (one.uid === other.uid || one.uid === undefined || other.uid === undefined);
