/**
 * Recovery point soak with fake VMs and real write logs (in separate engine processes), couriers and vault. These
 * processes and their connections are killed repeatedly at random times. Every committed point is compared with the
 * disk contents at its timestamp, and again after each vault crash.
 *
 * The first violation ends the run. The seed determines the events, but not the host's timing.
 */
import { mkdirSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { present } from "../../../src/lib/assert.ts";
import { Random } from "../../../src/lib/random.ts";
import { VaultProcess, type VaultVictim } from "../../fixtures/recovery/vault-process.ts";
import { PointGuest } from "./point-guest.ts";

export type PointSoakOptions = {
  readonly directory: string;
  readonly pointsMin: number;
  readonly guestsCount: number;
  readonly seed: number;
  readonly log: (line: string) => void;
  readonly signal: AbortSignal;
};

export type PointSoakOutcome = {
  readonly comparedCount: number;
  readonly comparedAgainCount: number;
  readonly faults: Readonly<Record<string, number>>;
  readonly violations: readonly string[];
};

/** Small, so that points are merged all the time. */
const RECENT_MAX = 20;
const RETENTION = { recent: "10h", recentMax: RECENT_MAX, hourly: "1h", daily: "1d" };
const POLL_MS = 300;
const LAST_TRIES_MAX = 10;
const PROGRESS_INTERVAL_MS = 10_000;
/** Maximum number of points per VM between two vault crashes. */
const POINTS_BETWEEN_MAX = 6;
/** Generous, because other processes may load the host. */
const POINT_MS_MAX = 240_000;
/** For one guest: a copy of these disks takes several reads, so logs are sent during it. */
const LARGE_DISK_BYTES = [3 * 1024 * 1024, 320 * 1024];
const VICTIMS: readonly VaultVictim[] = ["vault", "daemon", "both"];

export class PointSoak {
  readonly #options: PointSoakOptions;
  readonly #random: Random;
  readonly #vault: VaultProcess;
  readonly #guests: PointGuest[] = [];
  readonly #faults = new Map<string, number>();
  readonly #violations: string[] = [];
  #hasVaultDied = false;

  private constructor(options: PointSoakOptions, vault: VaultProcess) {
    this.#options = options;
    this.#random = new Random(options.seed);
    this.#vault = vault;
    vault.onCrash = (reason): void => {
      this.#recordViolation(`the vault exited unexpectedly with ${reason}`);
    };
  }

  static async run(options: PointSoakOptions): Promise<PointSoakOutcome> {
    const directory = join(options.directory, "vault");
    mkdirSync(directory, { recursive: true });
    const soak = new PointSoak(options, await VaultProcess.start(directory, { retention: RETENTION }));
    try {
      await soak.#run();
    } finally {
      await Promise.all(soak.#guests.map((guest) => guest.close()));
      await soak.#vault.close();
    }
    return {
      comparedCount: soak.#sum("comparedCount"),
      comparedAgainCount: soak.#sum("comparedAgainCount"),
      faults: Object.fromEntries(soak.#faults),
      violations: soak.#violations,
    };
  }

  get #isOver(): boolean {
    return this.#violations.length > 0 || this.#options.signal.aborted;
  }

  #sum(count: "keptCount" | "comparedCount" | "comparedAgainCount"): number {
    return this.#guests.reduce((sum, guest) => sum + guest[count], 0);
  }

  #recordViolation(what: string): void {
    this.#violations.push(what);
    this.#options.log(`VIOLATION: ${what}`);
  }

  #recordFault(name: string): void {
    this.#faults.set(name, (this.#faults.get(name) ?? 0) + 1);
  }

  async #run(): Promise<void> {
    const { pointsMin, log } = this.#options;
    await this.#startGuests();
    const until = { isEnough: false };
    const killing = this.#killVaults(until);
    let loggedAtMs = Date.now();
    while (!this.#isOver && this.#sum("comparedCount") < pointsMin) {
      await this.#compare();
      if (Date.now() > loggedAtMs + PROGRESS_INTERVAL_MS) {
        loggedAtMs = Date.now();
        log(`${this.#sum("comparedCount")} points compared, and ${this.#sum("comparedAgainCount")} once more`);
      }
      await sleep(POLL_MS);
    }
    until.isEnough = true;
    await killing;
    await this.#finish();
  }

  async #startGuests(): Promise<void> {
    const { directory, guestsCount, seed } = this.#options;
    for (let index = 0; index < guestsCount; index += 1) {
      const name = `guest-${index}`;
      this.#guests.push(
        await PointGuest.start({
          name,
          directory: join(directory, name),
          vault: this.#vault,
          seed: seed + 1 + index,
          diskBytes: index === 0 ? LARGE_DISK_BYTES : undefined,
          retainedMin: RECENT_MAX - 3, // The hourly and daily points count towards the limit.
          onViolation: (what) => {
            this.#recordViolation(what);
          },
          onFault: (fault) => {
            this.#recordFault(fault);
          },
        }),
      );
    }
  }

  async #killVaults(until: { readonly isEnough: boolean }): Promise<void> {
    for (;;) {
      const keptCount = this.#sum("keptCount") + this.#random.below(POINTS_BETWEEN_MAX * this.#guests.length);
      while (!this.#isOver && !until.isEnough && this.#sum("keptCount") < keptCount) {
        await sleep(20);
      }
      if (this.#isOver || until.isEnough) {
        return;
      }
      await sleep(this.#random.below(1_000));
      const victim = present(VICTIMS[this.#random.below(VICTIMS.length)], "a victim");
      await this.#vault.kill(victim);
      this.#hasVaultDied = true;
      this.#recordFault(victim === "both" ? "the vault and its storage daemons are killed" : `the ${victim} is killed`);
      if (victim !== "daemon") {
        await sleep(this.#random.below(500));
        this.#vault.start();
      }
    }
  }

  /** Returns the error if the comparison could not run, for example while the vault is down. */
  async #compare(isAll = false): Promise<Error | undefined> {
    const isAllNow = isAll || this.#hasVaultDied;
    this.#hasVaultDied = false;
    let problem: Error | undefined;
    try {
      await this.#vault.read(async (reader) => {
        for (const isAllOfEach of isAllNow ? [false, true] : [false]) {
          // A point that expires while it is read ends the round, so the guest that has waited longest comes first.
          for (const guest of this.#guests.toSorted((one, other) => one.newestAtMs - other.newestAtMs)) {
            await guest.compare(reader, isAllOfEach); // New points first: they expire.
          }
        }
      });
    } catch (error) {
      this.#hasVaultDied ||= isAllNow;
      problem = error as Error;
    }
    const late = this.#guests.find(({ newestAtMs }) => Date.now() > newestAtMs + POINT_MS_MAX);
    if (late !== undefined && !this.#isOver) {
      const detail = problem === undefined ? "" : `: ${problem.message}`;
      this.#recordViolation(`no new point of ${late.name} could be compared for ${POINT_MS_MAX / 1000} s${detail}`);
    }
    return problem;
  }

  /** Stops the faults, waits for new points of every VM, and verifies all points once more. */
  async #finish(): Promise<void> {
    const running = new Set(this.#guests);
    for (const guest of this.#guests) {
      void guest.finish().then(() => running.delete(guest));
    }
    while (!this.#isOver && running.size > 0) {
      await this.#compare();
      await sleep(POLL_MS);
    }
    // Each new point lets an old one expire, maybe between the list and its reading. Merges that are under way still can.
    await Promise.all(this.#guests.map((guest) => guest.stop()));
    let error = this.#isOver ? undefined : await this.#compare(true);
    for (let tries = 1; error !== undefined && tries < LAST_TRIES_MAX; tries += 1) {
      await sleep(POLL_MS);
      error = await this.#compare(true);
    }
    if (error !== undefined) {
      this.#recordViolation(`the vault's points cannot be read: ${error.message}`);
    }
  }
}
