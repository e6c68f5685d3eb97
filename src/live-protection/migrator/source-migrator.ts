/** Effect runner for the source state machine (live-protection/core/switch/source.ts). */
import { ANY_VM, formatForceOwnerCommand } from "../../api/remedies.ts";
import { setImmediate as nextTurn, setTimeout as sleep } from "node:timers/promises";
import { killProcess } from "../../platform/linux/linux-process.ts";
import { unreachable } from "../../lib/assert.ts";
import { messageOf } from "../../lib/failure.ts";
import { GuestProcessFailure, openGuestProcess } from "../../platform/memory/guest-process.ts";
import type { LinkMessage } from "../core/switch/link-messages.ts";
import type { MigrationAbort, ToMigrator } from "../../replication/core/migration-spec.ts";
import type { ConvergenceFailure } from "../core/switch/progress.ts";
import {
  type FoundSource,
  type MigrationSource,
  type SourceEffect,
  type SourceEvent,
  type SourceStep,
  startSource,
  stepSource,
} from "../core/switch/source.ts";
import type { QuorumEffect } from "../core/switch/switch.ts";
import { LibvirtMonitor } from "../../platform/qemu/libvirt-monitor.ts";
import type { MigrationUpdate, MigratorContext } from "./migrator-context.ts";
import { OutgoingCopy } from "./outgoing-copy.ts";
import { SourceQemu } from "./source-qemu.ts";

const CANCELLED: MigrationAbort = { reason: "CalledOff", message: "the migration was cancelled" };
const AGENT_STOPS: MigrationAbort = { reason: "Interrupted", message: "the agent of the VM's node was stopped" };
const REPORT_INTERVAL_MS = 1_000;

export class SourceMigrator {
  readonly #context: MigratorContext;
  readonly #qemu: SourceQemu | undefined;
  #source: MigrationSource;
  #update: MigrationUpdate = { phase: "Waiting" };
  #copy: OutgoingCopy | undefined;
  /** Resolves when neither the copy nor the freezing does anything to QEMU any more. */
  #settled: Promise<void> = Promise.resolve();
  #pauseMs: number | undefined;

  constructor(context: MigratorContext) {
    this.#context = context;
    this.#qemu = openSource(context);
    const first = startSource(context.identity, findSource(context, this.#qemu));
    this.#source = first.source;
    this.#qemu?.process.onDeath(() => this.#post({ tag: "qemuDied" }));
    setInterval(() => {
      // A report triggers work in the agent, API server and operator, which takes CPU time from the switch on a small cluster.
      if (this.#copy?.isSwitchNear !== true) {
        this.#report();
      }
    }, REPORT_INTERVAL_MS);
    this.#applyStep(first);
    this.#report();
    if (context.config.order.isCalledOff) {
      this.#post({ tag: "failed", failure: CANCELLED });
    }
  }

  onAgentMessage(message: ToMigrator): void {
    if (message.tag === "callOff") {
      this.#post({ tag: "failed", failure: message.why === "agentStops" ? AGENT_STOPS : CANCELLED });
    } else if (message.tag === "force" && this.#source.phase === "settling") {
      void this.#context.force(message.override);
    }
  }

  #post(event: SourceEvent): void {
    this.#applyStep(stepSource(this.#source, event));
  }

  #applyStep({ source, effects }: SourceStep): void {
    this.#source = source;
    for (const effect of effects) {
      this.#perform(effect);
    }
  }

  #perform(effect: SourceEffect): void {
    switch (effect.tag) {
      case "readRecord":
      case "ask":
        return void this.#callQuorum(effect);
      case "copy":
        return void (this.#settled = this.#startCopy());
      case "freeze":
        return void (this.#settled = Promise.all([this.#settled, this.#freeze()]).then(() => undefined));
      case "tellGranted":
        return this.#copy?.sendToTarget({ tag: "granted" });
      case "hangUp":
        return this.#copy?.disconnect();
      case "restore":
        return void this.#restore();
      case "endStayed":
      case "endMoved":
        return void this.#end(effect);
      default:
        return unreachable(effect);
    }
  }

  async #callQuorum(effect: QuorumEffect): Promise<void> {
    const isHandOver = this.#source.phase === "handingOver";
    await (isHandOver ? this.#context.failPoint("declared") : undefined);
    const response = await this.#context.callQuorum(effect);
    await (isHandOver ? this.#context.failPoint("handedOver") : undefined);
    this.#post(response);
  }

  #fail(failure: ConvergenceFailure): void {
    const { phase } = this.#source;
    if (phase !== "ended") {
      this.#context.log.warn({ ...failure, phase }, "the migration has failed");
      this.#post({ tag: "failed", failure });
    }
  }

  async #startCopy(): Promise<void> {
    const [context, qemu] = [this.#context, this.#qemu];
    try {
      const monitor = qemu && (await LibvirtMonitor.open(qemu.libvirt));
      if (qemu === undefined || monitor === undefined || this.#source.phase !== "copying") {
        return;
      }
      context.persistStage("none", context.config.qemu);
      this.#copy = new OutgoingCopy({
        context,
        qemu,
        monitor,
        onUpdate: (update) => {
          const isNew = "machine" in update || (update.phase !== undefined && update.phase !== this.#update.phase);
          this.#update = { ...this.#update, ...update };
          // A switch is reported by the timer, and only if it lasts.
          if (isNew && update.phase !== "Switch") {
            this.#report();
          }
        },
        onMessage: (message) => void this.#onMessage(message),
        onFailed: (failure) => this.#fail(failure),
      });
      await this.#copy.run();
    } catch (error) {
      this.#fail({ reason: "Interrupted", message: messageOf(error) });
    }
  }

  async #onMessage({ tag }: LinkMessage): Promise<void> {
    if (tag === "loaded") {
      await this.#context.failPoint("loaded");
      this.#post({ tag: "loaded" });
    } else if (tag === "runs") {
      const stoppedAtMs = this.#copy?.stoppedAtMs;
      this.#pauseMs = stoppedAtMs === undefined ? undefined : Math.max(0, Math.round(Date.now() - stoppedAtMs));
      await this.#context.failPoint("handedOver"); // The target may have found out by itself that the guest is its own.
      this.#post({ tag: "targetRuns" });
    }
  }

  async #freeze(): Promise<void> {
    try {
      this.#context.persistStage("frozen");
      await this.#qemu?.freeze();
      // The end of QEMU's socket is seen in the next turn of the event loop that begins after the freeze.
      await nextTurn();
      await nextTurn();
      if (this.#copy?.isWaiting !== true) {
        throw new Error("the VM resumed before the switch was complete");
      }
      await this.#context.failPoint("frozen");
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
          context.persistStage("memory");
        }
        await qemu.restore(context.stage === "memory");
        break;
      } catch (error) {
        context.log.error({ error }, "cannot roll back the migration in the VM's QEMU");
        this.#update = {
          ...this.#update,
          message: `the migration cannot be rolled back in the VM's QEMU: ${messageOf(error)}`,
        };
        await sleep(REPORT_INTERVAL_MS);
      }
    }
    this.#copy?.stopGuard();
    this.#post({ tag: "restored" });
  }

  async #end(effect: Extract<SourceEffect, { readonly tag: "endStayed" | "endMoved" }>): Promise<void> {
    const { machine } = this.#update;
    if (effect.tag === "endStayed") {
      await this.#context.end({ ...effect.failure, phase: "Stayed", machine });
      return;
    }
    this.#copy?.stopGuard();
    await (this.#pauseMs === undefined ? undefined : this.#context.waitForWarmUp());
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
      this.#context.report({ ...this.#update, phase: "Switch", message: this.#formatFrozenStatus() });
    } else if (phase !== "ended") {
      this.#context.report(this.#update);
    }
  }

  #formatFrozenStatus(): string {
    const { quorumProblem, record, config } = this.#context;
    if (quorumProblem !== undefined) {
      return `the VM is paused until the quorum answers: ${quorumProblem}`;
    }
    const force = `${formatForceOwnerCommand(ANY_VM, config.node)} resumes it`;
    return record?.owner === config.node
      ? "the VM is paused for the switch"
      : `the VM is paused until ${config.peerNode} runs it; if that node is permanently off, ${force}`;
  }
}

/** Undefined if the QEMU is gone. A process that has replaced the one in the journal is not the source. */
function openSource({ config: { qemu, order }, previous }: MigratorContext): SourceQemu | undefined {
  const expected = previous?.qemu ?? qemu;
  try {
    return expected === null
      ? undefined
      : new SourceQemu(openGuestProcess(expected.pid, expected.startTime), order.instance);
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
