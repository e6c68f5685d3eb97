/**
 * Disks of the soak's VMs. They stop and restart with their host.
 *
 * A disk with fault injection always reports the current time as that of its last write, so no stored change record matches it.
 * Those records are used with the other kinds: an image file on a file system volume, and a Block volume.
 */
import { randomBytes } from "node:crypto";
import { closeSync, ftruncateSync, openSync, writeSync } from "node:fs";
import { dirname, join } from "node:path";
import { present } from "../../src/lib/assert.ts";
import type { Random } from "../../src/lib/random.ts";
import type { Cluster } from "../lab/cluster.ts";
import { FaultyDisk } from "../lab/faulty-disk.ts";
import { type Lab, runCommand } from "../lab/hosts.ts";
import { pairHosts, type PairHost, type PlacedGuest } from "../lab/placement.ts";

export type DiskKind = "faulty" | "image" | "device";

export type PlacedDisk = {
  readonly kind: DiskKind;
  readonly guest: string;
  readonly id: string;
  /** Device name inside the guest. */
  readonly device: string;
  /** The paths that QEMU opens. */
  readonly paths: Readonly<Record<PairHost, string>>;
  /** The image from which the disk was first filled. */
  readonly template: string;
  /** The files with the data. */
  readonly images: Readonly<Record<PairHost, string>>;
  readonly faulty: Readonly<Record<PairHost, FaultyDisk>> | undefined;
};

export const faultyOn = ({ faulty }: PlacedDisk, host: PairHost): FaultyDisk =>
  present(faulty, "a disk with fault injection")[host];

/** A Block volume of each host that has the size of a VM's, and somebody else's data. */
export const foreignDeviceOf = (lab: Lab, host: PairHost): string => join(lab.diskDirectory(host), "foreign-device");

export class FaultyDisks {
  readonly all: readonly PlacedDisk[];

  private constructor(all: readonly PlacedDisk[]) {
    this.all = all;
  }

  /** Must be called before the disks of `guests` are opened. */
  static async insert(
    lab: Lab,
    guests: readonly PlacedGuest[],
    kinds: Readonly<Record<string, readonly DiskKind[]>>,
  ): Promise<FaultyDisks> {
    const all: PlacedDisk[] = [];
    for (const guest of guests) {
      for (const [index, kind] of present(kinds[guest.name], `the disks of ${guest.name}`).entries()) {
        all.push(await placeDisk(lab, guest, index, kind));
      }
    }
    return new FaultyDisks(all);
  }

  find(guest: string, kind: DiskKind): PlacedDisk | undefined {
    return this.all.find((disk) => disk.guest === guest && disk.kind === kind);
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

async function placeDisk(lab: Lab, { name, specs }: PlacedGuest, index: number, kind: DiskKind): Promise<PlacedDisk> {
  const { id, path, sizeBytes } = present(specs.a.disks[index], "a disk on A");
  const paths = { a: path, b: present(specs.b.disks[index], "a disk on B").path };
  const template = join(lab.diskDirectory("c"), `${name}-${id}.raw`);
  scatterData(path, "r+", sizeBytes);
  runCommand(["cp", "--sparse=always", path, template]);
  for (const host of pairHosts) {
    const storage = lab.storageOf(host);
    if (kind === "image") {
      storage.addFileSystem(dirname(paths[host]));
    } else if (kind === "device") {
      storage.addDevice(paths[host]);
      scatterData(foreignDeviceOf(lab, host), "w", sizeBytes);
      storage.addDevice(foreignDeviceOf(lab, host));
    }
  }
  const insert = (host: PairHost): Promise<FaultyDisk> => FaultyDisk.insert(lab, host, paths[host]);
  const faulty = kind === "faulty" ? { a: await insert("a"), b: await insert("b") } : undefined;
  const imageOn = (host: PairHost): string => faulty?.[host].storePath ?? lab.storageOf(host).contentOf(paths[host]);
  const images = { a: imageOn("a"), b: imageOn("b") };
  return { kind, guest: name, id, device: `vd${"abcdefgh".charAt(index)}`, paths, template, images, faulty };
}

/** Writes a random block to every MiB. Like the files of an operating system, most of them are never overwritten. */
function scatterData(path: string, flag: "w" | "r+", sizeBytes: number): void {
  const file = openSync(path, flag);
  ftruncateSync(file, sizeBytes);
  for (let offset = 0; offset < sizeBytes; offset += 2 ** 20) {
    writeSync(file, randomBytes(4096), 0, 4096, offset);
  }
  closeSync(file);
}
