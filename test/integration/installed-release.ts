/** The programs of the lab's hosts, which a test upgrades and rolls back. */
import { rmSync, symlinkSync } from "node:fs";
import { join } from "node:path";
import { listEarlierReleases } from "../../config/release/tags.ts";
import { present } from "../../src/lib/assert.ts";
import { buildSourceTree } from "../e2e/releases.ts";
import type { Lab } from "../lab/hosts.ts";
import { checkout } from "../runner/shard.ts";

/** The only release that this one replicates with, and can be rolled back to. */
export const PREVIOUS_RELEASE = present(listEarlierReleases().at(-1), "a release").name;

export type InstalledRelease = "current" | "earlier";

export const sourceTreeOf = (lab: Lab, release: InstalledRelease): string =>
  release === "earlier" ? join(lab.diskDirectory("q"), "earlier") : checkout;

export const buildEarlierRelease = (lab: Lab, commit: string): void =>
  buildSourceTree(commit, sourceTreeOf(lab, "earlier"));

/** Selects the release of the agents that start from now on. Returns the cluster's `sourceTree`, which never changes. */
export function installOnHosts(lab: Lab, release: InstalledRelease): string {
  const path = join(lab.diskDirectory("q"), "installed");
  rmSync(path, { force: true });
  symlinkSync(sourceTreeOf(lab, release), path);
  return path;
}
