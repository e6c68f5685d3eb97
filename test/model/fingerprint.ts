/**
 * State fingerprints with symmetry reduction.
 *
 * Worlds that differ only in identifiers are equal. Nonces, sessions and guest incarnations are renumbered in order of
 * appearance. Versions, terms and epochs count from the lowest one present, preserving only their order and, for
 * epochs, adjacency. Fields that no rule reads are omitted. That is valid because the state machine only compares these
 * values; without it every recovery would lead to a new copy of the state space.
 *
 * A world is encoded as a string in which each such value is one non-ASCII character, with its class in the upper four
 * bits. Shared parts are encoded once. The string is renumbered and hashed to 64 bits in one pass.
 */
import type { QuorumRecord } from "../../src/replication/core/quorum-record.ts";
import type { Side } from "../../src/replication/core/side-state.ts";
import type { Call, Engine, Host, Item, Link, World } from "./world.ts";

export type Fingerprint = { readonly low: number; readonly high: number };

const EPOCH = 1;
const VERSION = 2;
const TERM = 3;
const FIRST_NAME = 4;
const NONCE = 4;
const SESSION = 5;
const LIFE = 6;
const CLASSES_COUNT = 7;

const mark = (kind: number, value: number): string => String.fromCharCode((kind << 12) + value);

const nameNumbers = new Map<string, number>();
function nameNumber(name: string): number {
  let number = nameNumbers.get(name);
  if (number === undefined) {
    number = nameNumbers.size;
    nameNumbers.set(name, number);
  }
  return number;
}

/** The same few names recur in millions of worlds. */
function memoize(encode: (name: string) => string): (name: string) => string {
  const known = new Map<string, string>();
  return (name) => {
    let marks = known.get(name);
    if (marks === undefined) {
      marks = encode(name);
      known.set(name, marks);
    }
    return marks;
  };
}

const nonceMark = memoize((nonce) => `${nonce.charAt(0)}${mark(NONCE, nameNumber(nonce))}`);
const lifeMarks = memoize((past) =>
  Array.from(past, (life) => (life === "!" ? life : mark(LIFE, life.charCodeAt(0)))).join(""),
);

const sessionMarks = memoize((session) => {
  const term = Number.parseInt(session, 10);
  const name = session.slice(session.indexOf(".") + 1);
  return `${mark(TERM, term)}${mark(SESSION, nameNumber(name))}`;
});

const requestMarks = memoize((requestId) => {
  const [nonce = "", version = "", change = ""] = requestId.split(":");
  return `${nonceMark(nonce)}${mark(VERSION, Number(version))}${change}`;
});

/** Encodes any value with its fields sorted by name. The field name determines the class of its value. */
function encodeValue(value: unknown): string {
  if (typeof value !== "object" || value === null) {
    return String(value);
  }
  if (Array.isArray(value)) {
    return `[${value.map(encodeValue).join(",")}]`;
  }
  let text = "{";
  for (const name of Object.keys(value).sort()) {
    const field = (value as Record<string, unknown>)[name];
    text += field === undefined ? "" : `${encodeField(name, field)},`;
  }
  return `${text}}`;
}

function encodeField(name: string, value: unknown): string {
  switch (name) {
    case "epoch":
    case "first":
    case "next":
    case "captured":
    case "acked":
      return mark(EPOCH, value as number);
    case "finalEpoch":
      return value === 0 ? "-" : mark(EPOCH, value as number);
    case "term":
    case "stoppedTerm":
      return mark(TERM, value as number);
    case "version":
      return mark(VERSION, value as number);
    case "session":
      return sessionMarks(value as string);
    case "past":
    case "heldPast":
    case "life":
      return value === null ? "-" : lifeMarks(value as string);
    default:
      return encodeValue(value);
  }
}

function encodeRecord(record: QuorumRecord | null): string {
  return record === null
    ? "-"
    : `${mark(VERSION, record.version)}${mark(TERM, record.term)}${record.owner}${record.peerState.charAt(0)}`;
}

function encodeSide(side: Side): string {
  const { record, ask, links, timers, shape, epoch, state, nonce, isImpaired, mode, hasLoaded, loadProblem } = side;
  const flags = `${ask?.inFlight === true ? "u" : ""}${ask?.mayBeDelivered === true ? "m" : ""}`;
  const pending = ask === null ? "-" : `${requestMarks(ask.request.requestId)}${flags}`;
  const head = `${nonceMark(nonce)}${isImpaired ? "!" : ""}${encodeRecord(record)}|${pending}|${links.join("")}|${timers.join(",")}`;
  const load = `${hasLoaded === true && "role" in state && state.role === "standby" ? "L" : ""}${loadProblem ?? ""}`;
  return `${head}|${load}${mode.charAt(0)}${shape === null ? "" : "s"}${mark(EPOCH, epoch)}|${encodeValue(state)}`;
}

function encodeEngine(engine: Engine): string {
  const { side, opens, replication, base, reception, starting, activating, loading, isDeathUndetected } = engine;
  const flags = `${opens ?? "-"}${starting ?? "-"}${activating ? "!" : ""}${isDeathUndetected ? "?" : ""}${encodeValue(loading)}${encodeValue(engine.delayed ?? "")}`;
  return `${encodeSide(side)}|${flags}|${encodeValue(replication)}|${encodeValue(base)}|${encodeValue(reception)}`;
}

function encodeHost(host: Host): string {
  if (host.text === "") {
    const { engine, guest, isShutDown, isCleanStop, content = "", synced, durableSince } = host;
    const storage = synced === undefined ? "" : `~${encodeField("past", synced)}${encodeValue(durableSince)}`;
    host.text = `${engine === null ? "-" : encodeEngine(engine)}/${encodeValue(guest)}${isShutDown ? "r" : ""}${isCleanStop === true ? "c" : ""}${content}${storage}`;
  }
  return host.text;
}

function encodeItem(item: Item): string {
  switch (item.tag) {
    case "hello":
      return `h${mark(TERM, item.term)}`;
    case "welcome":
      return `w${encodeValue(item.holds)}`;
    case "inSync":
      return "i";
    case "refuse":
      return `r${item.code}`;
    case "guestDied":
      return `d${sessionMarks(item.session)}`;
    default:
      return encodeValue(item);
  }
}

function encodeLink(link: Link): string {
  if (link.text !== "") {
    return link.text;
  }
  const { up, closing, queues } = link;
  const ends = `${Number(up[0])}${Number(up[1])}${Number(closing[0])}${Number(closing[1])}`;
  link.text = `${ends}${queues.map((queue) => queue.map((item) => encodeItem(item)).join(";")).join(">")}`;
  return link.text;
}

function encodeCall(call: Call): string {
  switch (call.tag) {
    case "read":
      return `R${call.host}${call.twice ? "2" : ""}${call.records.map(encodeRecord).join(",")}`;
    case "ask": {
      const { decision } = call;
      const response = decision === null ? "?" : `${decision.tag}${encodeRecord(decision.record ?? null)}`;
      return `A${call.host}${requestMarks(call.request.requestId)}${response}`;
    }
    case "stray":
      return `S${requestMarks(call.request.requestId)}`;
  }
}

function encodeWorld({ mode, record, hosts, links, calls, released, incarnationsCount, budget }: World): string {
  const last = record === null ? "" : requestMarks(record.lastRequestId);
  const head = `${encodeRecord(record)}${last}#${encodeHost(hosts[0])}#${encodeHost(hosts[1])}`;
  const pending = calls.map((call) => encodeCall(call));
  const net = `${links.map(encodeLink).join("#")}#${(pending.length > 1 ? pending.sort() : pending).join("#")}`;
  const { faults, outputs, epochs, switchovers, releases, modes } = budget;
  const left = `${faults}.${outputs}.${epochs}.${switchovers}.${releases}.${modes}${mode.charAt(0)}`;
  return `${head}#${net}#${lifeMarks(released)}#${incarnationsCount === 0 ? "0" : "+"}#${left}`;
}

/**
 * Generations decide nothing while the store is intact (shell.ts checks that), so they count only where it can be lost. Their numbers
 * are not renamed, because a restored record counts through the same versions again.
 */
function encodeStoreLoss({ storeLoss, record, hosts, links }: World): string {
  if (storeLoss === undefined) {
    return "";
  }
  const replicas = hosts.map(({ generation, engine }) => [generation, engine?.side.recordConflict]);
  const sent = links.flatMap(({ queues }) => queues.flat()).map((item) => "generation" in item && item.generation);
  const unshared = hosts.map((host) => lifeMarks(host.unshared ?? "")).join();
  return JSON.stringify([storeLoss.hasHappened, record?.version, record?.term, replicas, sent]) + unshared;
}

/** The canonical number of each value in this world, per class. */
const names = Array.from({ length: CLASSES_COUNT }, () => new Int32Array(4096));
const seen: number[][] = Array.from({ length: CLASSES_COUNT }, () => []);

export function fingerprintWorld(world: World): Fingerprint {
  const text = encodeWorld(world) + encodeStoreLoss(world);
  rename(text);
  return hashText(text);
}

/** Marks in `text` count by the names that `rename` gave them last; a text without marks needs no `rename`. */
export function hashText(text: string): Fingerprint {
  let low = 0x811c9dc5 | 0;
  let high = 0x2545f491 | 0;
  for (let index = 0; index < text.length; index += 1) {
    let code = text.charCodeAt(index);
    if (code >= 0x1000) {
      code = (code & 0xf000) | (names[code >> 12]?.[code & 0xfff] ?? 0);
    }
    low = Math.imul(low ^ code, 0x01000193);
    high = Math.imul(high ^ code, 0x5bd1e995);
    high ^= high >>> 15;
  }
  low ^= low >>> 16;
  low = Math.imul(low, 0x85ebca6b);
  low ^= low >>> 13;
  return { low, high };
}

/** Fills `names` for what `text` mentions. */
function rename(text: string): void {
  for (const values of seen) {
    values.length = 0;
  }
  for (let index = 0; index < text.length; index += 1) {
    const code = text.charCodeAt(index);
    if (code >= 0x1000) {
      const values = seen[code >> 12];
      const value = code & 0xfff;
      if (values?.includes(value) === false) {
        values.push(value);
      }
    }
  }
  seen.forEach((values, kind) => {
    const table = names[kind];
    if (table !== undefined && values.length > 0) {
      renumberClass(kind, values, table);
    }
  });
}

function renumberClass(kind: number, values: number[], table: Int32Array): void {
  if (kind >= FIRST_NAME) {
    values.forEach((value, index) => (table[value] = index));
    return;
  }
  values.sort((left, right) => left - right);
  let before = values[0] ?? 0;
  let name = 0;
  for (const value of values) {
    if (kind === EPOCH) {
      name += Math.min(value - before, 2);
    } else if (kind === VERSION) {
      name = value === 0 ? 0 : name + 1; // 0 is no record at all.
    } else {
      name += 1;
    }
    before = value;
    table[value] = name;
  }
}
