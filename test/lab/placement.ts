/**
 * Guest placement: the taps, disks and serial log of a guest on each host.
 *
 * Only the first host's disk has content. The other is empty and of equal size, because the pair must copy it.
 * Everything that must match on both sides (addresses, devices and their order) is defined here.
 */
import { randomFillSync } from "node:crypto";
import { closeSync, copyFileSync, mkdirSync, openSync, truncateSync, writeFileSync, writeSync } from "node:fs";
import { execFileSync, type ChildProcess } from "node:child_process";
import { join } from "node:path";
import {
  defaultDiskBytes,
  defaultOptions,
  guestNetworkBits,
  listGuestArguments,
  qemuBinary,
  tpmDirectoryOf,
  type GuestImage,
  type GuestKind,
  type GuestOptions,
  type GuestSpec,
} from "./guests.ts";
import { guestAddress, guestMac, type HostName, type Lab } from "./hosts.ts";
import { installTpmState, windowsDiskBytes, writeBootArguments } from "./windows-guest.ts";

export type PairHost = Extract<HostName, "a" | "b">;
export const pairHosts: readonly PairHost[] = ["a", "b"];
export const otherHost = (host: PairHost): PairHost => (host === "a" ? "b" : "a");

export type GuestRequest = {
  readonly name: string;
  readonly kind: GuestKind;
  readonly image: GuestImage;
  /** Distinguishes the guests of a lab: their addresses and taps come from it. From 0. */
  readonly index: number;
  readonly nicsCount?: number;
  readonly disksCount?: number;
  /** The size of each disk, instead of the default. */
  readonly diskBytes?: readonly number[];
  /** The indexes of the disks that are Block volumes. Needs a lab with `volatileCaches`. */
  readonly blockDisks?: readonly number[];
  readonly options?: Partial<Omit<GuestOptions, "firmware">>;
  /** The firmware's code and the variables to start with; each host gets a copy of the variables. */
  readonly firmware?: { readonly code: string; readonly variables: string };
};

export type PlacedGuest = {
  readonly name: string;
  readonly kind: GuestKind;
  readonly index: number;
  readonly address: string;
  readonly specs: Readonly<Record<PairHost, GuestSpec>>;
};

/** Creates taps and disks of a guest on both hosts; `firstHost` gets the disk with the content. */
export function placeGuest(lab: Lab, request: GuestRequest, firstHost: PairHost): PlacedGuest {
  const specs = { a: specifyGuest(lab, request, "a"), b: specifyGuest(lab, request, "b") };
  for (const host of pairHosts) {
    for (const { tap } of specs[host].nics) {
      lab.createTap(host, tap, specs[host].options.nicQueuesCount);
    }
    createDisks(specs[host], host === firstHost);
    for (const { path } of specs[host].disks.filter((_, index) => request.blockDisks?.includes(index) === true)) {
      lab.storageOf(host).addDevice(path);
    }
  }
  const tpmDirectory = tpmDirectoryOf(specs[firstHost]);
  if (tpmDirectory !== undefined && specs[firstHost].options.windows === true) {
    installTpmState(request.image, tpmDirectory);
  }
  const { name, kind, index } = request;
  return { name, kind, index, address: guestAddress(index), specs };
}

/** With 128 MiB some boots crash in the firmware before Linux starts. */
const UEFI_MEMORY_MIB = 256;

function specifyGuest(lab: Lab, request: GuestRequest, host: PairHost): GuestSpec {
  const { name, kind, image, index, nicsCount = 1, disksCount = 1, options = {}, firmware } = request;
  const directory = join(lab.diskDirectory(host), name);
  mkdirSync(directory, { recursive: true });
  const variables = join(directory, "variables.fd");
  if (firmware !== undefined) {
    copyFileSync(firmware.variables, variables);
  }
  return {
    name,
    kind,
    image,
    nics: Array.from({ length: nicsCount }, (_, nic) => ({
      tap: `tap${index}n${nic}`,
      mac: guestMac(index, nic),
      address: nic === 0 ? guestAddress(index) : `10.77.0.${100 + 10 * nic + index}`,
    })),
    disks: Array.from({ length: disksCount }, (_, disk) => ({
      id: `disk${disk}`,
      path: join(directory, `disk${disk}.raw`),
      sizeBytes:
        request.diskBytes?.[disk] ??
        (options.windows === true ? windowsDiskBytes : defaultDiskBytes[disk === 0 ? kind : "busybox"]),
    })),
    serialLog: join(lab.logDirectory, `${name}-${host}.serial`),
    options: {
      ...defaultOptions[kind],
      ...(firmware === undefined ? {} : { memoryMiB: Math.max(defaultOptions[kind].memoryMiB, UEFI_MEMORY_MIB) }),
      ...options,
      ...(firmware === undefined ? {} : { firmware: { code: firmware.code, variables } }),
    },
  };
}

function createDisks({ disks, image, nics, options }: GuestSpec, withContent: boolean): void {
  for (const [index, { path, sizeBytes }] of disks.entries()) {
    if (index === 0 && withContent && image.rootDisk !== undefined) {
      execFileSync("cp", ["--sparse=always", "--reflink=auto", image.rootDisk, path]);
      if (options.windows === true) {
        writeBootArguments(path, `twinrun.ip=${nics[0]?.address ?? ""}/${guestNetworkBits}`);
      }
    } else {
      writeFileSync(path, "", { flag: "w" });
    }
    truncateSync(path, sizeBytes);
    if (withContent && options.rereads === `vd${"abcdefgh".charAt(index)}`) {
      fillLastQuarter(path, sizeBytes);
    }
  }
}

/** Writes different data to every MiB, so that each read changes the guest's buffer. */
function fillLastQuarter(path: string, sizeBytes: number): void {
  const block = Buffer.alloc(2 ** 20);
  const file = openSync(path, "r+");
  for (let offset = (sizeBytes / 4) * 3; offset < sizeBytes; offset += block.length) {
    writeSync(file, randomFillSync(block), 0, block.length, offset);
  }
  closeSync(file);
}

/** Runs the guest on a host without any protection: the baseline of every comparison. */
export function startUnprotected(lab: Lab, guest: PlacedGuest, host: PairHost): ChildProcess {
  return lab.spawn(host, [qemuBinary, ...listGuestArguments(guest.specs[host])], {
    stdio: ["ignore", "ignore", "inherit"],
  });
}
