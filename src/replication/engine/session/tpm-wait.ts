/** Postpones a checkpoint while the TPM runs a command, such as a key generation, for which the VM would otherwise stay paused. */

/** After this time the checkpoint begins, and its own timeout detects a TPM that hangs. */
const WAIT_MS_MAX = 5_000;

export class TpmWait {
  #awaited: { readonly command: number; readonly untilMs: number } | undefined;

  /** Call when a checkpoint is due. It waits for one command only, so that a series of them cannot hold the VM's output. */
  shouldWait(command: number | undefined, nowMs: number): boolean {
    if (command !== undefined) {
      this.#awaited ??= { command, untilMs: nowMs + WAIT_MS_MAX };
      if (this.#awaited.command === command && nowMs < this.#awaited.untilMs) {
        return true;
      }
    }
    this.#awaited = undefined;
    return false;
  }
}
