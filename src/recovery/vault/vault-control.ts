/** Handlers of the control requests; see control-messages.ts. All throw a VaultRefusal with the remedy. */
import { statfs } from "node:fs/promises";
import { basename } from "node:path";
import { formatSize } from "../../lib/size.ts";
import type { VaultFrameParts } from "../core/wire/vault-wire.ts";
import { evaluatePointFreshness } from "./guests/rpo-monitor.ts";
import type {
  ControlRequest,
  ControlResults,
  VaultGuestStatus,
  ListedRun,
  ReportRow,
  VerifiedGuest,
} from "./cli/control-messages.ts";
import type { PlannedMove, TestEvent } from "./guests/guest-history.ts";
import { type GuestRunRecord, isStartUnconfirmed, withStartConfirmation } from "./guests/guest-record.ts";
import { socketsOf } from "./guests/guest-starts.ts";
import { effectiveRpoSeconds } from "./guests/machine-plan.ts";
import { dayOf, sumDays } from "./guests/rpo-days.ts";
import { openDiskExport } from "./guests/disk-export.ts";
import { findRun, listStoredRuns } from "./guests/guest-runs.ts";
import { formatPointDamage, isExplicitSelector, selectPoint } from "./guests/point-selection.ts";
import { type StoredPoint, summaryOf } from "./store/stored-point.ts";
import type { Vault } from "./vault.ts";
import { chooseGroupInstant } from "./guests/group-choice.ts";
import type { VaultGuest } from "./guests/vault-guest.ts";
import { VaultRefusal } from "./guests/vault-refusal.ts";
import type { CertificateWatch } from "../../platform/net/certificate-watch.ts";
import { isFromFuture } from "../../lib/elapsed.ts";
import { listUnencrypted } from "./guests/key-check.ts";
import { assertGuestUnused, listRemovalHolds } from "./guests/guest-removal.ts";
import { listMemoryWarnings, measureVaultMemory } from "./guests/memory-monitor.ts";
import { assertStartNotPending, explainPendingStart } from "./guests/start-confirmation.ts";
import { listPointNames } from "./guests/snapshot-records.ts";

export type ControlCall = {
  readonly onProgress: (message: string) => void;
  /** Aborted when the client disconnects. */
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
  readonly #certificates: CertificateWatch | undefined;

  constructor(vault: Vault, certificates?: CertificateWatch) {
    this.#certificates = certificates;
    this.#vault = vault;
  }

  async execute(request: ControlRequest, call: ControlCall): Promise<ControlOutcome> {
    switch (request.tag) {
      case "status":
        return { result: await this.#readStatus() };
      case "points":
        return { result: this.#select(request.guest).map((guest) => this.#describePoints(guest)) };
      case "test": {
        const guest = this.#find(request.guest);
        const point = selectPoint(guest, request.point, call.onProgress);
        return { result: await this.#vault.tests.test(guest, point, call.onProgress, call.signal) };
      }
      case "start":
        return { result: await this.#start(request, call) };
      case "startPlan":
        return { result: await this.#planStart(request, call) };
      case "runs":
        return { result: await describeRuns(this.#select(request.guest)) };
      case "removeRun":
        return { result: await this.#removeRun(request) };
      case "remove":
        return { result: await this.#remove(request) };
      case "confirm":
        return { result: await this.#confirm(request) };
      case "stop":
        return { result: await this.#stop(request) };
      case "move":
        return { result: await this.#move(request, call) };
      case "return":
        return { result: await this.#failBack(request, call) };
      case "verify":
        return { result: await this.#verify(this.#select(request.guest), call) };
      case "group":
        return { result: this.#chooseGroup(request) };
      case "report":
        return { result: this.#report(request.sinceMs) };
      case "export":
        return this.#export(request, call);
    }
  }

  async #readStatus(): Promise<ControlResults["status"]> {
    const { config, guests, problems, starts, copies } = this.#vault;
    const { bavail, bsize } = await statfs(config.directory);
    const nowMs = Date.now();
    const refusals = this.#vault.refusals.list();
    const describe = (guest: VaultGuest): VaultGuestStatus => {
      const { site, start, sourceAheadMs, guest: described } = guest.record;
      const objectiveSeconds = effectiveRpoSeconds(config, guest);
      return {
        site,
        guest: guest.name,
        uid: described.uid,
        label: guest.label,
        refusal: refusals.find((each) => each.site === site && each.uid === described.uid)?.message,
        objectiveSeconds,
        sourceAheadMs,
        start,
        isUnconfirmed: isStartUnconfirmed(guest.record),
        freshness: evaluatePointFreshness(config, guest, nowMs),
        ageSeconds: Math.round(guest.ageMs(nowMs) / 1_000),
        isConnected: guest.isConnected,
        heardAt: new Date(guest.lastSeenAtMs).toISOString(),
        pointsCount: guest.points.length,
        usedBytes: guest.usedBytes + guest.memory.usedBytes,
        lastTest: guest.history.lastTest ?? null,
        run: starts.stateOf(guest) ?? null,
        copy: copies.stateOf(guest),
      };
    };
    const growthBytesPerDay = guests.reduce((sum, guest) => sum + (guest.growthBytesPerDay ?? 0), 0);
    const copyErrors = copies.problem === undefined ? [] : [`points are not copied: ${copies.problem}`];
    const expiry = this.#certificates?.condition;
    const errors = [
      ...problems,
      ...guests.flatMap((guest) => explainPendingStart(guest) ?? []),
      ...guests.flatMap(listDamage),
      ...refusals.map(({ site, name, message }) => `points of ${site}:${name} are refused: ${message}`),
      ...copyErrors,
      ...(expiry === undefined ? [] : [expiry.message]),
    ];
    const oldRuns = (await describeRuns(guests)).filter(({ isCurrent }) => !isCurrent).map(formatOldRun);
    const described = guests.map(describe);
    const memory = measureVaultMemory(guests);
    return {
      guests: described,
      freeBytes: bavail * bsize,
      growthBytesPerDay,
      memory,
      problems: [
        ...errors,
        ...listMemoryWarnings(memory),
        ...guests.flatMap(({ unusualChange }) => unusualChange ?? []),
        ...oldRuns,
      ],
      advice: listUnencrypted(config, guests),
      isFailing:
        errors.length > 0 || described.some(({ copy }) => copy !== null && (copy.isLate || copy.problem !== null)),
    };
  }

  #describePoints(guest: VaultGuest): ControlResults["points"][number] {
    const copies = this.#vault.copies.listPoints(guest);
    const points = guest.points.map((point) => ({
      ...summaryOf(point),
      disks: point.disks,
      damage: point.damage,
      snapshot: listPointNames(guest.record, point.id)[0]?.name,
      ...(guest.memory.find(point.id) === undefined ? {} : { hasMemory: true }),
      copiedAt: copies.get(point.number)?.copiedAt ?? null,
    }));
    return { site: guest.record.site, guest: guest.name, label: guest.label, points };
  }

  #findCopy(guest: VaultGuest, point: number): VerifiedGuest["badPoints"][number]["copy"] {
    const copies = [...this.#vault.copies.listPoints(guest).values()];
    const found = copies.findLast(({ number }) => number <= point);
    return found === undefined ? null : { number: found.number, at: found.at };
  }

  #chooseGroup({ name, point, isStart = false }: Request<"group">): ControlResults["group"] {
    const guests = this.#vault.guests.map((guest) => ({
      name: guest.name,
      uid: guest.record.guest.uid,
      site: guest.record.site,
      points: guest.points,
      runAt: isStart ? guest.record.start?.run?.pointAt : undefined,
    }));
    return chooseGroupInstant(guests, name, point.atMs, point.allowsDamage);
  }

  async #planStart(request: Request<"startPlan">, { onProgress }: ControlCall): Promise<ControlResults["startPlan"]> {
    const guest = this.#find(request.guest);
    const current = guest.record.start?.run ?? undefined;
    const continues = current !== undefined && ["any", current.pointAt].includes(request.continuesAt ?? "");
    const from = continues ? current : await chooseSource(guest, request, onProgress);
    const leftRun = current === undefined || from === current ? undefined : basename(current.directory);
    return "directory" in from
      ? { guest: guest.name, point: from.point, pointAt: from.pointAt, run: basename(from.directory), leftRun }
      : { guest: guest.name, point: from.number, pointAt: from.at, leftRun };
  }

  async #removeRun({ guest: name, run, by }: Request<"removeRun">): Promise<ControlResults["removeRun"]> {
    const guest = this.#find(name);
    const { record } = await findRun(guest, run);
    await this.#vault.starts.removeRun(guest, record);
    guest.log.warn({ by, run }, "a run was removed");
    return { directory: record.directory };
  }

  async #remove({ guest: name, by, isForced, isDryRun }: Request<"remove">): Promise<ControlResults["remove"]> {
    const { starts, tests, copies } = this.#vault;
    const runs = await listStoredRuns(this.#find(name));
    // Nothing is awaited from here to the removal, so no peer can begin to use the guest in between.
    const guest = this.#find(name);
    const isRead = tests.isTesting(guest) || copies.isCopying(guest);
    assertGuestUnused(guest, { isRunning: starts.stateOf(guest) !== undefined, isRead }, Date.now());
    const holds = listRemovalHolds(guest, runs.length, Date.now());
    if (holds.length > 0 && !isForced) {
      throw new VaultRefusal(
        "NotAllowed",
        `${guest.label} is retained: ${holds.join("; ")}; to delete it anyway, add --force`,
      );
    }
    const { record, points, usedBytes, memory } = guest;
    const pointsCount = points.length;
    if (!isDryRun) {
      await this.#vault.remove(guest);
      guest.log.warn({ by, uid: record.guest.uid, pointsCount, holds }, "the VM was removed with its points");
    }
    return {
      guest: `${record.site}:${guest.name}@${record.guest.uid}`,
      pointsCount,
      usedBytes: usedBytes + memory.usedBytes,
      holds,
    };
  }

  async #confirm({ guest: name, by }: Request<"confirm">): Promise<ControlResults["confirm"]> {
    const guest = this.#find(name);
    await guest.updateRecord((record) => {
      if (!isStartUnconfirmed(record)) {
        throw new VaultRefusal("NotAllowed", `${guest.label} has no failover that awaits confirmation`);
      }
      return withStartConfirmation(record, "Given");
    });
    guest.log.warn({ by }, "the failover was confirmed; its source is superseded");
    this.#vault.starts.resume([guest]);
    return { guest: guest.name };
  }

  async #start(request: Request<"start">, { onProgress }: ControlCall): Promise<ControlResults["start"]> {
    const { guest: name, by, reason, isForced } = request;
    const guest = this.#find(name);
    if (!isForced) {
      assertStartNotPending(guest);
    }
    const from = await chooseSource(guest, request, onProgress);
    // The only copy of the guest's work depends on that point, so a run continues in spite of damage.
    const base = "directory" in from ? guest.points.find(({ number }) => number === from.point) : undefined;
    if (base?.damage !== undefined) {
      onProgress(`warning: ${formatPointDamage(guest.name, base)}`);
    }
    const run = await this.#vault.starts.start(guest, { from, by, reason, isForced, onProgress });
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

  async #failBack(
    { guest: name, ...request }: Request<"return">,
    call: ControlCall,
  ): Promise<ControlResults["return"]> {
    const guest = this.#find(name);
    assertStartNotPending(guest);
    const result = await this.#vault.moves.failBack(guest, { ...request, ...call });
    return { guest: guest.name, site: guest.record.site, ...result };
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
      const result = await this.#vault.scrubber.verify(guest, ({ readBytes, donePoints, allPoints }) => {
        onProgress(`${guest.name}: ${donePoints} of ${allPoints} points, ${(readBytes / GIB).toFixed(1)} GiB read`);
      });
      const badPoints = result.badPoints.map((bad) => ({ ...bad, copy: this.#findCopy(guest, bad.number) }));
      verified.push({ site: guest.record.site, guest: guest.name, readBytes: result.readBytes, badPoints });
    }
    return verified;
  }

  async #export(request: Request<"export">, { onProgress }: ControlCall): Promise<ControlOutcome> {
    const guest = this.#find(request.guest);
    const { at, disk, ...stream } = await openDiskExport(guest, this.#vault.starts, { ...request, onProgress });
    return { result: { guest: guest.name, pointAt: at, disk }, stream };
  }

  #report(sinceMs: number): readonly ReportRow[] {
    const { guests, config } = this.#vault;
    const nowMs = Date.now();
    return guests.map((guest) => buildReportRow(guest, effectiveRpoSeconds(config, guest), { sinceMs, nowMs }));
  }

  #select(name: string | null): readonly VaultGuest[] {
    return name === null ? this.#vault.guests : [this.#find(name)];
  }

  /** Finds a guest by its name, its uid or `NAME@UID`, each with or without `SITE:` before it. */
  #find(requested: string): VaultGuest {
    const { guests } = this.#vault;
    const found = guests.filter(({ name, record }) =>
      [name, record.guest.uid, `${name}@${record.guest.uid}`].some((each) =>
        [each, `${record.site}:${each}`].includes(requested),
      ),
    );
    const [guest] = found;
    if (guest === undefined) {
      const known = guests.map(({ name }) => name).slice(0, 10);
      throw new VaultRefusal(
        "NotFound",
        `there is no VM ${requested}; ${known.length === 0 ? "no source has sent any yet" : `VMs are ${known.join(", ")}`}`,
      );
    }
    if (found.length > 1) {
      const names = found.map(({ name, record }) => `${record.site}:${name}@${record.guest.uid}`).join(", ");
      throw new VaultRefusal("BadRequest", `several VMs are named ${requested}: use one of ${names}`);
    }
    return guest;
  }
}

function listDamage({ label, damagedPoints, record }: VaultGuest): readonly string[] {
  const point = record.start?.run?.point ?? 0;
  const runSuffix = damagedPoints.includes(point) ? `; it was started here from point ${point}` : "";
  const damage = `points of ${label} are damaged: ${damagedPoints.join(", ")}${runSuffix}; \`twinrun vault verify ${label}\` shows details`;
  return damagedPoints.length === 0 ? [] : [damage];
}

async function chooseSource(
  guest: VaultGuest,
  { point, run }: Request<"start" | "startPlan">,
  warn: (line: string) => void,
): Promise<StoredPoint | GuestRunRecord> {
  if (run !== undefined) {
    return (await findRun(guest, run)).record;
  }
  return (isExplicitSelector(point) ? undefined : guest.record.start?.run) ?? selectPoint(guest, point, warn);
}

async function describeRuns(guests: readonly VaultGuest[]): Promise<readonly ListedRun[]> {
  const lists = guests.map(async (guest) =>
    (await listStoredRuns(guest)).map(({ record: { point, pointAt, directory }, ...run }) => ({
      site: guest.record.site,
      guest: guest.label,
      ...run,
      point,
      pointAt,
      directory,
    })),
  );
  return (await Promise.all(lists)).flat();
}

const formatOldRun = ({ site, guest, name, point, usedBytes }: ListedRun): string =>
  `an earlier run of ${guest} takes ${formatSize(usedBytes)} and holds point ${point}; ` +
  `to delete it: twinrun vault remove-run ${site}:${guest} --run ${name}`;

type Span = { readonly sinceMs: number; readonly nowMs: number };

function buildReportRow(
  { record, name, history, points }: VaultGuest,
  objectiveSeconds: number,
  { sinceMs, nowMs }: Span,
): ReportRow {
  const firstSeenMs = isFromFuture(Date.parse(record.firstHeardAt), nowMs) ? sinceMs : Date.parse(record.firstHeardAt);
  const fromMs = Math.max(sinceMs, firstSeenMs);
  const from = dayOf(fromMs);
  const sum = sumDays(history.days, from, dayOf(nowMs));
  const isSince = ({ at }: { readonly at: string }): boolean => Date.parse(at) >= sinceMs;
  const events = history.events.filter(isSince);
  const daysStartMs = Math.max(Date.parse(from), firstSeenMs);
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
