/**
 * Soak clients. They never reconnect, and are replaced only when a fault is expected to reboot a VM. Every write that
 * was acknowledged by then must be on its disks.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { present } from "../../src/lib/assert.ts";
import { findMissingInImage } from "../lab/clients/synced-disk.ts";
import type { Cluster } from "../lab/cluster.ts";
import {
  countFaults,
  countReplies,
  startWitnesses,
  stopWitnesses,
  type Witness,
  type WitnessResult,
} from "../lab/load.ts";
import type { PairHost } from "../lab/placement.ts";

/** Longer than any fault that is survived lasts, on a slow machine too. */
const STALL_MS = 120_000;
/** Stall timeout of clients that are expected to lose their connections. */
const REBOOT_STALL_MS = 5_000;
/** Shorter waits are not listed one by one: there are too many in an hour. */
export const GAP_MS = 300;
const defaults = { connectionsCount: 4, thinkMs: 20, gapMs: GAP_MS };
/** Poll interval, long enough for a client to report a reply. */
const QUIET_MS = 800;

export class SoakClients {
  readonly #cluster: Cluster;
  #active: readonly Witness[] = [];
  #repliesBefore = 0;
  /** Results of clients that were stopped normally. */
  readonly results: WitnessResult[] = [];
  /** Replies to clients that lost their connections in an expected reboot. */
  repliesBeforeReboot = 0;

  constructor(cluster: Cluster) {
    this.#cluster = cluster;
  }

  get repliesCount(): number {
    return this.#repliesBefore + countReplies(this.#active);
  }

  get faultsCount(): number {
    return countFaults(this.#active);
  }

  start(): void {
    this.#active = this.#startAll(STALL_MS);
  }

  /** Stops the clients, verifies all acknowledged writes on the disks, and returns the errors. */
  async stop(): Promise<readonly string[]> {
    const results = await stopWitnesses(this.#active);
    this.#repliesBefore += countReplies(this.#active);
    this.#active = [];
    this.results.push(...results);
    return this.#findMissing(results);
  }

  /** Waits until every client has received a new reply. */
  async waitForProgress(timeoutMs: number): Promise<void> {
    const before = this.#active.map(({ client }) => client.progress.repliesCount);
    await this.#cluster.waitFor(
      "the clients of every VM make progress",
      () => this.#active.every(({ client }, index) => client.progress.repliesCount > (before[index] ?? 0)),
      timeoutMs,
    );
  }

  /** Waits until `guest` no longer replies to any client. */
  async waitUntilStalled(guest: string, timeoutMs: number): Promise<void> {
    const own = this.#active.filter((witness) => witness.guest === guest);
    const deadlineMs = Date.now() + timeoutMs;
    for (let before = -1, active = countReplies(own); active !== before; before = active, active = countReplies(own)) {
      if (Date.now() > deadlineMs) {
        throw new Error(`${guest} still replies, but should be paused`);
      }
      await sleep(QUIET_MS);
    }
  }

  /** Runs writing clients while `reboot` reboots their VMs. Returns lost acknowledged writes and other errors. */
  async runThroughReboot(reboot: () => Promise<void>): Promise<readonly string[]> {
    const interrupted = this.#startAll(REBOOT_STALL_MS);
    try {
      await this.#waitForReplies(interrupted);
      await reboot();
    } finally {
      this.repliesBeforeReboot += countReplies(interrupted);
    }
    const results = await stopWitnesses(interrupted);
    const errors = results.flatMap(({ guest, result: { faults } }) =>
      faults
        .filter(({ kind }) => kind !== "broken" && kind !== "lost")
        .map(({ kind, connection, detail }) => `${guest}, connection ${connection}, ${kind}: ${detail}`),
    );
    return [...errors, ...(await this.#findMissing(results))];
  }

  async #waitForReplies(clients: readonly Witness[]): Promise<void> {
    const enough = 40;
    await this.#cluster.waitFor(
      "the clients have acknowledged writes",
      () => clients.every(({ client }) => client.progress.repliesCount >= enough),
      STALL_MS,
    );
  }

  #startAll(stallMs: number): Witness[] {
    const { lab, guests } = this.#cluster;
    return guests.flatMap((guest) => startWitnesses(lab, guest, { ...defaults, stallMs }));
  }

  /** The raw images of the side that runs the guest: every acknowledged number must be there. */
  async #findMissing(results: readonly WitnessResult[]): Promise<readonly string[]> {
    const views = await this.#cluster.readGuests();
    const hostOf = (guest: string): PairHost => views.find(({ name }) => name === guest)?.primary ?? "a";
    return results.flatMap(({ guest, result }) => {
      const { specs } = present(
        this.#cluster.guests.find(({ name }) => name === guest),
        guest,
      );
      const paths = specs[hostOf(guest)].disks.map(({ path }) => path);
      return result.acknowledged.flatMap((acknowledged, connection) => {
        const verdict = findMissingInImage(paths, connection, acknowledged);
        return verdict === undefined ? [] : [`${guest}, connection ${connection}: ${verdict.detail}`];
      });
    });
  }
}
