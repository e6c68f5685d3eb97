/**
 * Disks of the soak's VMs, with fault injection on either host. They stop and restart with their host.
 *
 * A disk with fault injection always reports the current time as that of its last write, so no stored change record matches it.
 * Resyncs from such records need plain disks.
 */
import { present } from "../../src/lib/assert.ts";
import type { Random } from "../../src/lib/random.ts";
import type { Cluster } from "../lab/cluster.ts";
import { FaultyDisk } from "../lab/faulty-disk.ts";
import type { Lab } from "../lab/hosts.ts";
import { pairHosts, type PairHost, type PlacedGuest } from "../lab/placement.ts";

export type PlacedDisk = {
  readonly guest: string;
  readonly id: string;
  /** Device name inside the guest. */
  readonly device: string;
  /** The files with the data. */
  readonly images: Readonly<Record<PairHost, string>>;
  /** Undefined for a plain disk. */
  readonly faulty: Readonly<Record<PairHost, FaultyDisk>> | undefined;
};

export const faultyOn = ({ faulty }: PlacedDisk, host: PairHost): FaultyDisk =>
  present(faulty, "a disk with fault injection: run this fault without --plain-disks")[host];

export class FaultyDisks {
  readonly all: readonly PlacedDisk[];

  private constructor(all: readonly PlacedDisk[]) {
    this.all = all;
  }

  /** Must be called before the disks of `guests` are opened. */
  static async insert(lab: Lab, guests: readonly PlacedGuest[], arePlain = false): Promise<FaultyDisks> {
    const all: PlacedDisk[] = [];
    for (const { name, specs } of guests) {
      for (const [index, { id }] of specs.a.disks.entries()) {
        const pathOn = (host: PairHost): string => present(specs[host].disks[index], `${id} on ${host}`).path;
        const insert = (host: PairHost): Promise<FaultyDisk> => FaultyDisk.insert(lab, host, pathOn(host));
        const faulty = arePlain ? undefined : { a: await insert("a"), b: await insert("b") };
        const images = { a: faulty?.a.storePath ?? pathOn("a"), b: faulty?.b.storePath ?? pathOn("b") };
        all.push({ guest: name, id, device: `vd${"abcdefgh".charAt(index)}`, images, faulty });
      }
    }
    return new FaultyDisks(all);
  }

  choose(guest: string, random: Random): PlacedDisk {
    const own = this.all.filter((disk) => disk.guest === guest);
    return present(own[random.below(own.length)], `a disk of ${guest}`);
  }

  /** Boots the host, starting its disks before its agent. */
  async powerOn(cluster: Cluster, host: PairHost): Promise<void> {
    cluster.lab.powerOn(host);
    await Promise.all(this.all.flatMap(({ faulty }) => faulty?.[host].serve() ?? []));
    cluster.startAgent(host);
  }

  /** PIDs of the disk servers, which are not orphans. */
  get pids(): ReadonlySet<number> {
    return new Set(this.all.flatMap(({ faulty }) => pairHosts.flatMap((host) => faulty?.[host].pid ?? [])));
  }
}
