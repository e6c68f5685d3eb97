/** Memory monitor: compares what the replicated disks need with the limit of the vault's cgroup or host, and logs a shortage. */
import { totalmem } from "node:os";
import { isFirmwareDisk } from "../../../lib/firmware-image.ts";
import { monotonicMs } from "../../../platform/telemetry/clock.ts";
import type { Log } from "../../../platform/telemetry/log.ts";
import {
  estimateVaultMemory,
  findVaultMemoryRemedy,
  formatVaultMemory,
  type VaultMemory,
} from "../../api/vault-memory.ts";
import type { VaultGuest } from "./vault-guest.ts";

const POLL_INTERVAL_MS = 5_000;
const REPEAT_MS = 3_600_000;
/** A VM without a sender has no storage daemon. But after an outage, all that were sending come back at once. */
const ACTIVE_MS = 86_400_000;

export function measureVaultMemory(guests: readonly VaultGuest[]): VaultMemory {
  const active = guests.filter(({ isConnected, lastSeenAtMs }) => isConnected || Date.now() - lastSeenAtMs < ACTIVE_MS);
  const disksCount = active.reduce((sum, guest) => sum + countDisks(guest), 0);
  // Without a limit, Node reports 0 or a huge number.
  const limits = [process.constrainedMemory(), totalmem()].filter((bytes) => bytes > 0);
  return estimateVaultMemory(disksCount, Math.min(...limits));
}

/** Saved memory has a storage daemon of its own. */
const countDisks = ({ record, memory }: VaultGuest): number =>
  record.disks.filter(({ id }) => !isFirmwareDisk(id)).length + Math.min(1, memory.store.points.length);

export function listMemoryWarnings(memory: VaultMemory): readonly string[] {
  const remedy = findVaultMemoryRemedy(memory);
  return remedy === undefined ? [] : [`${formatVaultMemory(memory)}: ${remedy}`];
}

export class VaultMemoryMonitor {
  readonly #listGuests: () => readonly VaultGuest[];
  readonly #log: Log;
  readonly #timer = setInterval(() => this.check(), POLL_INTERVAL_MS);
  #loggedAtMs = -Infinity;

  constructor(listGuests: () => readonly VaultGuest[], log: Log) {
    this.#listGuests = listGuests;
    this.#log = log;
  }

  check(): void {
    const memory = measureVaultMemory(this.#listGuests());
    const [warning] = listMemoryWarnings(memory);
    if (warning === undefined) {
      this.#loggedAtMs = -Infinity;
    } else if (monotonicMs() - this.#loggedAtMs >= REPEAT_MS) {
      this.#loggedAtMs = monotonicMs();
      this.#log.warn(memory, warning);
    }
  }

  close(): void {
    clearInterval(this.#timer);
  }
}
