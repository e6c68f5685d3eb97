/**
 * Trace format of an engine's state machine, for replaying a real run through the same step functions (test/traces).
 *
 * JSON lines. Each engine process writes a header, {"trace":3,"atMs","side"}, with the initial state, and then one line
 * per event: {"atMs","event","state","epoch","effects"}, with the tags of the resulting state and effects. Times are
 * wall-clock times for human readers; no check uses them.
 *
 * Parsing is strict: it refuses missing, unknown or mistyped fields, lines over LINE_CHARACTERS_MAX, and headers that
 * are not an initial state. Embedded messages are validated as on the wire.
 */
import { Failure } from "../../lib/failure.ts";
import { parseMessageText } from "./message-codec.ts";
import { startSide } from "./side.ts";
import type { Effect, Side, SideEvent } from "./side-state.ts";
import {
  aBoolean,
  aList,
  anObject,
  aNumber,
  aStringOf,
  aVariant,
  anEnum,
  type FieldParsers,
  MessageFailure,
  optional,
  orNull,
  type Parse,
  parseFields,
} from "../../lib/message-parsers.ts";
import { aQuorumRefusal } from "./quorum-record.ts";
import { aGeneration } from "./generation.ts";

export const TRACE_VERSION = 3;

export type TraceHeader = { readonly trace: number; readonly atMs: number; readonly side: Side };
export type TraceEvent = {
  readonly atMs: number;
  readonly event: SideEvent;
  readonly state: string;
  readonly epoch: number;
  readonly effects: readonly string[];
};
export type TraceLine = ({ readonly tag: "head" } & TraceHeader) | ({ readonly tag: "event" } & TraceEvent);

/** A trace line that is invalid for this release. */
export class TraceFailure extends Failure<{
  readonly code: "BadTraceLine";
  readonly field: string;
  readonly problem: string;
}> {}

const LINE_CHARACTERS_MAX = 65_536;
const EFFECTS_MAX = 256;

export function encodeTraceHeader(side: Side, atMs: number): string {
  const header: TraceHeader = { trace: TRACE_VERSION, atMs, side };
  return `${JSON.stringify(header)}\n`;
}

export function encodeTraceEvent(atMs: number, event: SideEvent, side: Side, effects: readonly Effect[]): string {
  const { epoch, state } = side;
  const line: TraceEvent = { atMs, event, state: state.tag, epoch, effects: effects.map(({ tag }) => tag) };
  return `${JSON.stringify(line)}\n`;
}

/** Parses one line without its line feed; throws {@link TraceFailure} if it is invalid. */
export function parseTraceLine(text: string): TraceLine {
  if (text.length > LINE_CHARACTERS_MAX) {
    throw invalidLine("line", `has more than ${LINE_CHARACTERS_MAX} characters`);
  }
  let value: unknown;
  try {
    value = JSON.parse(text);
  } catch (error) {
    throw invalidLine("line", "is not JSON", error);
  }
  try {
    const fields = parseFields(value, "line");
    return Object.hasOwn(fields, "trace") ? parseHeader(fields) : parseEventLine(fields);
  } catch (error) {
    throw error instanceof MessageFailure ? invalidLine(error.detail.field, error.detail.problem) : error;
  }
}

type Fields = Readonly<Record<string, unknown>>;

const aTime: Parse<void> = (value, path) => {
  if (typeof value !== "number" || !Number.isFinite(value) || value < 0) {
    throw invalidLine(path, "is not a time");
  }
};
const aLongText = aStringOf(1_024);

const aWireMessage: Parse<void> = (value, path) => {
  try {
    parseMessageText(new TextEncoder().encode(JSON.stringify(value)));
  } catch (error) {
    throw invalidLine(path, error instanceof Error ? error.message : "is not a message", error);
  }
};

const aRecord = anObject({
  guest: aLongText,
  version: aNumber,
  term: aNumber,
  owner: aLongText,
  peer: aLongText,
  peerState: anEnum("InSync", "Stale"),
  epoch: aNumber,
  lastRequestId: aLongText,
  override: optional(
    anObject({ who: aLongText, why: aLongText, at: aLongText, term: aNumber, basis: optional(aGeneration) }),
  ),
});
const aCpu = anObject({
  count: aNumber,
  model: aLongText,
  features: aList(anObject({ name: aLongText, bits: aNumber }), 64),
  tscKhz: aNumber,
  isTscConfigured: aBoolean,
  hasTscScaling: aBoolean,
});
const aLayout = anObject({
  qemuVersion: aLongText,
  machine: aLongText,
  ramBlocks: aList(anObject({ name: aLongText, bytes: aNumber }), 64),
  disks: aList(anObject({ id: aLongText, bytes: orNull(aNumber) }), 64),
  devices: aList(anObject({ model: aLongText, count: aNumber }), 64),
  cpu: optional(aCpu),
});

const anOutcome = aVariant({
  granted: { record: aRecord, changed: aBoolean },
  refused: { reason: aQuorumRefusal, record: optional(aRecord) },
  unreachable: {},
  unknown: {},
});

const aMode = anEnum("FaultTolerant", "HighAvailability");
const eventFields: { readonly [Tag in SideEvent["tag"]]: FieldParsers } = {
  started: { found: anEnum("none", "incoming", "running"), shape: orNull(aLayout), generation: optional(aGeneration) },
  recordRead: { record: orNull(aRecord) },
  recordUnread: {},
  quorumAnswered: { requestId: aLongText, outcome: anOutcome },
  guestReady: {
    shape: aLayout,
    holds: orNull(anObject({ session: aLongText, epoch: aNumber })),
    stoppedTerm: optional(aNumber),
    durableSince: optional(anObject({ term: aNumber, version: aNumber })),
  },
  restorePending: {},
  volumesChecked: { isUnbootable: aBoolean, isLost: aBoolean },
  guestFailed: {},
  guestDied: {},
  guestShutDown: {},
  linkUp: { link: aLongText },
  linkDown: { link: aLongText, by: anEnum("closed", "silent", "unreachable") },
  linkPreferred: { link: aLongText },
  received: { link: aLongText, message: aWireMessage },
  copied: { session: aLongText },
  captured: { session: aLongText, epoch: aNumber, final: aBoolean },
  sessionFailed: { session: aLongText },
  epochHeld: { session: aLongText, epoch: aNumber },
  applyFailed: { session: aLongText, reason: aLongText },
  loadChecked: { session: aLongText, problem: orNull(aLongText) },
  stateLoaded: { session: aLongText },
  holdingKept: {},
  activated: {},
  activateFailed: {},
  layoutChanged: { shape: aLayout },
  healthChanged: { isImpaired: aBoolean },
  switchoverAsked: {},
  coldStartAsked: { request: optional(anEnum("Claim", "Wait", "Check")) },
  modeAsked: { mode: aMode },
  releaseAsked: {},
  stopAsked: {},
  stayAsked: {},
  volumesReleased: {},
  timerFired: {
    timer: anEnum(
      "retry",
      "look",
      "grace",
      "yield",
      "ackOverdue",
      "loadOverdue",
      "recheck",
      "heldTooLong",
      "coldGrace",
      "bootGrace",
    ),
  },
};

const anEventLine = anObject({
  atMs: aTime,
  event: aVariant(eventFields),
  state: aLongText,
  epoch: aNumber,
  effects: aList(aLongText, EFFECTS_MAX),
});

function parseHeader(fields: Fields): TraceLine {
  if (fields["trace"] !== TRACE_VERSION) {
    throw invalidLine("line.trace", `is not ${TRACE_VERSION}: check it with the release that wrote it`);
  }
  anObject({ trace: aNumber, atMs: aTime, side: parseFields })(fields, "line");
  const side = parseFields(fields["side"], "line.side");
  const { guest, node, peer, nonce, createsRecord, mode } = side;
  [guest, node, peer, nonce].forEach((name) => {
    aLongText(name, "line.side");
  });
  aBoolean(createsRecord, "line.side.createsRecord");
  aMode(mode, "line.side.mode");
  const initial = startSide({ guest, node, peer, nonce, createsRecord, mode } as Parameters<typeof startSide>[0]);
  for (const key of new Set([...Object.keys(side), ...Object.keys(initial)])) {
    if (JSON.stringify(side[key]) !== JSON.stringify((initial as Fields)[key])) {
      throw invalidLine(`line.side.${key.slice(0, 64)}`, "is not that of a side before its first event");
    }
  }
  return { tag: "head", trace: TRACE_VERSION, atMs: fields["atMs"] as number, side: initial };
}

function parseEventLine(fields: Fields): TraceLine {
  anEventLine(fields, "line");
  return { tag: "event", ...(fields as TraceEvent) };
}

function invalidLine(field: string, problem: string, cause?: unknown): TraceFailure {
  return new TraceFailure({ code: "BadTraceLine", field, problem }, `${field} ${problem}`, { cause });
}
