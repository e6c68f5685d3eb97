/**
 * Soak clients, one for each VM. They never reconnect, and are replaced only when their VM has rebooted in a round that allows it.
 * Every write that any of them saw confirmed must stay on the disks (confirmed-writes.ts).
 */
import { readFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { present } from "../../src/lib/assert.ts";
import { type Client, startClient } from "../lab/clients/client-process.ts";
import type { ClientResult } from "../lab/clients/client-session.ts";
import type { Cluster } from "../lab/cluster.ts";
import { readyLine } from "../lab/guest-health.ts";
import type { WitnessResult } from "../lab/load.ts";
import { pairHosts, type PairHost, type PlacedGuest } from "../lab/placement.ts";
import { listMissingWrites, WRITE_STRIDE } from "./confirmed-writes.ts";
import type { FaultyDisks } from "./faulty-disks.ts";

/** Longer than any fault that is survived lasts, on a slow machine too. */
const STALL_MS = 120_000;
/** Shorter waits are not listed one by one: there are too many in an hour. */
export const GAP_MS = 300;
/** With more load, each emulated VM takes a whole core from the resyncs and boots. */
const defaults = { connectionsCount: 2, thinkMs: 80, gapMs: GAP_MS, stallMs: STALL_MS, stride: WRITE_STRIDE };
/** Poll interval, long enough for a client to report a reply. */
const QUIET_MS = 800;
const BOOT_TIMEOUT_MS = 60_000;
/** A standby acknowledges a write before it applies it. */
const APPLY_TIMEOUT_MS = 10_000;

export const countBootsOn = ({ specs }: PlacedGuest, host: PairHost): number =>
  readFileSync(specs[host].serialLog, { encoding: "latin1", flag: "a+" }).split(readyLine).length - 1;

const countBoots = (guest: PlacedGuest): number => sum(pairHosts.map((host) => countBootsOn(guest, host)));
const sum = (counts: readonly number[]): number => counts.reduce((total, count) => total + count, 0);

/** The client of one boot of a VM. */
type Writer = {
  readonly guest: PlacedGuest;
  readonly client: Client;
  readonly bootsCount: number;
  /** The confirmed writes of each connection in earlier boots. */
  readonly earlierCounts: readonly number[];
  result?: ClientResult;
};

const countConfirmed = ({ client, earlierCounts, result }: Writer): readonly number[] =>
  earlierCounts.map((count, connection) => count + ((result ?? client.progress).acknowledged[connection] ?? 0));

export class SoakClients {
  readonly #cluster: Cluster;
  readonly #disks: FaultyDisks;
  readonly #writers = new Map<string, Writer>();
  readonly #mayReboot = new Set<string>();
  /** Results of the clients that have ended, without the connections that an expected reboot broke. */
  readonly results: WitnessResult[] = [];

  /** Starts the clients. The VMs must have booted. */
  constructor(cluster: Cluster, disks: FaultyDisks) {
    this.#cluster = cluster;
    this.#disks = disks;
    cluster.guests.forEach((guest) => this.#start(guest, new Array<number>(defaults.connectionsCount).fill(0)));
  }

  get repliesCount(): number {
    return sum([...this.#writers.values()].flatMap(countConfirmed));
  }

  get rebootsCount(): number {
    return sum([...this.#writers.keys()].map((guest) => this.countReboots(guest)));
  }

  countReboots(guest: string): number {
    return this.#writerOf(guest).bootsCount - 1;
  }

  allowReboots(guests: readonly string[]): void {
    guests.forEach((guest) => this.#mayReboot.add(guest));
  }

  forbidReboots(): void {
    this.#mayReboot.clear();
  }

  /** Stops the clients, which then read all confirmed writes back through their VMs. Returns the writes that a replica has lost. */
  async stop(): Promise<readonly string[]> {
    await Promise.all([...this.#writers.values()].map((writer) => this.#end(writer, "stop")));
    return this.listLostWrites();
  }

  /** Ends the clients after a violation, when a VM may be down. Returns the writes that a primary has lost. */
  async abandon(): Promise<readonly string[]> {
    await Promise.allSettled([...this.#writers.values()].map((writer) => this.#end(writer, "abandon")));
    return (await this.#cluster.readGuests()).flatMap(({ name, primary }) =>
      primary === undefined ? [] : this.#listMissing(name, primary, countConfirmed(this.#writerOf(name))),
    );
  }

  /** Waits until every connection has `count` more confirmed writes. Throws if a client sees a fault or an unexpected reboot. */
  async waitForProgress(timeoutMs: number, count = 1): Promise<void> {
    const before = new Map([...this.#writers.values()].map(({ client }) => [client, client.progress.acknowledged]));
    const hasProgress = ({ client, earlierCounts }: Writer): boolean =>
      client.progress.faultsCount === 0 &&
      earlierCounts.every(
        (_, at) => (client.progress.acknowledged[at] ?? 0) >= (before.get(client)?.[at] ?? 0) + count,
      );
    await this.#cluster.waitFor(
      "the clients of every VM make progress",
      async () => {
        await Promise.all([...this.#writers.values()].map((writer) => this.#supervise(writer)));
        return [...this.#writers.values()].every(hasProgress);
      },
      timeoutMs + (this.#mayReboot.size > 0 ? BOOT_TIMEOUT_MS : 0),
    );
  }

  /** Waits until `guest` no longer replies to any client. */
  async waitUntilStalled(guest: string, timeoutMs: number): Promise<void> {
    const count = (): number => sum(countConfirmed(this.#writerOf(guest)));
    const deadlineMs = Date.now() + timeoutMs;
    for (let before = -1, active = count(); active !== before; before = active, active = count()) {
      if (Date.now() > deadlineMs) {
        throw new Error(`${guest} still replies, but should be paused`);
      }
      await sleep(QUIET_MS);
    }
  }

  /** Lists the writes that were confirmed before the call, and that a replica of a protected VM does not have. */
  async listLostWrites(): Promise<readonly string[]> {
    const confirmed = [...this.#writers].map(([guest, writer]) => ({ guest, counts: countConfirmed(writer) }));
    await this.#cluster.waitUntilProtected(STALL_MS);
    const deadlineMs = Date.now() + APPLY_TIMEOUT_MS;
    for (;;) {
      const lost = confirmed.flatMap(({ guest, counts }) =>
        pairHosts.flatMap((host) => this.#listMissing(guest, host, counts)),
      );
      if (lost.length === 0 || Date.now() > deadlineMs) {
        return lost;
      }
      await sleep(200);
    }
  }

  #listMissing(guest: string, host: PairHost, counts: readonly number[]): readonly string[] {
    const images = this.#disks.all.filter((disk) => disk.guest === guest).map((disk) => disk.images[host]);
    return listMissingWrites(images, counts).map(
      (text) => `${guest} has lost confirmed writes on ${host.toUpperCase()}, ${text}`,
    );
  }

  #writerOf(guest: string): Writer {
    return present(this.#writers.get(guest), `a client of ${guest}`);
  }

  #start(guest: PlacedGuest, earlierCounts: readonly number[]): void {
    const target = { host: guest.address, disksCount: guest.specs.a.disks.length };
    const client = startClient(this.#cluster.lab, "counted", {
      ...defaults,
      ...target,
      earlierCounts,
      verifiesOnlyAtStop: true,
    });
    this.#writers.set(guest.name, { guest, client, earlierCounts, bootsCount: countBoots(guest) });
  }

  /** Replaces the client of a VM that has rebooted. */
  async #supervise(writer: Writer): Promise<void> {
    const { guest, client, bootsCount } = writer;
    const hasRebooted = countBoots(guest) > bootsCount;
    if (!this.#mayReboot.has(guest.name) && (hasRebooted || client.progress.faultsCount > 0)) {
      const { faults } = await client.stop("abandon");
      throw new Error(
        `${guest.name} ${hasRebooted ? "has rebooted" : `has failed a client: ${JSON.stringify(faults[0])}`}`,
      );
    }
    if (hasRebooted) {
      const { faults } = await this.#end(writer, "abandon");
      if (faults.length > 0) {
        throw new Error(`${guest.name} has failed a client before its reboot: ${JSON.stringify(faults[0])}`);
      }
      this.#start(guest, countConfirmed(writer));
    }
  }

  async #end(writer: Writer, how: "stop" | "abandon"): Promise<ClientResult> {
    if (writer.result === undefined) {
      const result = await writer.client.stop(how);
      writer.result = how === "stop" ? result : omitConnections(result);
      this.results.push({ name: "synced requests", guest: writer.guest.name, result: writer.result });
    }
    return writer.result;
  }
}

/** Connections that were expected to break count neither as broken nor as survivors. */
const omitConnections = (result: ClientResult): ClientResult => ({
  ...result,
  connectionsCount: 0,
  connectionsSurvived: 0,
  faults: result.faults.filter(({ kind }) => kind !== "broken"),
  faultsCount: { ...result.faultsCount, broken: 0 },
});
