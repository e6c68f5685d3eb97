/** Effect runner for the source state machine (live-protection/core/switch/source.ts). */
import { setImmediate as nextTurn, setTimeout as sleep } from "node:timers/promises";
import { killProcess } from "../../platform/linux/linux-process.ts";
import { unreachable } from "../../lib/assert.ts";
import { messageOf } from "../../lib/failure.ts";
import { GuestProcessFailure, openGuestProcess } from "../../platform/memory/guest-process.ts";
import { type LinkMessage } from "../core/switch/link-messages.ts";
import { type Stay, type ToMigrator } from "../../replication/core/migration-order.ts";
import { type HopelessCopy } from "../core/switch/progress.ts";
import {
  type FoundSource,
  type MigrationSource,
  type SourceEffect,
  type SourceEvent,
  type SourceStep,
  startSource,
  stepSource,
} from "../core/switch/source.ts";
import { type QuorumEffect } from "../core/switch/switch.ts";
import { LibvirtMonitor } from "../../platform/qemu/libvirt-monitor.ts";
import { type MigrationNews, type MigratorContext } from "./migrator-context.ts";
import { OutgoingCopy } from "./outgoing-copy.ts";
import { SourceQemu } from "./source-qemu.ts";

const CALLED_OFF: Stay = { reason: "CalledOff", message: "the migration was cancelled" };
const AGENT_STOPS: Stay = { reason: "Interrupted", message: "the agent of the VM's node was stopped" };
const TELL_MS = 1_000;

export class SourceMigrator {
  readonly #context: MigratorContext;
  readonly #qemu: SourceQemu | undefined;
  #source: MigrationSource;
  #news: MigrationNews = { phase: "Waiting" };
  #copy: OutgoingCopy | undefined;
  /** Resolves when neither the copy nor the freezing does anything to QEMU any more. */
  #settled: Promise<void> = Promise.resolve();
  #pauseMs: number | undefined;

  constructor(context: MigratorContext) {
    this.#context = context;
    this.#qemu = openSource(context);
    const first = startSource(context.identity, findSource(context, this.#qemu));
    this.#source = first.source;
    this.#qemu?.process.onDeath(() => {
      this.#post({ tag: "qemuDied" });
    });
    setInterval(() => {
      // A report triggers work in the agent, API server and operator, which takes CPU time from the switch on a small cluster.
      if (this.#copy?.isSwitchNear !== true) {
        this.#report();
      }
    }, TELL_MS);
    this.#take(first);
    this.#report();
    if (context.config.order.isCalledOff) {
      this.#post({ tag: "failed", stay: CALLED_OFF });
    }
  }

  takeAgentMessage(message: ToMigrator): void {
    if (message.tag === "callOff") {
      this.#post({ tag: "failed", stay: message.why === "agentStops" ? AGENT_STOPS : CALLED_OFF });
    } else if (message.tag === "force" && this.#source.phase === "settling") {
      void this.#context.force(message.override);
    }
  }

  #post(event: SourceEvent): void {
    this.#take(stepSource(this.#source, event));
  }

  #take({ source, effects }: SourceStep): void {
    this.#source = source;
    for (const effect of effects) {
      this.#perform(effect);
    }
  }

  #perform(effect: SourceEffect): void {
    switch (effect.tag) {
      case "readRecord":
      case "ask":
        return void this.#askQuorum(effect);
      case "copy":
        return void (this.#settled = this.#startCopy());
      case "freeze":
        return void (this.#settled = Promise.all([this.#settled, this.#freeze()]).then(() => undefined));
      case "tellGranted":
        return this.#copy?.tellTarget({ tag: "granted" });
      case "hangUp":
        return this.#copy?.hangUp();
      case "restore":
        return void this.#restore();
      case "endStayed":
      case "endMoved":
        return void this.#end(effect);
      default:
        return unreachable(effect);
    }
  }

  async #askQuorum(effect: QuorumEffect): Promise<void> {
    const isHandOver = this.#source.phase === "handingOver";
    await (isHandOver ? this.#context.passPoint("declared") : undefined);
    const answer = await this.#context.askQuorum(effect);
    await (isHandOver ? this.#context.passPoint("handedOver") : undefined);
    this.#post(answer);
  }

  #fail(stay: HopelessCopy): void {
    const { phase } = this.#source;
    if (phase !== "ended") {
      this.#context.log.warn({ ...stay, phase }, "the migration has failed");
      this.#post({ tag: "failed", stay });
    }
  }

  async #startCopy(): Promise<void> {
    const [context, qemu] = [this.#context, this.#qemu];
    try {
      const monitor = qemu && (await LibvirtMonitor.open(qemu.libvirt));
      if (qemu === undefined || monitor === undefined || this.#source.phase !== "copying") {
        return;
      }
      context.keepStage("none", context.config.qemu);
      this.#copy = new OutgoingCopy({
        context,
        qemu,
        monitor,
        onNews: (news) => {
          const isNew = "machine" in news || (news.phase !== undefined && news.phase !== this.#news.phase);
          this.#news = { ...this.#news, ...news };
          // A switch is reported by the timer, and only if it lasts.
          if (isNew && news.phase !== "Switch") {
            this.#report();
          }
        },
        onMessage: (message) => void this.#takeMessage(message),
        onFailed: (stay) => {
          this.#fail(stay);
        },
      });
      await this.#copy.run();
    } catch (error) {
      this.#fail({ reason: "Interrupted", message: messageOf(error) });
    }
  }

  async #takeMessage({ tag }: LinkMessage): Promise<void> {
    if (tag === "loaded") {
      await this.#context.passPoint("loaded");
      this.#post({ tag: "loaded" });
    } else if (tag === "runs") {
      const stoppedAtMs = this.#copy?.stoppedAtMs;
      this.#pauseMs = stoppedAtMs === undefined ? undefined : Math.max(0, Math.round(Date.now() - stoppedAtMs));
      await this.#context.passPoint("handedOver"); // The target may have found out by itself that the guest is its own.
      this.#post({ tag: "targetRuns" });
    }
  }

  async #freeze(): Promise<void> {
    try {
      this.#context.keepStage("frozen");
      await this.#qemu?.freeze();
      // The end of QEMU's socket is seen in the next turn of the event loop that begins after the freeze.
      await nextTurn();
      await nextTurn();
      if (this.#copy?.isWaiting !== true) {
        throw new Error("the VM resumed before the switch was complete");
      }
      await this.#context.passPoint("frozen");
      this.#post({ tag: "frozen" });
    } catch (error) {
      this.#fail({ reason: "Interrupted", message: messageOf(error) });
    }
  }

  /** A QEMU that waits for the switch resumes only by a command, so this is tried for as long as QEMU lives. */
  async #restore(): Promise<void> {
    const [context, qemu] = [this.#context, this.#qemu];
    qemu?.process.sendSignal("SIGCONT");
    await this.#settled;
    while (qemu?.process.dead === false && context.stage !== "none") {
      try {
        if (context.stage === "frozen") {
          context.keepStage("memory");
        }
        await qemu.restore(context.stage === "memory");
        break;
      } catch (error) {
        context.log.error({ error }, "cannot roll back the migration in the VM's QEMU");
        this.#news = {
          ...this.#news,
          message: `the migration cannot be rolled back in the VM's QEMU: ${messageOf(error)}`,
        };
        await sleep(TELL_MS);
      }
    }
    this.#copy?.dismissGuard();
    this.#post({ tag: "restored" });
  }

  async #end(effect: Extract<SourceEffect, { readonly tag: "endStayed" | "endMoved" }>): Promise<void> {
    const { machine } = this.#news;
    if (effect.tag === "endStayed") {
      await this.#context.end({ ...effect.stay, phase: "Stayed", machine });
      return;
    }
    this.#copy?.dismissGuard();
    await (this.#pauseMs === undefined ? undefined : this.#context.letGuestSettle());
    if (this.#qemu !== undefined) {
      await killProcess(this.#qemu.process, this.#context.log);
    }
    await this.#context.end({ phase: "Moved", percent: 100, pauseMs: this.#pauseMs, machine });
  }

  #report(): void {
    const { phase } = this.#source;
    const { quorumProblem } = this.#context;
    if (phase === "claiming" && quorumProblem !== undefined) {
      this.#context.report({ phase: "Waiting", message: `waiting for the quorum: ${quorumProblem}` });
    } else if (phase === "declaring" || phase === "handingOver" || phase === "settling") {
      this.#context.report({ ...this.#news, phase: "Switch", message: this.#sayFrozen() });
    } else if (phase !== "ended") {
      this.#context.report(this.#news);
    }
  }

  #sayFrozen(): string {
    const { quorumProblem, record, config } = this.#context;
    if (quorumProblem !== undefined) {
      return `the VM is paused until the quorum answers: ${quorumProblem}`;
    }
    const force = `kubectl twinrun failover NAME --force-owner ${config.node} --reason TEXT resumes it`;
    return record?.owner === config.node
      ? "the VM is paused for the switch"
      : `the VM is paused until ${config.peerNode} runs it; if that node is permanently off, ${force}`;
  }
}

/** Undefined if the QEMU is gone. A process that has replaced the one in the journal is not the source. */
function openSource({ config: { qemu, order }, found }: MigratorContext): SourceQemu | undefined {
  const meant = found?.qemu ?? qemu;
  try {
    return meant === null ? undefined : new SourceQemu(openGuestProcess(meant.pid, meant.startTime), order.instance);
  } catch (error) {
    if (error instanceof GuestProcessFailure) {
      return undefined;
    }
    throw error;
  }
}

function findSource({ stage }: MigratorContext, qemu: SourceQemu | undefined): FoundSource {
  if (qemu === undefined) {
    return "gone";
  }
  if (stage === "frozen" || qemu.isFrozen) {
    return "frozen";
  }
  return stage === "none" ? "untouched" : "begun";
}
