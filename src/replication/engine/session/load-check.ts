/**
 * Load check of a standby: proves that its QEMU, or a candidate to replace it, loads the primary's device state (scratch-qemu.ts).
 *
 * TWINRUN_SKIP_LOAD_CHECK=1 in the agent's environment turns it off.
 */
import { closeSync, openSync } from "node:fs";
import { dirname } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { messageOf } from "../../../lib/failure.ts";
import { flock } from "../../../platform/memory/libc.ts";
import { findFirmwareFiles } from "../../../platform/qemu/firmware-files.ts";
import { type Machine, readMachine } from "../../../platform/qemu/machine.ts";
import { QmpClient } from "../../../platform/qemu/qmp-client.ts";
import { type BackendPage, findLoadError, type StateSample } from "../../../platform/qemu/scratch-qemu.ts";
import type { Log } from "../../../platform/telemetry/log.ts";
import type { CandidateResult, EngineConfig, FoundGuest } from "../../core/assignment.ts";
import { compareLayouts } from "../../core/machine-layout.ts";
import type { MachineLayout } from "../../core/messages.ts";
import type { EffectHandlers, Side, SideEvent } from "../../core/side-state.ts";
import type { Guest } from "../guest/guest.ts";
import { readLayout } from "../guest/guest-layout.ts";
import { linkOf, sessionOf } from "../guest/side-predicates.ts";
import type { Reception } from "./reception.ts";

export type LoadCheckOptions = {
  readonly config: Pick<EngineConfig, "runDirectory" | "qemu">;
  readonly log: Log;
  readonly guest: () => Guest | undefined;
  readonly side: () => Side;
  readonly reception: () => Pick<Reception, "isBootOnly" | "sampleState"> | undefined;
  /** The layout in the primary's latest hello. */
  readonly peerLayout: () => MachineLayout | undefined;
  readonly post: (event: SideEvent) => void;
};

export const isLoadCheckSkipped = (): boolean => process.env["TWINRUN_SKIP_LOAD_CHECK"] === "1";

const LOCK_EX_NB = 6;
const POLL_MS = 20;
/** The wait for a new session's first checkpoint is short, because the other engines of the node wait for their turn. */
const SAMPLE_POLLS_MAX = 250;

/** A session's ID without its count names the primary's engine, which is attached to one QEMU for life. */
const engineOf = (session: string): string => session.slice(0, session.lastIndexOf("."));

/** The standby's QEMU and the primary's engine, for which a result holds. */
type Pairing = {
  readonly guest: Guest | undefined;
  readonly engine: string;
  /** The last session that passed. */
  passedSession?: string | undefined;
  running?: Promise<string | null> | undefined;
};

export class LoadCheck {
  readonly #options: LoadCheckOptions;
  #pairing: Pairing | undefined;

  constructor(options: LoadCheckOptions) {
    this.#options = options;
  }

  readonly performers: Pick<EffectHandlers, "checkLoad"> = {
    checkLoad: ({ session }) => {
      void this.#check(session);
    },
  };

  /** True while a check is made with a primary that has not passed one yet. */
  get isPending(): boolean {
    return this.#pairing?.running !== undefined && this.#pairing.passedSession === undefined;
  }

  /**
   * A new session with the same two QEMUs is not checked again, and joins a check that is running: on a busy host that may take
   * longer than a session lasts. A second request in one session is from a verification.
   */
  async #check(session: string): Promise<void> {
    const [guest, engine] = [this.#options.guest(), engineOf(session)];
    if (this.#pairing?.engine !== engine || this.#pairing.guest !== guest) {
      this.#pairing = { guest, engine };
    }
    const pairing = this.#pairing;
    if ((pairing.passedSession ?? session) === session) {
      pairing.running ??= this.#findProblem(pairing).finally(() => (pairing.running = undefined));
    }
    const problem = pairing.running === undefined ? null : await pairing.running;
    pairing.passedSession = problem === null ? session : undefined;
    this.#options.post({ tag: "loadChecked", session, problem });
  }

  /** A check that cannot be made says nothing about the standby, so an earlier pass still counts. */
  async #findProblem({ guest, passedSession }: Pairing): Promise<string | null> {
    const { log } = this.#options;
    const startedAtMs = performance.now();
    try {
      const error = guest === undefined ? "it has exited" : await this.#load(guest.found, guest.machine);
      log.info(
        { error, ms: Math.round(performance.now() - startedAtMs) },
        "checked whether QEMU loads the device state",
      );
      return error === undefined
        ? null
        : `the standby's QEMU cannot load the VM's device state (${error.slice(0, 140)}): give it the same machine, or restart the VM`;
    } catch (error) {
      log.error({ error }, "cannot check whether QEMU loads the device state");
      return passedSession === undefined
        ? `it is unknown whether the standby's QEMU loads the device state: ${messageOf(error)}`
        : null;
    }
  }

  /** Checks a waiting QEMU to which no engine is attached. Its disks are not compared, because it has none of the VM's. */
  async checkCandidate(found: FoundGuest): Promise<CandidateResult> {
    const { side, peerLayout, reception } = this.#options;
    const primary = peerLayout();
    if (primary === undefined || side().state.tag !== "holding" || linkOf(side()) === null) {
      return { outcome: "unknown", message: "the standby is not in sync" };
    }
    try {
      const qmp = await QmpClient.connect(found.qmpPath, { connectTimeoutMs: 10_000 });
      const machine = await readMachine(qmp).finally(() => qmp.close());
      const refusal = compareLayouts({ ...primary, disks: [] }, readLayout(found.pid, machine));
      if (refusal !== undefined) {
        return { outcome: "differs", message: refusal.message };
      }
      const error = reception()?.isBootOnly === true ? undefined : await this.#load(found, machine);
      return error === undefined
        ? { outcome: "fits", message: "" }
        : { outcome: "differs", message: `the new QEMU cannot load the VM's device state: ${error}` };
    } catch (error) {
      return { outcome: "unknown", message: messageOf(error) };
    }
  }

  /** The engines of a node take turns, because all of them check at once after their agent has started. */
  async #load(qemu: FoundGuest, { disks }: Machine): Promise<string | undefined> {
    if (isLoadCheckSkipped()) {
      return undefined;
    }
    const { runDirectory, qemu: origin } = this.#options.config;
    const session = sessionOf(this.#options.side());
    if (session === undefined) {
      throw new Error("there is no session with the primary");
    }
    const lock = openSync(dirname(runDirectory), "r");
    try {
      // SAFETY: integers only.
      while (flock(lock, LOCK_EX_NB) !== 0) {
        await sleep(POLL_MS);
      }
      return await findLoadError({
        qemu,
        disks,
        runDirectory,
        swtpmPid: findFirmwareFiles(qemu).swtpmPid,
        wrapper: origin.tag === "local" ? origin.binary : undefined,
        sample: (pages) => this.#sample(engineOf(session), pages),
      });
    } finally {
      closeSync(lock);
    }
  }

  /** Samples the newest checkpoint from that engine, whose session may have been replaced since the check began. */
  async #sample(engine: string, pages: readonly BackendPage[]): Promise<StateSample> {
    const { side, reception } = this.#options;
    for (let poll = 0; poll < SAMPLE_POLLS_MAX; poll += 1) {
      const sample = engineOf(sessionOf(side()) ?? "") === engine ? reception()?.sampleState(pages) : undefined;
      if (sample !== undefined) {
        return sample;
      }
      await sleep(POLL_MS);
    }
    throw new Error("the session with the primary has ended");
  }
}
