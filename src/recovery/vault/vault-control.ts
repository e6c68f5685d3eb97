/**
 * Carries out what people at the vault's computer ask for; see control-messages.ts. All of it throws a VaultRefusal with the
 * remedy.
 */
import { statfs } from "node:fs/promises";
import { type VaultFrameParts } from "../core/wire/vault-wire.ts";
import { judgeFreshness } from "./guests/age-watch.ts";
import {
  type ControlRequest,
  type ControlResults,
  type VaultGuestStatus,
  type PointSelector,
  type ReportRow,
  type VerifiedGuest,
} from "./cli/control-messages.ts";
import { type PlannedMove, type TestEvent } from "./guests/guest-history.ts";
import { type GuestRunRecord } from "./guests/guest-record.ts";
import { socketsOf } from "./guests/guest-starts.ts";
import { objectiveSecondsOf } from "./guests/machine-plan.ts";
import { dayOf, sumDays } from "./guests/objective-days.ts";
import { streamPart } from "./guests/point-stream.ts";
import { type StoredPoint, summaryOf } from "./store/stored-point.ts";
import { type Vault } from "./vault.ts";
import { chooseGroupInstant } from "./guests/group-choice.ts";
import { type VaultGuest } from "./guests/vault-guest.ts";
import { VaultRefusal } from "./guests/vault-refusal.ts";

export type ControlCall = {
  readonly onProgress: (says: string) => void;
  /** Aborted when the client has left. */
  readonly signal: AbortSignal;
};
export type ControlOutcome = {
  readonly result: unknown;
  /** Frames that follow the result; `end` is called after them, however they end. */
  readonly stream?: { readonly frames: AsyncIterable<VaultFrameParts>; readonly end: () => Promise<void> };
};

type Request<Tag extends ControlRequest["tag"]> = Extract<ControlRequest, { readonly tag: Tag }>;

const GIB = 1024 ** 3;

export class VaultControl {
  readonly #vault: Vault;

  constructor(vault: Vault) {
    this.#vault = vault;
  }

  async carryOut(request: ControlRequest, call: ControlCall): Promise<ControlOutcome> {
    switch (request.tag) {
      case "status":
        return { result: await this.#readStatus() };
      case "points":
        return { result: this.#select(request.guest).map((guest) => this.#describePoints(guest)) };
      case "test": {
        const guest = this.#find(request.guest);
        const point = choosePoint(guest, request.point);
        return { result: await this.#vault.tests.test(guest, point, call.onProgress, call.signal) };
      }
      case "start":
        return { result: await this.#start(request) };
      case "stop":
        return { result: await this.#stop(request) };
      case "move":
        return { result: await this.#move(request, call) };
      case "return":
        return { result: await this.#return(request, call) };
      case "verify":
        return { result: await this.#verify(this.#select(request.guest), call) };
      case "group":
        return { result: this.#chooseGroup(request) };
      case "report":
        return { result: this.#report(request.sinceMs) };
      case "export":
        return this.#export(request);
    }
  }

  async #readStatus(): Promise<ControlResults["status"]> {
    const { config, guests, problems, starts, copies } = this.#vault;
    const { bavail, bsize } = await statfs(config.directory);
    const nowMs = Date.now();
    const describe = (guest: VaultGuest): VaultGuestStatus => {
      const { site, start, sourceAheadMs, guest: described } = guest.record;
      const objectiveSeconds = objectiveSecondsOf(config, guest);
      return {
        site,
        guest: guest.name,
        uid: described.uid,
        objectiveSeconds,
        sourceAheadMs,
        start,
        freshness: judgeFreshness(config, guest, nowMs),
        ageSeconds: Math.round(guest.ageMs(nowMs) / 1_000),
        isConnected: guest.isConnected,
        heardAt: new Date(guest.heardAtMs).toISOString(),
        pointsCount: guest.points.length,
        usedBytes: guest.usedBytes + guest.memory.usedBytes,
        lastTest: guest.history.lastTest ?? null,
        run: starts.stateOf(guest) ?? null,
        copy: copies.stateOf(guest),
      };
    };
    const growthBytesPerDay = guests.reduce((sum, guest) => sum + (guest.growthBytesPerDay ?? 0), 0);
    const ofCopies = copies.problem === undefined ? [] : [`points are not copied: ${copies.problem}`];
    return {
      guests: guests.map(describe),
      freeBytes: bavail * bsize,
      growthBytesPerDay,
      problems: [...problems, ...guests.flatMap(listWarnings), ...ofCopies],
    };
  }

  #describePoints(guest: VaultGuest): ControlResults["points"][number] {
    const copies = this.#vault.copies.listPoints(guest);
    const points = guest.points.map((point) => ({
      ...summaryOf(point),
      disks: point.disks,
      ...(guest.memory.find(point.id) === undefined ? {} : { hasMemory: true }),
      copiedAt: copies.get(point.number)?.copiedAt ?? null,
    }));
    return { site: guest.record.site, guest: guest.name, points };
  }

  #findCopy(guest: VaultGuest, point: number): VerifiedGuest["badPoints"][number]["copy"] {
    const copies = [...this.#vault.copies.listPoints(guest).values()];
    const found = copies.findLast(({ number }) => number <= point);
    return found === undefined ? null : { number: found.number, at: found.at };
  }

  #chooseGroup({ name, point }: Request<"group">): ControlResults["group"] {
    const guests = this.#vault.guests.map((guest) => ({
      name: guest.name,
      uid: guest.record.guest.uid,
      site: guest.record.site,
      points: guest.points,
    }));
    return chooseGroupInstant(guests, name, point.atMs);
  }

  async #start({ guest: name, point, by, reason, isForced }: Request<"start">): Promise<ControlResults["start"]> {
    const guest = this.#find(name);
    const isChosen = point.number !== undefined || point.atMs !== undefined;
    const wanted = isChosen ? choosePoint(guest, point) : undefined;
    const run = await this.#vault.starts.start(guest, { point: wanted, by, reason, isForced });
    return { ...this.#describeStart(guest, run), memory: run.memory };
  }

  #describeStart(guest: VaultGuest, { pointAt, directory }: GuestRunRecord): ControlResults["start"] {
    const { generation } = guest.record;
    return { guest: guest.name, generation, pointAt, directory, sockets: socketsOf(this.#vault.config, guest) };
  }

  async #move({ guest: name, by, reason }: Request<"move">, call: ControlCall): Promise<ControlResults["move"]> {
    const guest = this.#find(name);
    const { run, bytes, durationSeconds } = await this.#vault.moves.move(guest, { by, reason, ...call });
    return { ...this.#describeStart(guest, run), bytes, durationSeconds };
  }

  async #return({ guest: name, ...request }: Request<"return">, call: ControlCall): Promise<ControlResults["return"]> {
    const guest = this.#find(name);
    const returned = await this.#vault.moves.bringBack(guest, { ...request, ...call });
    return { guest: guest.name, site: guest.record.site, ...returned };
  }

  async #stop({ guest: name, ...request }: Request<"stop">): Promise<ControlResults["stop"]> {
    const guest = this.#find(name);
    const directory = guest.record.start?.run?.directory ?? null;
    await this.#vault.starts.stop(guest, request);
    return { guest: guest.name, directory };
  }

  async #verify(guests: readonly VaultGuest[], { onProgress, signal }: ControlCall): Promise<readonly VerifiedGuest[]> {
    const verified: VerifiedGuest[] = [];
    for (const guest of guests.filter(({ points }) => points.length > 0)) {
      signal.throwIfAborted();
      const result = await this.#vault.checks.verify(guest, ({ readBytes, donePoints, allPoints }) => {
        onProgress(`${guest.name}: ${donePoints} of ${allPoints} points, ${(readBytes / GIB).toFixed(1)} GiB read`);
      });
      const badPoints = result.badPoints.map((bad) => ({ ...bad, copy: this.#findCopy(guest, bad.number) }));
      verified.push({ site: guest.record.site, guest: guest.name, readBytes: result.readBytes, badPoints });
    }
    return verified;
  }

  async #export({ guest: name, point: wish, disk: wanted }: Request<"export">): Promise<ControlOutcome> {
    const guest = this.#find(name);
    if (wish.number === undefined && wish.atMs === undefined) {
      await this.#vault.starts.keepStopped(guest);
    }
    const point = choosePoint(guest, wish);
    const ids = point.disks.map(({ id }) => id).join(", ");
    const index = wanted === null ? 0 : point.disks.findIndex(({ id }) => id === wanted);
    const disk = point.disks[index];
    if (disk === undefined || (wanted === null && point.disks.length > 1)) {
      throw new VaultRefusal("NotFound", `name one of the disks of ${guest.name} with --disk: ${ids}`);
    }
    const { store, giveBack } = await guest.store.borrow();
    try {
      const reader = await store.openPoint(point.number);
      const end = async (): Promise<void> => {
        await reader.close();
        giveBack();
      };
      const frames = streamPart(reader, index, { offset: 0, bytes: disk.bytes });
      return { result: { guest: guest.name, pointAt: point.at, disk }, stream: { frames, end } };
    } catch (error) {
      giveBack(error);
      throw error;
    }
  }

  #report(sinceMs: number): readonly ReportRow[] {
    const { guests, config } = this.#vault;
    const nowMs = Date.now();
    return guests.map((guest) => writeReport(guest, objectiveSecondsOf(config, guest), { sinceMs, nowMs }));
  }

  #select(name: string | null): readonly VaultGuest[] {
    return name === null ? this.#vault.guests : [this.#find(name)];
  }

  /** Finds a guest by its name, by `SITE:NAME` where several sites have one of that name, or by its uid. */
  #find(wanted: string): VaultGuest {
    const { guests } = this.#vault;
    const found = guests.filter(({ name, record }) =>
      [name, `${record.site}:${name}`, record.guest.uid].includes(wanted),
    );
    const [guest] = found;
    if (guest === undefined) {
      const known = guests.map(({ name }) => name).slice(0, 10);
      throw new VaultRefusal(
        "NotFound",
        `there is no guest ${wanted}; ${known.length === 0 ? "no source has sent any yet" : `guests are ${known.join(", ")}`}`,
      );
    }
    if (found.length > 1) {
      const names = found.map(({ name, record }) => `${record.site}:${name} (${record.guest.uid})`).join(", ");
      throw new VaultRefusal("BadRequest", `several guests are called ${wanted}: say ${names}`);
    }
    return guest;
  }
}

function listWarnings({ name, damagedPoints, unusualChange }: VaultGuest): readonly string[] {
  const damage = `points of ${name} are damaged: ${damagedPoints.join(", ")}; \`twinrun vault verify ${name}\` says more`;
  return [...(damagedPoints.length === 0 ? [] : [damage]), ...(unusualChange === undefined ? [] : [unusualChange])];
}

function choosePoint({ name, points }: VaultGuest, { number, atMs }: PointSelector): StoredPoint {
  const oldest = points.at(-1);
  if (oldest === undefined) {
    throw new VaultRefusal("NotFound", `${name} has no recovery point yet`);
  }
  const point = points.find((each) =>
    number === undefined ? Date.parse(each.at) <= (atMs ?? Infinity) : each.number === number,
  );
  if (point === undefined) {
    const what =
      number === undefined
        ? `of that time or before; the oldest is of ${oldest.at}`
        : `${number}; \`twinrun vault points ${name}\` lists all`;
    throw new VaultRefusal("NotFound", `${name} has no point ${what}`);
  }
  return point;
}

type Span = { readonly sinceMs: number; readonly nowMs: number };

function writeReport(
  { record, name, history, points }: VaultGuest,
  objectiveSeconds: number,
  { sinceMs, nowMs }: Span,
): ReportRow {
  const fromMs = Math.max(sinceMs, Date.parse(record.firstHeardAt));
  const from = dayOf(fromMs);
  const sum = sumDays(history.days, from);
  const isSince = ({ at }: { readonly at: string }): boolean => Date.parse(at) >= sinceMs;
  const events = history.events.filter(isSince);
  const daysStartMs = Math.max(Date.parse(from), Date.parse(record.firstHeardAt));
  const spanSeconds = Math.max(1, (nowMs - daysStartMs) / 1_000);
  return {
    site: record.site,
    guest: name,
    objectiveSeconds,
    from,
    watchedSeconds: Math.round(sum.watchedSeconds),
    outsideSeconds: Math.round(sum.outsideSeconds),
    worstAgeSeconds: Math.round(sum.worstAgeSeconds),
    watchedPercent: toPercent(Math.min(1, sum.watchedSeconds / spanSeconds)),
    withinObjectivePercent: sum.watchedSeconds < 1 ? null : toPercent(1 - sum.outsideSeconds / sum.watchedSeconds),
    frozenPointAt: points.find(({ kind }) => kind === "Application")?.at ?? null,
    tests: events.filter((event): event is TestEvent => event.tag === "tested" && event.isSearch !== true),
    startsCount: events.filter(({ tag }) => tag === "started").length,
    moves: events.filter((event): event is PlannedMove => event.tag === "moved" || event.tag === "returned"),
  };
}

/** Rounds down to two decimal places, so that 100 really means all of it. */
const toPercent = (share: number): number => Math.floor(share * 10_000) / 100;
