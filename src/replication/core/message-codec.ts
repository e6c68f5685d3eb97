/**
 * Control messages as bytes and back: one JSON object, in UTF-8, with exactly the fields that messages.ts has.
 *
 * Strict on purpose: both ends have agreed on what they know (revision.ts), so a field that is missing, unknown or
 * out of bounds is a bug or an attack and not a newer peer. Strings have 256 characters at most, lists 64 members,
 * numbers are whole and not negative. Sentences for people are cut to that length when they are sent.
 */
import {
  aBoolean,
  aList,
  aName,
  aNumber,
  anObject,
  aText,
  aVariant,
  aWord,
  CHARACTERS_MAX,
  optional,
  orNull,
  parseJsonText,
} from "../../lib/message-parsers.ts";
import { type Generation } from "./generation.ts";
import {
  type CpuLayout,
  type Holding,
  type MachineLayout,
  type Message,
  type RefusalCode,
  type SyncBasis,
} from "./messages.ts";

const ENCODER = new TextEncoder();

export function encodeMessageText(message: Message): Uint8Array {
  return ENCODER.encode(JSON.stringify(clipSentences(message)));
}

export function parseMessageText(bytes: Uint8Array): Message {
  return aMessage(parseJsonText(bytes), "message");
}

const aCpu = anObject<CpuLayout>({
  count: aNumber,
  model: aName,
  features: aList(anObject({ name: aName, bits: aNumber })),
  tscKhz: aNumber,
  isTscConfigured: aBoolean,
  hasTscScaling: aBoolean,
});

const aLayout = anObject<MachineLayout>({
  qemuVersion: aName,
  machine: aName,
  ramBlocks: aList(anObject({ name: aName, bytes: aNumber })),
  disks: aList(anObject({ id: aName, bytes: orNull(aNumber) })),
  devices: aList(anObject({ model: aName, count: aNumber })),
  cpu: optional(aCpu),
});

export const aGeneration = anObject<Generation>({
  term: aNumber,
  isOwner: aBoolean,
  recordVersion: aNumber,
  termStartVersion: aNumber,
  syncedVersion: aNumber,
  overrideTerm: aNumber,
});

const aBasis = aVariant<SyncBasis>({
  delta: { session: aName, epoch: aNumber },
  hashes: {},
  full: {},
  firmware: {},
});

const aRefusalCode = aWord<RefusalCode>({
  ProtocolVersion: true,
  WrongGuest: true,
  StaleTerm: true,
  MachineMismatch: true,
  RamMismatch: true,
  DiskTooSmall: true,
  NotStandby: true,
  TakeoverPending: true,
  Diverged: true,
  PrimaryOutdated: true,
});

const aMessage = aVariant<Message>({
  hello: {
    version: aNumber,
    guest: aName,
    node: aName,
    term: aNumber,
    shape: aLayout,
    generation: optional(aGeneration),
  },
  welcome: {
    version: aNumber,
    node: aName,
    term: aNumber,
    holds: orNull(anObject<Holding>({ session: aName, epoch: aNumber })),
    disksKnown: aBoolean,
  },
  refuse: { code: aRefusalCode, message: aText, term: aNumber },
  heartbeat: { sequence: aNumber, echo: aNumber, waitedUs: optional(aNumber) },
  syncBegin: { session: aName, ram: aBasis, disks: aBasis },
  ack: { session: aName, epoch: aNumber },
  inSync: { session: aName, epoch: aNumber, version: aNumber, generation: optional(aGeneration) },
  resume: { session: aName },
  resumed: { session: aName, epoch: aNumber },
  stale: { session: aName, reason: aText },
  expectGuest: { session: aName },
  probeStandby: { session: aName },
  standbyReady: { session: aName },
  handOver: { session: aName, epoch: aNumber, term: aNumber },
  guestDied: { epoch: aNumber, session: optional(aName) },
  guestShutDown: {},
});

function clipSentences(message: Message): Message {
  if (message.tag === "refuse") {
    return { ...message, message: message.message.slice(0, CHARACTERS_MAX) };
  }
  return message.tag === "stale" ? { ...message, reason: message.reason.slice(0, CHARACTERS_MAX) } : message;
}
