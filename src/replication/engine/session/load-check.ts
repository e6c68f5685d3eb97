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
import { findLoadError } from "../../../platform/qemu/scratch-qemu.ts";
import type { Log } from "../../../platform/telemetry/log.ts";
import type { CandidateResult, EngineConfig, FoundGuest } from "../../core/assignment.ts";
import { compareLayouts } from "../../core/machine-layout.ts";
import type { MachineLayout } from "../../core/messages.ts";
import type { EffectHandlers, Side, SideEvent } from "../../core/side-state.ts";
import type { Guest } from "../guest/guest.ts";
import { readLayout } from "../guest/guest-layout.ts";
import { linkOf } from "../guest/side-predicates.ts";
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
const LOCK_POLL_MS = 20;

/** A session's ID without its count names the primary's engine, which is attached to one QEMU for life. */
const engineOf = (session: string): string => session.slice(0, session.lastIndexOf("."));

export class LoadCheck {
  readonly #options: LoadCheckOptions;
  /** The last session that passed, and the QEMU that it passed with. */
  #passed: { readonly guest: Guest | undefined; readonly session: string } | undefined;
  #pendingCount = 0;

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
    return this.#pendingCount > 0;
  }

  /** A new session with the same two QEMUs is not checked again. A second request in one session is from a verification. */
  async #check(session: string): Promise<void> {
    const guest = this.#options.guest();
    const passed = this.#passed?.guest === guest ? this.#passed?.session : undefined;
    const hasPassed = passed !== undefined && engineOf(passed) === engineOf(session);
    this.#pendingCount += hasPassed ? 0 : 1;
    const problem = hasPassed && passed !== session ? null : await this.#findProblem(guest);
    this.#pendingCount -= hasPassed ? 0 : 1;
    this.#passed = problem === null ? { guest, session } : undefined;
    this.#options.post({ tag: "loadChecked", session, problem });
  }

  async #findProblem(guest: Guest | undefined): Promise<string | null> {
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
      return `it is unknown whether the standby's QEMU loads the device state: ${messageOf(error)}`;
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
      const refusal = compareLayouts({ ...primary, disks: [] }, readLayout(found.pid, machine), { checksLoad: true });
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
    const reception = this.#options.reception();
    if (reception === undefined) {
      throw new Error("there is no session with the primary");
    }
    const lock = openSync(dirname(runDirectory), "r");
    try {
      // SAFETY: integers only.
      while (flock(lock, LOCK_EX_NB) !== 0) {
        await sleep(LOCK_POLL_MS);
      }
      return await findLoadError({
        qemu,
        disks,
        runDirectory,
        swtpmPid: findFirmwareFiles(qemu).swtpmPid,
        wrapper: origin.tag === "local" ? origin.binary : undefined,
        sample: (pages) => reception.sampleState(pages),
      });
    } finally {
      closeSync(lock);
    }
  }
}
