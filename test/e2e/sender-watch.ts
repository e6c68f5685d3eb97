/**
 * Split-brain detector, based on the kernel's packet counters of each QEMU's tap. Once the target has sent a packet,
 * the source must never send another. A client alone could miss that, because TCP drops duplicates.
 */
import type { NodeProcess } from "./node-processes.ts";
import type { OrdinaryMachine } from "./ordinary-machine.ts";

const pollMs = 200;
/** During the switch the target's migrator writes one packet to the tap, to announce the NIC. It is not the guest's. */
const announcementsCount = 1;

/** Undefined when the QEMU has ended. What a guest sends is what its tap receives. */
function countSent(qemu: NodeProcess | undefined): number | undefined {
  const count = /^\s*tap\w+:\s*\d+\s+(\d+)/m.exec(qemu?.read("net/dev") ?? "")?.[1];
  return count === undefined ? undefined : Number(count);
}

export type Senders = {
  readonly hasTargetSent: boolean;
  /** The number of packets that the source has sent after the target's first. */
  readonly lateCount: number;
};

export class SenderWatch {
  readonly #machine: OrdinaryMachine;
  readonly #timer: NodeJS.Timeout;
  #target: NodeProcess | undefined;
  /** The source's count when the target's first packet was seen. */
  #lastAllowed: number | undefined;
  #lateCount = 0;

  constructor(machine: OrdinaryMachine) {
    this.#machine = machine;
    this.#timer = setInterval(() => {
      this.#poll();
    }, pollMs).unref();
  }

  stop(): Senders {
    clearInterval(this.#timer);
    this.#poll();
    return { hasTargetSent: this.#lastAllowed !== undefined, lateCount: this.#lateCount };
  }

  #poll(): void {
    const { qemu, target } = this.#machine;
    if (this.#lastAllowed !== undefined) {
      this.#lateCount = Math.max(this.#lateCount, (countSent(qemu) ?? 0) - this.#lastAllowed);
    } else if (this.#target === undefined || this.#target.state === "ended") {
      this.#target = this.#machine.findQemu(target);
    } else if ((countSent(this.#target) ?? 0) > announcementsCount) {
      this.#lastAllowed = countSent(qemu) ?? Infinity;
    }
  }
}
