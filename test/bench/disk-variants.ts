/** The VMs that native-disk.ts compares. Each is a native guest in a lab of its own, on a real disk with cache=none. */
import { execFileSync } from "node:child_process";
import { existsSync, mkdirSync, mkdtempSync, rmSync } from "node:fs";
import { join } from "node:path";
import { present } from "../../src/lib/assert.ts";
import type { AvailabilityMode } from "../../src/replication/core/messages.ts";
import { buildSourceTree } from "../e2e/releases.ts";
import type { Cluster } from "../lab/cluster.ts";
import { createLab, type Lab, removeLabsOnSignal, runCommand } from "../lab/hosts.ts";
import { cachePath } from "../lab/images.ts";
import { pairHosts, type PlacedGuest } from "../lab/placement.ts";
import type { Bench } from "./bench.ts";
import { buildNativeGuest, NATIVE_NAME, placeNativeGuestOnDisk } from "./native-guest.ts";
import { startMirror, startStockQemu } from "./qemu-peers.ts";

/** `off` and `on` are this checkout, without and with `durableCommits`. The baseline has them if its release does. */
export const VARIANTS = ["unprotected", "mirror", "baseline", "off", "on"] as const;
export type Variant = (typeof VARIANTS)[number];

export type DiskSetup = {
  readonly variants: readonly Variant[];
  readonly mode: AvailabilityMode;
  readonly nativeAio: boolean;
  /** A directory on another device, for the disks of host B. */
  readonly standbyDirectory: string | undefined;
};

/** `libraries` has the native guest with the shim of each source tree, so that it is compiled once. */
type SharedSetup = DiskSetup & { readonly baselineTree: string; readonly libraries: Map<string, string> };

export type DiskVm = {
  readonly variant: Variant;
  readonly lab: Lab;
  readonly guest: PlacedGuest;
  readonly cluster?: Cluster;
  readonly qemuPid: number;
  /** The primary's and the standby's, if it is protected. */
  readonly enginePids: readonly number[];
};

/** Unlike /tmp, it is never in memory. */
const DISK_BASE = "/var/tmp";
const checkout = join(import.meta.dirname, "../..");
/** VMs that boot at once can starve an engine, and a failover would invalidate the comparison. */
const failover = { detectionTimeoutMs: 5000 };

export async function withDiskVms<Result>(
  bench: Bench,
  setup: DiskSetup,
  measure: (vms: readonly DiskVm[]) => Promise<Result>,
): Promise<Result> {
  // Its installation blocks this process for longer than a starting QEMU is waited for.
  const baselineTree = setup.variants.includes("baseline") ? provideBaseline(bench.baseline) : checkout;
  const restoreSignals = removeLabsOnSignal();
  const labs = new Map<Variant, Lab>();
  try {
    for (const variant of setup.variants) {
      labs.set(variant, await createLab({ log: bench.log, diskBase: DISK_BASE, idSuffix: `_${labs.size}` }));
    }
    const shared = { ...setup, baselineTree, libraries: new Map<string, string>() };
    const starts = [...labs].map(([variant, lab]) => startVm(bench, lab, variant, shared));
    return await measure(await Promise.all(starts));
  } finally {
    await Promise.all([...labs.values()].map((lab) => lab.destroy()));
    restoreSignals();
  }
}

export function describeDevices({ standbyDirectory = DISK_BASE }: Pick<DiskSetup, "standbyDirectory">): string {
  const [primary, standby] = [DISK_BASE, standbyDirectory].map((path) =>
    execFileSync("findmnt", ["--noheadings", "--first-only", "--output", "SOURCE", "--target", path]).toString().trim(),
  );
  return primary === standby
    ? `the standby has no device of its own, and shares ${primary} with the primary (see --standby-directory)`
    : `the primary is on ${primary}, and the standby on ${standby}`;
}

async function startVm(bench: Bench, lab: Lab, variant: Variant, setup: SharedSetup): Promise<DiskVm> {
  if (setup.standbyDirectory !== undefined) {
    mountStandbyVolume(lab, setup.standbyDirectory);
  }
  const guest = placeNativeGuestOnDisk(bench, lab, { directDisk: true, nativeAio: setup.nativeAio });
  if (variant === "unprotected" || variant === "mirror") {
    const source = await startStockQemu(lab, guest, "a", {
      LD_PRELOAD: buildNativeGuest(lab),
      TWINRUN_GUEST: NATIVE_NAME,
      TWINRUN_RUN_DIRECTORY: lab.runDirectory("a"),
    });
    await bench.waitForServices(lab, guest);
    if (variant === "mirror") {
      await startMirror(lab, guest, source);
    }
    source.monitor.close();
    return { variant, lab, guest, qemuPid: present(source.qemu.pid, "QEMU"), enginePids: [] };
  }
  const sourceTree = variant === "baseline" ? setup.baselineTree : checkout;
  const shim = setup.libraries.get(sourceTree) ?? buildNativeGuest(lab, sourceTree);
  setup.libraries.set(sourceTree, shim);
  const checkpoint = { durableCommits: variant !== "off" };
  const cluster = await bench.protect(lab, [guest], { mode: setup.mode, checkpoint, failover, sourceTree, shim });
  const { sides } = await cluster.readGuest(NATIVE_NAME);
  const enginePids = pairHosts.map((host) => present(sides[host]?.enginePid, "an engine"));
  return { variant, lab, guest, cluster, qemuPid: present(sides.a?.qemu, "QEMU").pid, enginePids };
}

/** Later runs reuse it. The shim is built last, and the packages may be a link to a checkout that is gone. */
function provideBaseline(commit: string): string {
  const tree = join(cachePath(), `baseline-${commit}`);
  if (!["build/twinrun-shim.so", "node_modules"].every((path) => existsSync(join(tree, path)))) {
    rmSync(tree, { recursive: true, force: true });
    buildSourceTree(commit, tree);
  }
  return tree;
}

function mountStandbyVolume(lab: Lab, directory: string): void {
  const [volume, point] = [mkdtempSync(join(directory, "twinrun-bench-")), join(lab.diskDirectory("b"), NATIVE_NAME)];
  process.once("exit", () => rmSync(volume, { recursive: true, force: true }));
  mkdirSync(point);
  runCommand(["mount", "--bind", volume, point]);
}
