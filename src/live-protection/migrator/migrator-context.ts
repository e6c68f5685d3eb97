/** Context shared by source and target migrators: the quorum client, the journal, IPC to the agent, and fail points. */
import { existsSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { readProcText } from "../../platform/linux/linux-process.ts";
import { type MigrationMark, readMigrationMark, writeMigrationMark } from "./migration-mark.ts";
import { QuorumSeats } from "../../replication/quorum/client/quorum-seats.ts";
import { type TlsCredentials } from "../../platform/net/tls.ts";
import {
  type FromMigrator,
  type MigrationQemu,
  type MigrationReport,
  type MigratorConfig,
} from "../../replication/core/migration-order.ts";
import { type QuorumEffect, type QuorumEvent, type SwitchIdentity } from "../core/switch/switch.ts";
import { type Override, type QuorumRecord } from "../../replication/core/quorum-record.ts";
import { monotonicMs } from "../../platform/telemetry/clock.ts";
import { type Log } from "../../platform/telemetry/log.ts";

export type MigratorOptions = {
  readonly config: MigratorConfig;
  readonly credentials: TlsCredentials;
  readonly nonce: string;
  readonly log: Log;
  /** Resolves when the message is sent. */
  readonly tellAgent: (message: FromMigrator) => Promise<void>;
  readonly exit: () => void;
};

export type MigrationNews = Omit<MigrationReport, "attempt" | "override">;

const READ_AGAIN_MS = 250;
const BEAT_MS = 1_000;
const CONNECTED_WITHIN_MS = 3_000;
const SETTLE_MS = 3_000;
const TEXT_MAX = 1_024;

export class MigratorContext {
  readonly config: MigratorConfig;
  readonly credentials: TlsCredentials;
  readonly log: Log;
  readonly identity: SwitchIdentity;
  /** The journal of an earlier migrator in this attempt. */
  readonly found: MigrationMark | undefined;
  /** The record as it was last seen. */
  record: QuorumRecord | undefined;
  readonly #options: MigratorOptions;
  readonly #seats: QuorumSeats;
  #mark: MigrationMark;
  readonly #startedAtMs = monotonicMs();
  #told = "";

  constructor(options: MigratorOptions) {
    const { config, credentials, nonce, log } = options;
    this.#options = options;
    this.config = config;
    this.credentials = credentials;
    this.log = log;
    this.identity = { guest: config.guest, node: config.node, peer: config.peerNode, nonce };
    this.#seats = QuorumSeats.open(config, credentials, nonce);
    const mark = readMigrationMark(config.runDirectory);
    this.found = mark?.order.attempt === config.order.attempt ? mark : undefined;
    this.#mark = this.found ?? { order: config.order, stage: "none", qemu: null };
    setInterval(() => void options.tellAgent({ tag: "beat" }), BEAT_MS);
  }

  get stage(): MigrationMark["stage"] {
    return this.#mark.stage;
  }

  /** The quorum's connection error; undefined while it is reachable or still connecting. */
  get quorumProblem(): string | undefined {
    const isEarly = monotonicMs() - this.#startedAtMs < CONNECTED_WITHIN_MS;
    return this.#seats.reachable || isEarly ? undefined : (this.#seats.problem ?? "it does not answer");
  }

  /** Throws if the journal cannot be written. */
  keepStage(stage: MigrationMark["stage"], qemu: MigrationQemu | null = this.#mark.qemu): void {
    const mark = { ...this.#mark, stage, qemu };
    writeMigrationMark(this.config.runDirectory, mark);
    this.#mark = mark;
  }

  async askQuorum(effect: QuorumEffect): Promise<QuorumEvent> {
    if (effect.tag === "ask") {
      const outcome = await this.#seats.ask(effect.request);
      this.log.info({ change: effect.request.change.tag, outcome: outcome.tag }, "quorum request completed");
      const isDecided = outcome.tag === "granted" || outcome.tag === "refused";
      this.record = isDecided ? outcome.record : this.record;
      return { tag: "answered", answer: isDecided ? outcome : { tag: outcome.tag } };
    }
    await sleep(effect.isLater ? READ_AGAIN_MS : 0);
    const reading = await this.#seats.read(this.config.guest);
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
      const outcome = await this.#seats.force(guest, { tag: "force", peer: peerNode, term, override });
      this.log.warn({ override, outcome: outcome.tag }, "a user has forced this replica to be the owner");
    }
  }

  report(news: MigrationNews): void {
    const report = this.#complete(news);
    const told = JSON.stringify(report);
    if (told !== this.#told) {
      this.#told = told;
      void this.#options.tellAgent({ tag: "report", report });
    }
  }

  wantTarget(): void {
    void this.#options.tellAgent({ tag: "targetWanted" });
  }

  /**
   * Waits until the guest has warmed up in its new QEMU. The work after a move is CPU-intensive (engines start, pods
   * are replaced), and on a busy host the guest would stay unresponsive for seconds after its pause.
   */
  letGuestSettle(): Promise<void> {
    return sleep(SETTLE_MS);
  }

  /** Persists the outcome and exits: no migrator runs in this attempt again. */
  async end(news: MigrationNews): Promise<void> {
    const outcome = this.#complete(news);
    writeMigrationMark(this.config.runDirectory, { ...this.#mark, outcome });
    this.log.info({ ...outcome, machine: undefined }, "the migration has finished on this node");
    await this.#options.tellAgent({ tag: "report", report: outcome });
    this.#options.exit();
  }

  /** Ends the process without an outcome, so that the agent starts another one. */
  startAnew(why: string): void {
    this.log.warn({}, why);
    this.#options.exit();
  }

  /**
   * For tests, and only with TWINRUN_FAIL_POINTS=1: waits for as long as the file `migration-halt`, in the guest's run directory
   * or in the agent's, names `point`. The file `migration-halted` beside it says that the point was reached.
   */
  async passPoint(point: string): Promise<void> {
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

  #complete(news: MigrationNews): MigrationReport {
    const { attempt } = this.config.order;
    return { ...news, attempt, message: news.message?.slice(0, TEXT_MAX), override: this.record?.override };
  }
}
