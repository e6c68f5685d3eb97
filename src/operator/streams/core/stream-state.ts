/**
 * State machine of a VNC or serial console stream across takeovers and upstream disconnects.
 *
 * A serial console is stateless, so the client's connection stays open and is attached to the other side. VNC is not: both
 * ends of RFB remember what they have agreed on and what was drawn, and the other side's QEMU knows nothing of that. Its client is
 * told to connect again, which takes it a moment.
 *
 *   connected --the other side runs the guest--> serial: connecting --opened--> connected;  VNC: closed (moved)
 *   connected --disconnected--> lost --the other side runs the guest--> as above
 *                               lost --nothing for ten seconds--> closed
 */
import type { StreamClose, StreamKind } from "../../../api/guest-streams.ts";
import type { ObjectName } from "../../../cluster/core/objects/cluster-objects.ts";

/** The side that runs a guest, and the instance there. */
export type StreamSide = {
  readonly node: string;
  readonly vmi: ObjectName;
  /** Changes when the guest boots again in a new instance of the same name; undefined while there is none. */
  readonly uid: string | undefined;
};

export type ConsoleStreamState = {
  readonly kind: StreamKind;
  /** The side whose stream the client has, had, or is to get. */
  readonly side: StreamSide;
  readonly state: "connected" | "lost" | "connecting" | "closed";
  /** The number of failed attempts to open this side's stream. */
  readonly refusals: number;
};

export type StreamEvent =
  | { readonly tag: "primaryObserved"; readonly side: StreamSide }
  | { readonly tag: "opened" }
  | { readonly tag: "refused" }
  | { readonly tag: "disconnected" }
  /** The timer of the last `setTimer` effect has expired. */
  | { readonly tag: "timerExpired" }
  /** Somebody else has claimed the stream. */
  | { readonly tag: "claimed"; readonly by: string }
  | { readonly tag: "permissionLost" };

export type StreamEffect =
  /** Closes the previous side's stream and opens this side's. */
  | { readonly tag: "open"; readonly side: StreamSide }
  | { readonly tag: "notify"; readonly message: string }
  | { readonly tag: "close"; readonly why: StreamClose; readonly message: string }
  /** Replaces any pending timer. */
  | { readonly tag: "setTimer"; readonly afterMs: number };

export type StreamStep = { readonly stream: ConsoleStreamState; readonly effects: readonly StreamEffect[] };

/** A takeover is in the GuestPair's status a second or so after the silence that caused it. */
const LOST_TIMEOUT_MS = 10_000;
const RETRY_MS = 1_000;
const REFUSALS_MAX = 60;

export const initConsoleStream = (kind: StreamKind, side: StreamSide): ConsoleStreamState => ({
  kind,
  side,
  state: "connected",
  refusals: 0,
});

export function stepConsoleStream(stream: ConsoleStreamState, event: StreamEvent): StreamStep {
  if (stream.state === "closed") {
    return { stream, effects: [] };
  }
  switch (event.tag) {
    case "primaryObserved":
      return isSameSide(stream.side, event.side)
        ? { stream: { ...stream, side: { ...event.side, uid: event.side.uid ?? stream.side.uid } }, effects: [] }
        : follow(stream, event.side);
    case "opened":
      return {
        stream: { ...stream, state: "connected", refusals: 0 },
        effects: [{ tag: "notify", message: `The VM runs on ${stream.side.node} now.` }],
      };
    case "refused":
      return retry(stream);
    case "disconnected":
      return { stream: { ...stream, state: "lost" }, effects: [{ tag: "setTimer", afterMs: LOST_TIMEOUT_MS }] };
    case "timerExpired":
      return onTimer(stream);
    case "claimed":
      return close(stream, "takenOver", `${event.by} has taken it over`);
    case "permissionLost":
      return close(stream, "forbidden", `you may not open the VM's ${stream.kind} any more`);
  }
}

function follow(stream: ConsoleStreamState, side: StreamSide): StreamStep {
  if (stream.kind === "screen") {
    return close(stream, "moved", `the VM runs on ${side.node} now: connect again`);
  }
  return { stream: { ...stream, side, state: "connecting", refusals: 0 }, effects: [{ tag: "open", side }] };
}

function retry(stream: ConsoleStreamState): StreamStep {
  const refusals = stream.refusals + 1;
  return refusals > REFUSALS_MAX
    ? close(stream, "broken", `${stream.side.node} runs the VM, but KubeVirt does not open its ${stream.kind}`)
    : { stream: { ...stream, refusals }, effects: [{ tag: "setTimer", afterMs: RETRY_MS }] };
}

function onTimer(stream: ConsoleStreamState): StreamStep {
  if (stream.state === "connecting") {
    return { stream, effects: [{ tag: "open", side: stream.side }] };
  }
  if (stream.state !== "lost") {
    return { stream, effects: [] };
  }
  // KubeVirt gives a serial console to the latest client, so an automatic reconnect would take it from a virtctl user.
  return stream.kind === "serial"
    ? close(
        stream,
        "takenOver",
        "the serial console closed: the VM was powered off, or somebody opened it with virtctl",
      )
    : close(stream, "broken", "the VNC console disconnected: the VM was powered off, or its node is lost");
}

const close = (stream: ConsoleStreamState, why: StreamClose, message: string): StreamStep => ({
  stream: { ...stream, state: "closed" },
  effects: [{ tag: "close", why, message }],
});

/** An unknown uid matches any instance. */
const isSameSide = (left: StreamSide, right: StreamSide): boolean =>
  left.node === right.node &&
  left.vmi.namespace === right.vmi.namespace &&
  left.vmi.name === right.vmi.name &&
  (left.uid === right.uid || left.uid === undefined || right.uid === undefined);
