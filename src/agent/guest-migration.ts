/**
 * Migrator supervisor: runs one guest's migrator until its attempt has an outcome, and blocks the guest's engine meanwhile.
 *
 * Invariants:
 * - A guest has at most one migrator, and never a migrator and an engine.
 * - An attempt that has left a journal is completed before anything else starts, even if its spec is gone: the
 *   source may be frozen, and the target may have the only copy of the guest.
 */
import { setTimeout as sleep } from "node:timers/promises";
import type { EngineConfig } from "../replication/core/assignment.ts";
import {
  type FromMigrator,
  hasOutcome,
  type MigrationSpec,
  type MigrationQemu,
  type MigrationReport,
  type MigratorConfig,
  type ToMigrator,
} from "../replication/core/migration-spec.ts";
import type { Override } from "../replication/core/quorum-record.ts";
import type { Log } from "../platform/telemetry/log.ts";
import { HelperProcess, type EngineProgram } from "../platform/linux/helper-process.ts";
import type { GuestSupply } from "./launch/guest-supply.ts";
import { readMigrationJournal } from "../live-protection/migrator/migration-journal.ts";

/** Dependencies shared by all migrations of a node. */
export type MigrationDependencies = {
  /** Path of the migrator's entry point, main/migrator.ts. */
  readonly migratorPath: string;
  /** Finds the QEMU of an unprotected VMI on this node. */
  readonly findSource: (
    instance: MigrationSpec["instance"],
    launcherPods: EngineConfig["launcherPods"],
  ) => MigrationQemu | undefined;
};

export type GuestMigrationOptions = MigrationDependencies & {
  readonly program: EngineProgram;
  readonly supply: Pick<GuestSupply, "provide" | "cancel">;
  /** The guest's run directory. */
  readonly runDirectory: string;
  /** Returns the guest's current engine configuration. */
  readonly config: () => EngineConfig;
  readonly log: Log;
  /** Called on a new report, or when the result of {@link GuestMigration.reconcile} may have changed. */
  readonly onChanged: () => void;
};

type CancelReason = Extract<ToMigrator, { readonly tag: "callOff" }>["why"];

type Migrator = {
  readonly process: HelperProcess<ToMigrator, FromMigrator>;
  readonly order: MigrationSpec;
  readonly ended: PromiseWithResolvers<void>;
  cancelReason: CancelReason | undefined;
};

export const MIGRATOR_MARKER = "TWINRUN_MIGRATOR";
const RESTART_MS = 1_000;
/** A hung migrator may leave its guest paused, and only its exit triggers the guard. */
const SILENCE_MS_MAX = 20_000;
const MIB = 2 ** 20;

export class GuestMigration {
  readonly #options: GuestMigrationOptions;
  #migrator: Migrator | undefined;
  #report: MigrationReport | undefined;
  /** Set between a migrator that has failed and the next one. */
  #backoffTimer: NodeJS.Timeout | undefined;

  constructor(options: GuestMigrationOptions) {
    this.#options = options;
  }

  /** Returns whether `order` keeps an engine from running on this side. */
  blocksEngine(order: MigrationSpec | undefined): boolean {
    return order !== undefined && this.readReport(order)?.phase !== "Moved";
  }

  readReport(order: MigrationSpec | undefined): MigrationReport | undefined {
    if (order === undefined) {
      return undefined;
    }
    const { attempt, hasMoved } = order;
    const known = this.#report?.attempt === attempt ? this.#report : undefined;
    return known ?? { attempt, phase: hasMoved ? "Moved" : "Waiting" };
  }

  /** To be called while no engine runs, whenever the spec may have changed. Returns whether the engine has to wait. */
  reconcile(order: MigrationSpec | undefined): boolean {
    if (this.#migrator === undefined && this.#backoffTimer === undefined) {
      const next = this.#findUnfinished(order);
      this.#migrator = next && this.#tryStart(next);
    }
    const migrator = this.#migrator;
    const why = migrator && findCancelReason(migrator.order, order);
    if (migrator !== undefined && why !== undefined && why !== migrator.cancelReason) {
      migrator.cancelReason = why;
      migrator.process.send({ tag: "callOff", why });
    }
    return migrator !== undefined || this.#backoffTimer !== undefined || this.blocksEngine(order);
  }

  force(override: Override): void {
    this.#migrator?.process.send({ tag: "force", override });
  }

  /** To be called every few seconds. */
  check(): void {
    const { process } = this.#migrator ?? {};
    if (process !== undefined && process.silentMs > SILENCE_MS_MAX) {
      this.#options.log.error({ pid: process.pid }, "the migrator hangs; killing it");
      process.kill();
    }
  }

  /**
   * Cancels an unfinished attempt and waits for its outcome without a timeout, because nothing else would resume a
   * frozen guest.
   */
  async finish(): Promise<void> {
    while (this.reconcile(undefined)) {
      this.check();
      await sleep(RESTART_MS / 4);
    }
  }

  /** The source gets `timeoutMs` to resume its guest. The target retains its state for the next agent. */
  async stop(timeoutMs: number): Promise<void> {
    const migrator = this.#migrator;
    if (migrator?.order.role === "source") {
      migrator.process.send({ tag: "callOff", why: "agentStops" });
      await Promise.race([migrator.ended.promise, sleep(timeoutMs, undefined, { ref: false })]);
    }
    migrator?.process.kill();
    await migrator?.ended.promise;
    clearTimeout(this.#backoffTimer);
    this.#backoffTimer = undefined;
  }

  /** The attempt that has no outcome yet, if any. */
  #findUnfinished(order: MigrationSpec | undefined): MigrationSpec | undefined {
    const journal = readMigrationJournal(this.#options.runDirectory);
    if (journal !== undefined && journal.outcome === undefined) {
      return journal.order.attempt === order?.attempt ? order : journal.order;
    }
    this.#report = journal?.outcome ?? this.#report;
    const report = this.readReport(order);
    return report === undefined || hasOutcome(report) ? undefined : order;
  }

  #tryStart(order: MigrationSpec): Migrator | undefined {
    try {
      return this.#start(order);
    } catch (error) {
      this.#options.log.error({ error }, "cannot start a migrator");
      this.#backOff(RESTART_MS);
      return undefined;
    }
  }

  #backOff(delayMs: number): void {
    this.#backoffTimer = setTimeout(() => {
      this.#backoffTimer = undefined;
      this.#options.onChanged();
    }, delayMs);
  }

  #start(order: MigrationSpec): Migrator {
    const { program, migratorPath, runDirectory, log } = this.#options;
    const process = new HelperProcess<ToMigrator, FromMigrator>(
      { ...program, path: migratorPath },
      MIGRATOR_MARKER,
      runDirectory,
    );
    // A source reads the cancellation from its spec; a target needs a message.
    const cancelReason = order.role === "source" && order.isCalledOff ? "asked" : undefined;
    const migrator: Migrator = { process, order, ended: Promise.withResolvers(), cancelReason };
    process.onMessage = (message) => {
      if (this.#migrator === migrator) {
        this.#onMessage(migrator, message);
      }
    };
    process.onExit = (_, exitStatus) => this.#onExit(migrator, exitStatus);
    log.info({ pid: process.pid, attempt: order.attempt, as: order.role }, "started a migrator");
    process.send({ tag: "configure", config: this.#configOf(order) });
    return migrator;
  }

  #configOf(order: MigrationSpec): MigratorConfig {
    const config = this.#options.config();
    const { guest, node, peerNode, port, links, runDirectory, quorum, quorums, tls, checkpoint, linkCapacity } = config;
    // Guests that are protected already need the links too, so the copy takes at most half of their declared capacity.
    const capacities = [linkCapacity?.ownMiBPerSecond, linkCapacity?.peerMiBPerSecond];
    const limit = Math.min(checkpoint.resyncMiBPerSecond ?? Infinity, ...capacities.map((each = Infinity) => each / 2));
    return {
      order,
      guest,
      node,
      peerNode,
      port,
      links,
      disks: config.disks.flatMap((disk) =>
        "device" in disk ? [{ device: disk.device, isOfPod: disk.isOfPod === true }] : [],
      ),
      bytesPerSecond: Number.isFinite(limit) ? limit * MIB : undefined,
      runDirectory,
      quorum,
      quorums,
      tls,
      qemu: order.role === "source" ? (this.#options.findSource(order.instance, config.launcherPods) ?? null) : null,
    };
  }

  #onMessage(migrator: Migrator, message: FromMigrator): void {
    if (message.tag === "report") {
      this.#report = message.report;
      this.#options.onChanged();
    } else if (message.tag === "targetWanted") {
      this.#provideTarget(migrator);
    }
  }

  #provideTarget(migrator: Migrator): void {
    this.#options.supply.provide({
      as: "standby",
      fresh: true,
      isWanted: () => this.#migrator === migrator,
      respond: (response) => {
        if (response.tag === "guestFound") {
          migrator.process.send({ tag: "targetFound", qemu: { pid: response.pid, startTime: response.startTime } });
        } else {
          migrator.process.kill();
        }
      },
    });
  }

  #onExit(migrator: Migrator, exitStatus: string): void {
    const { supply, runDirectory, log, onChanged } = this.#options;
    this.#migrator = undefined;
    supply.cancel();
    const journal = readMigrationJournal(runDirectory);
    if (journal?.order.attempt !== migrator.order.attempt || journal.outcome === undefined) {
      log.warn({ says: exitStatus }, "the migrator exited without an outcome");
      // A guest that is frozen waits for the next migrator.
      this.#backOff(journal?.stage === "frozen" && exitStatus.startsWith("SIG") ? 0 : RESTART_MS);
    }
    migrator.ended.resolve();
    onChanged();
  }
}

function findCancelReason(running: MigrationSpec, order: MigrationSpec | undefined): CancelReason | undefined {
  if (running.attempt !== order?.attempt) {
    return "replaced";
  }
  return order.isCalledOff ? "asked" : undefined;
}
