/**
 * `make bundle`: writes everything that an installation without a registry needs to build/bundle. It publishes nothing, so it needs
 * neither a clean checkout nor a tag. See docs/development/releasing.md.
 */
import { spawnSync } from "node:child_process";
import { copyFileSync, cpSync, mkdirSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { findHelm, packageChart } from "./chart.ts";
import { run, runBuild, writeChecksums } from "./commands.ts";
import { buildImages, pullImage, writeImageArchive } from "./images.ts";
import { readEtcdImage } from "./pins.ts";
import { checkout, readVersion } from "./version.ts";

/** Not a public name: a node that lacks the images must not pull a stranger's. */
const REGISTRY = "localhost/twinrun";

const { values: flags } = parseArgs({ options: { "base-image": { type: "string" } } });

/** Empty in an unpacked source archive. */
function describeCommit(): string {
  const args = ["describe", "--always", "--dirty", "--abbrev=40", "--exclude=*"];
  return spawnSync("git", args, { cwd: checkout, encoding: "utf8" }).stdout.trim();
}

function writeBundle(scratch: string): void {
  const version = readVersion();
  const etcd = readEtcdImage();
  pullImage(etcd);
  const images = buildImages({ registry: REGISTRY, version, commit: describeCommit() }, flags["base-image"]);
  const chart = packageChart(REGISTRY, scratch);
  const packages = join(scratch, "packages");
  run("bash", ["config/tools/packages.sh", packages, chart]);

  const bundle = join(scratch, "bundle");
  mkdirSync(bundle);
  const names = [...images.map(({ repository, tag }) => `${repository}:${tag}`), etcd];
  const digests = writeImageArchive(names, join(bundle, "images.tar"), scratch);
  writeFileSync(join(bundle, "images.txt"), [...digests].map(([name, digest]) => `${name} ${digest}\n`).join(""));
  const plugin = `kubectl-twinrun-${version}-linux-${process.arch === "x64" ? "amd64" : process.arch}.tar.gz`;
  copyFileSync(join(packages, "krew", plugin), join(bundle, plugin));
  copyFileSync(join(packages, `npm/twinrun-${version}.tgz`), join(bundle, `twinrun-${version}.tgz`));
  copyFileSync(chart, join(bundle, `twinrun-chart-${version}.tgz`));
  copyFileSync(findHelm(), join(bundle, "helm"));
  cpSync(join(checkout, "config/bundle"), bundle, { recursive: true });
  writeChecksums(bundle, ["web.yaml"]);

  const output = join(checkout, "build/bundle");
  rmSync(output, { recursive: true, force: true });
  renameSync(bundle, output);
  process.stdout.write(`\nThe bundle of ${version} is in build/bundle. Continue with docs/guides/two-servers.md.\n`);
}

runBuild("bundle", writeBundle);
