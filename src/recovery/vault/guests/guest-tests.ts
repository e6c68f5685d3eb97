/**
 * Boot tests of recovery points: boots a point in an isolated network and stores the evidence. Tests run one at a time,
 * on a schedule or on request. If the latest point does not boot, earlier ones are searched for the last that does.
 */
import { rm } from "node:fs/promises";
import { availableParallelism } from "node:os";
import { join } from "node:path";
import { SerialQueue } from "../../../lib/serial-queue.ts";
import type { VaultConfig } from "../../api/vault-config.ts";
import type { Log } from "../../../platform/telemetry/log.ts";
import type { TestEvent } from "./guest-history.ts";
import { planMachine, bootCriteriaOf, workDirectoryOf } from "./machine-plan.ts";
import { resumeFromMemory } from "./memory-resume.ts";
import { type BootReport, type BootTestOptions, testBoot, testConsoleOf } from "../machine/boot-test.ts";
import { terminateRecoveryQemu, isQemuListening } from "../machine/qemu-process.ts";
import type { StoredPoint } from "../store/stored-point.ts";
import { FreeSpace } from "../store/free-space.ts";
import { VaultStoreFailure } from "../store/vault-store-failure.ts";
import {
  chooseEarlierPoint,
  formatBootSearchResult,
  applyRequestedTestInterval,
  isTestDue,
  type TestOutcome,
} from "./test-plan.ts";
import type { VaultGuest } from "./vault-guest.ts";
import { toRefusal, VaultRefusal } from "./vault-refusal.ts";
import type { ClusterTest } from "../../../replication/core/journal/recovery-spec.ts";

export type GuestTestsOptions = {
  readonly config: () => VaultConfig;
  readonly listGuests: () => readonly VaultGuest[];
  readonly log: Log;
};

export type OnProgress = (line: string) => void;

const POLL_INTERVAL_MS = 60_000;
const MIB = 1024 * 1024;
const MESSAGE_LENGTH_MAX = 4_000;

export class GuestTests {
  readonly #options: GuestTestsOptions;
  readonly #shutdown = new AbortController();
  readonly #timer: NodeJS.Timeout;
  /** The guest of each running or waiting test, in order. */
  readonly #queued: VaultGuest[] = [];
  readonly #queue = new SerialQueue();
  #isScheduled = false;

  constructor(options: GuestTestsOptions) {
    this.#options = options;
    this.#timer = setInterval(() => void this.testDue(), POLL_INTERVAL_MS);
  }

  /** Cleans up the tests that a killed vault left running. */
  async clean(): Promise<void> {
    if (await isQemuListening(this.#directory)) {
      await terminateRecoveryQemu(this.#directory);
    }
    for (const guest of this.#options.listGuests()) {
      await rm(testDirectoryOf(guest), { recursive: true, force: true });
    }
  }

  /** Tests this point, and earlier ones if it does not boot. Requests run in order. */
  test(guest: VaultGuest, point: StoredPoint, onProgress: OnProgress, signal?: AbortSignal): Promise<TestEvent> {
    const signals = [this.#shutdown.signal, ...(signal === undefined ? [] : [signal])];
    const tested = this.#queue.run(() => this.#testAndSearch(guest, point, onProgress, AbortSignal.any(signals)));
    this.#queued.push(guest);
    void this.#queue.run(() => this.#queued.shift());
    return tested;
  }

  isTesting(guest: VaultGuest): boolean {
    return this.#queued.includes(guest);
  }

  /**
   * Records a test that a cluster ran; idempotent. Only a pass is stored with the point: a failure may be the cluster's
   * fault, and a recovery would skip a point that has failed.
   */
  async recordClusterTest(guest: VaultGuest, test: ClusterTest): Promise<void> {
    const { at, point, pointAt, result, message, durationSeconds, by: evidence } = test;
    if (Number.isNaN(Date.parse(at)) || Number.isNaN(Date.parse(pointAt))) {
      throw new VaultRefusal("BadRequest", "at and pointAt of a test must be ISO 8601 times");
    }
    if (
      guest.history.events.some((known) => known.tag === "tested" && known.at === at && known.evidence === evidence)
    ) {
      return;
    }
    const event: TestEvent = { tag: "tested", at, point, pointAt, result, message, durationSeconds, evidence };
    await guest.history.add(event);
    if (result === "Passed" && guest.points.some(({ number }) => number === point)) {
      await this.#recordResult(guest, event);
    }
  }

  /** Tests the next guest that is due, if any. */
  async testDue(): Promise<void> {
    const { config, listGuests, log } = this.#options;
    const due = listGuests().find(({ record, points, history }) => {
      const lastTestMs = history.lastTest === undefined ? undefined : Date.parse(history.lastTest.at);
      const before = { lastTestMs, firstSeenMs: Date.parse(record.firstHeardAt) };
      const schedule = applyRequestedTestInterval(
        { ...config().tests, timeZone: config().timeZone },
        record.testEveryDays,
      );
      return points.some(isIntact) && isTestDue(schedule, before, Date.now());
    });
    const newest = due?.points.find(isIntact);
    if (this.#isScheduled || due === undefined || newest === undefined) {
      return;
    }
    this.#isScheduled = true;
    try {
      await this.test(due, newest, () => undefined);
      const withMemory = due.points.filter(isIntact).find(({ id }) => due.memory.find(id) !== undefined);
      if (withMemory !== undefined && withMemory.number !== newest.number) {
        await this.test(due, withMemory, () => undefined);
      }
    } catch (error) {
      log.warn({ error, guest: due.name }, "a scheduled test was aborted");
    } finally {
      this.#isScheduled = false;
    }
  }

  async close(): Promise<void> {
    clearInterval(this.#timer);
    this.#shutdown.abort(new Error("the vault is shutting down"));
    await this.#queue.settled;
  }

  get #directory(): string {
    return join(this.#options.config().runDirectory, "test");
  }

  async #testAndSearch(
    guest: VaultGuest,
    newest: StoredPoint,
    onProgress: OnProgress,
    signal: AbortSignal,
  ): Promise<TestEvent> {
    const points = guest.points.filter(
      (point) => point.number === newest.number || (point.number < newest.number && isIntact(point)),
    );
    const outcomes = new Map<number, TestOutcome>(
      points.flatMap(({ number, test }) => (test?.passed === true ? [[number, "Passed"] as const] : [])),
    );
    let first = await this.#testOne(guest, newest, onProgress, signal);
    outcomes.set(newest.number, first.result);
    const numbers = points.map(({ number }) => number);
    for (;;) {
      const earlier = points.find(({ number }) => number === chooseEarlierPoint(numbers, outcomes));
      if (earlier === undefined) {
        break;
      }
      onProgress(`it does not start (${first.message}); trying the point of ${earlier.at}`);
      const event = await this.#testOne(guest, earlier, onProgress, signal);
      await guest.history.add({ ...event, isSearch: true });
      outcomes.set(earlier.number, event.result);
    }
    if (first.result === "Failed") {
      first = { ...first, message: `${first.message}; ${formatBootSearchResult(points, outcomes)}` };
      await this.#recordResult(guest, first);
    }
    await guest.history.add(first);
    return first;
  }

  async #testOne(
    guest: VaultGuest,
    point: StoredPoint,
    onProgress: OnProgress,
    signal: AbortSignal,
  ): Promise<TestEvent> {
    signal.throwIfAborted();
    const at = new Date().toISOString();
    onProgress(`starting ${guest.name} from its point of ${point.at}`);
    const report = await this.#boot(guest, point, signal);
    const name = `${at.replaceAll(/[:.]/g, "-")}-point-${point.number}`;
    const evidence = await guest.history.saveEvidence(name, report.lastLines, report.screenshot);
    const { result, message, durationSeconds } = report;
    const event: TestEvent = {
      tag: "tested",
      at,
      point: point.number,
      pointAt: point.at,
      result,
      message,
      durationSeconds,
      evidence,
    };
    await this.#recordResult(guest, event);
    const fields = { point: point.number, result, durationSeconds, evidence };
    guest.log[result === "Passed" ? "info" : "warn"](fields, `test of a recovery point: ${message}`);
    return event;
  }

  /** Failing to open the point or to launch QEMU is a test result, not an error. */
  async #boot(guest: VaultGuest, point: StoredPoint, signal: AbortSignal): Promise<BootReport> {
    const config = this.#options.config();
    const machine = guest.machineAt(point.number);
    const none = { durationSeconds: 0, lastLines: "" };
    const shortage = await findShortage(guest, machine.memoryMiB);
    if (shortage !== undefined) {
      return { ...none, result: "Unknown", message: `not tested: ${shortage}` };
    }
    const overlayDirectory = testDirectoryOf(guest);
    try {
      const plan = async (): Promise<BootTestOptions> => {
        await rm(overlayDirectory, { recursive: true, force: true }); // Discards the writes of an earlier attempt.
        const disks = await guest.store.use((store) => store.createOverlays(point.number, overlayDirectory));
        const planOptions = { guest, config, point: point.number, disks, overlayDirectory, directory: this.#directory };
        const processors = Math.min(machine.processors, availableParallelism());
        return {
          plan: { ...(await planMachine(planOptions)), machine: { ...machine, processors } },
          binary: config.qemu,
          workDirectory: workDirectoryOf(guest),
          proof: bootCriteriaOf(config, guest),
          timeoutSeconds: config.tests.patienceSeconds,
          signal,
        };
      };
      if (guest.memory.find(point.id) === undefined) {
        return await testBoot(await plan());
      }
      const resumed = await testResume(guest, point, await plan());
      return resumed.result === "Passed" ? resumed : withBootReason(await testBoot(await plan()), resumed.message);
    } catch (error) {
      const refusal = toRefusal(error);
      if (refusal === undefined) {
        throw error;
      }
      // A point that was merged meanwhile, or a missing prerequisite on this host, is no evidence of damage.
      const isDamaged = error instanceof VaultStoreFailure && error.detail.code !== "NoSuchPoint";
      const result = isDamaged ? "Failed" : "Unknown";
      return { ...none, result, message: refusal.message };
    } finally {
      await rm(overlayDirectory, { recursive: true, force: true });
    }
  }

  async #recordResult(guest: VaultGuest, { at, point, result, message }: TestEvent): Promise<void> {
    const summary = `${result === "Unknown" ? "unknown: " : ""}${message}`.slice(0, MESSAGE_LENGTH_MAX);
    const test = {
      at,
      passed: result === "Passed",
      ...(result === "Unknown" ? { isUnknown: true } : {}),
      message: summary,
    };
    try {
      await guest.store.use((store) => store.recordTest(point, test));
    } catch (error) {
      guest.log.warn({ error, point }, "cannot store the test result with its point");
    }
  }
}

async function testResume(guest: VaultGuest, point: StoredPoint, options: BootTestOptions): Promise<BootReport> {
  const { plan, binary, workDirectory } = options;
  const consoleLog = testConsoleOf(plan.directory);
  await rm(consoleLog, { force: true });
  const launch = { binary, workDirectory, isNiced: true };
  const { loaded, bootReason } = await resumeFromMemory({ guest, point, plan, consoleLog, networks: null, launch });
  return loaded === undefined
    ? { result: "Unknown", message: bootReason, durationSeconds: 0, lastLines: "" }
    : testBoot({ ...options, loaded });
}

const withBootReason = (report: BootReport, bootReason: string): BootReport => ({
  ...report,
  message: `${report.message}; it boots instead of resuming from saved memory: ${bootReason}`,
});

const isIntact = ({ damage }: StoredPoint): boolean => damage === undefined;

const testDirectoryOf = ({ directory }: VaultGuest): string => join(directory, "test");

/** The reason why this host cannot run a test now; undefined if it can. */
async function findShortage({ directory }: VaultGuest, memoryMiB: number): Promise<string | undefined> {
  const missingMiB = memoryMiB - Math.floor(process.availableMemory() / MIB);
  if (missingMiB > 0) {
    return `the VM has ${memoryMiB} MiB of memory, ${missingMiB} more than is free on this host`;
  }
  const { freeBytes } = await new FreeSpace(directory, undefined).measure();
  return freeBytes > 0 ? undefined : "the vault's volume has only the space reserved for merges and starts; enlarge it";
}
