/**
 * Recovery points beside the faults of `make soak`. All guests send points to a vault on the quorum's host, so the pair's faults hit
 * their senders, and the quorum's faults hit the vault and its link. In addition the vault or a courier is killed now and then.
 *
 * Each point builds on the one before it, so at the end the newest one is compared with the guest's disks.
 */
import { readFileSync, rmSync } from "node:fs";
import { join } from "node:path";
import { listEnvironments } from "../../../src/platform/linux/linux-process.ts";
import { Random } from "../../../src/lib/random.ts";
import type { Cluster } from "../../lab/cluster.ts";
import { type RemoteVault, configureRecovery, startRemoteVault, waitForNewPoints } from "../../lab/remote-vault.ts";
import { pairHosts } from "../../lab/placement.ts";

const objectiveSeconds = 10;
/** Probability per second. */
const KILL_CHANCE = 0.03;
const timeoutMs = 300_000;

export class SoakVault {
  readonly #cluster: Cluster;
  readonly #vault: RemoteVault;
  readonly #random: Random;
  readonly #log: (line: string) => void;
  readonly #timer: NodeJS.Timeout;

  private constructor(cluster: Cluster, vault: RemoteVault, seed: number, log: (line: string) => void) {
    this.#cluster = cluster;
    this.#vault = vault;
    this.#random = new Random(seed);
    this.#log = log;
    this.#timer = setInterval(() => {
      vault.process.start(); // In case its host was without power.
      if (this.#random.chance(KILL_CHANCE)) {
        this.#kill();
      }
    }, 1_000).unref();
  }

  static async start(cluster: Cluster, seed: number, log: (line: string) => void): Promise<SoakVault> {
    const vault = await startRemoteVault(cluster.lab);
    for (const { name } of cluster.guests) {
      configureRecovery(cluster.lab, name, { vault, objectiveSeconds });
    }
    return new SoakVault(cluster, vault, seed, log);
  }

  /** Call after the VMs have stopped writing. Returns the mismatches. */
  async finish(): Promise<readonly string[]> {
    clearInterval(this.#timer);
    this.#vault.process.start();
    const errors: string[] = [];
    const copy = join(this.#cluster.lab.diskDirectory("q"), "exported.raw");
    for (const { name, specs } of this.#cluster.guests) {
      await waitForNewPoints(this.#cluster, name, 1, timeoutMs);
      const { primary = "a" } = await this.#cluster.readGuest(name);
      for (const { id, path } of specs[primary].disks) {
        await this.#vault.runCommand("export", name, "--disk", id, "--to", copy);
        const isSame = readFileSync(copy).equals(readFileSync(path));
        rmSync(copy);
        if (isSame) {
          this.#log(`${name} ${id}: the newest recovery point equals the disk`);
        } else {
          errors.push(`${name} ${id}: the newest recovery point differs from the disk`);
        }
      }
    }
    return errors;
  }

  #kill(): void {
    const marks = pairHosts.map((host) => `TWINRUN_COURIER=${this.#cluster.lab.runDirectory(host)}/`);
    const couriers = listEnvironments((entries) =>
      entries.some((entry) => marks.some((mark) => entry.startsWith(mark))),
    );
    const courier = couriers[this.#random.below(couriers.length + 1)];
    this.#log(`     and meanwhile: kill -9 of ${courier === undefined ? "the vault" : "a courier"}`);
    if (courier === undefined) {
      this.#vault.process.kill();
      return;
    }
    try {
      process.kill(courier.identity.pid, "SIGKILL");
    } catch {
      // Another fault has ended it already.
    }
  }
}
