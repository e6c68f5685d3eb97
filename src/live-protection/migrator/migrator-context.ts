/** Context shared by source and target migrators: the quorum client, the journal, IPC to the agent, and fail points. */
import { existsSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { readProcText } from "../../platform/linux/linux-process.ts";
import { type MigrationJournal, readMigrationJournal, writeMigrationJournal } from "./migration-journal.ts";
import { QuorumSelector } from "../../replication/quorum/client/quorum-selector.ts";
import type { TlsCredentials } from "../../platform/net/tls.ts";
import type {
  FromMigrator,
  MigrationQemu,
  MigrationReport,
  MigratorConfig,
} from "../../replication/core/migration-spec.ts";
import type { QuorumEffect, QuorumEvent, SwitchIdentity } from "../core/switch/switch.ts";
import type { Override, QuorumRecord } from "../../replication/core/quorum-record.ts";
import { monotonicMs } from "../../platform/telemetry/clock.ts";
import type { Log } from "../../platform/telemetry/log.ts";

export type MigratorOptions = {
  readonly config: MigratorConfig;
  readonly credentials: TlsCredentials;
  readonly nonce: string;
  readonly log: Log;
  /** Resolves when the message is sent. */
  readonly sendToAgent: (message: FromMigrator) => Promise<void>;
  readonly exit: () => void;
};

export type MigrationUpdate = Omit<MigrationReport, "attempt" | "override">;

const REREAD_DELAY_MS = 250;
const HEARTBEAT_MS = 1_000;
const CONNECTED_WITHIN_MS = 3_000;
const WARM_UP_MS = 3_000;
const TEXT_MAX = 1_024;

export class MigratorContext {
  readonly config: MigratorConfig;
  readonly credentials: TlsCredentials;
  readonly log: Log;
  readonly identity: SwitchIdentity;
  /** The journal of an earlier migrator in this attempt. */
  readonly previous: MigrationJournal | undefined;
  /** The record as it was last seen. */
  record: QuorumRecord | undefined;
  readonly #options: MigratorOptions;
  readonly #quorum: QuorumSelector;
  #journal: MigrationJournal;
  readonly #startedAtMs = monotonicMs();
  #reportJson = "";

  constructor(options: MigratorOptions) {
    const { config, credentials, nonce, log } = options;
    this.#options = options;
    this.config = config;
    this.credentials = credentials;
    this.log = log;
    this.identity = { guest: config.guest, node: config.node, peer: config.peerNode, nonce };
    this.#quorum = QuorumSelector.open(config, credentials, nonce);
    const journal = readMigrationJournal(config.runDirectory);
    this.previous = journal?.order.attempt === config.order.attempt ? journal : undefined;
    this.#journal = this.previous ?? { order: config.order, stage: "none", qemu: null };
    setInterval(() => void options.sendToAgent({ tag: "beat" }), HEARTBEAT_MS);
  }

  get stage(): MigrationJournal["stage"] {
    return this.#journal.stage;
  }

  /** The quorum's connection error; undefined while it is reachable or still connecting. */
  get quorumProblem(): string | undefined {
    const isEarly = monotonicMs() - this.#startedAtMs < CONNECTED_WITHIN_MS;
    return this.#quorum.reachable || isEarly ? undefined : (this.#quorum.problem ?? "it does not answer");
  }

  /** Throws if the journal cannot be written. */
  persistStage(stage: MigrationJournal["stage"], qemu: MigrationQemu | null = this.#journal.qemu): void {
    const journal = { ...this.#journal, stage, qemu };
    writeMigrationJournal(this.config.runDirectory, journal);
    this.#journal = journal;
  }

  async callQuorum(effect: QuorumEffect): Promise<QuorumEvent> {
    if (effect.tag === "ask") {
      const outcome = await this.#quorum.submit(effect.request);
      this.log.info({ change: effect.request.change.tag, outcome: outcome.tag }, "quorum request completed");
      const isDecided = outcome.tag === "granted" || outcome.tag === "refused";
      this.record = isDecided ? outcome.record : this.record;
      return { tag: "answered", response: isDecided ? outcome : { tag: outcome.tag } };
    }
    await sleep(effect.isDelayed ? REREAD_DELAY_MS : 0);
    const reading = await this.#quorum.read(this.config.guest);
    if (reading.tag !== "read") {
      return { tag: "recordUnread" };
    }
    this.record = reading.record;
    return { tag: "recordRead", record: reading.record };
  }

  /** Records a user's override, unless the record has it already. The machine acts on the next record that it reads. */
  async force({ term, ...override }: Override): Promise<void> {
    const { guest, peerNode } = this.config;
    if (this.record?.override?.at !== override.at) {
      const outcome = await this.#quorum.force(guest, { tag: "force", peer: peerNode, term, override });
      this.log.warn({ override, outcome: outcome.tag }, "a user has forced this replica to be the owner");
    }
  }

  report(update: MigrationUpdate): void {
    const report = this.#buildReport(update);
    const reportJson = JSON.stringify(report);
    if (reportJson !== this.#reportJson) {
      this.#reportJson = reportJson;
      void this.#options.sendToAgent({ tag: "report", report });
    }
  }

  requestTarget(): void {
    void this.#options.sendToAgent({ tag: "targetWanted" });
  }

  /**
   * Waits until the guest has warmed up in its new QEMU. The work after a move is CPU-intensive (engines start, pods
   * are replaced), and on a busy host the guest would stay unresponsive for seconds after its pause.
   */
  waitForWarmUp(): Promise<void> {
    return sleep(WARM_UP_MS);
  }

  /** Persists the outcome and exits: no migrator runs in this attempt again. */
  async end(update: MigrationUpdate): Promise<void> {
    const outcome = this.#buildReport(update);
    writeMigrationJournal(this.config.runDirectory, { ...this.#journal, outcome });
    this.log.info({ ...outcome, machine: undefined }, "the migration has finished on this node");
    await this.#options.sendToAgent({ tag: "report", report: outcome });
    this.#options.exit();
  }

  /** Ends the process without an outcome, so that the agent starts another one. */
  restart(why: string): void {
    this.log.warn({}, why);
    this.#options.exit();
  }

  /**
   * For tests, and only with TWINRUN_FAIL_POINTS=1: waits for as long as the file `migration-halt`, in the guest's run directory
   * or in the agent's, names `point`. The file `migration-halted` beside it says that the point was reached.
   */
  async failPoint(point: string): Promise<void> {
    const { runDirectory } = this.config;
    const directories = process.env["TWINRUN_FAIL_POINTS"] === "1" ? [runDirectory, dirname(runDirectory)] : [];
    for (const directory of directories) {
      const path = join(directory, "migration-halt");
      if (readProcText(path)?.trim() === point) {
        writeFileSync(join(directory, "migration-halted"), point);
        while (existsSync(path)) {
          await sleep(20);
        }
      }
    }
  }

  #buildReport(update: MigrationUpdate): MigrationReport {
    const { attempt } = this.config.order;
    return { ...update, attempt, message: update.message?.slice(0, TEXT_MAX), override: this.record?.override };
  }
}
