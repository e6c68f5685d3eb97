/** The chart of a release, and the install file that is rendered from it. */
import { spawnSync } from "node:child_process";
import { cpSync, globSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { requireProgram } from "../../test/lab/kubernetes/programs.ts";
import { ReleaseFailure, run } from "./commands.ts";
import type { PushedImage } from "./images.ts";
import { isLoopback } from "./registry.ts";
import { checkout, readVersion } from "./version.ts";

export const findHelm = (): string => requireProgram("helm");
const tlsFlags = (registry: string): string[] => (isLoopback(registry) ? ["--plain-http"] : []);

/** The arguments by which Helm finds a published chart. */
export function locateChart(registry: string, version: string): string[] {
  return [`oci://${registry}/charts/twinrun`, "--version", version, ...tlsFlags(registry)];
}

/** Nodes cache images by tag, so a published version must never be replaced. */
export function requireUnpublished(registry: string, version: string): void {
  const args = ["show", "chart", ...locateChart(registry, version)];
  const { status, stderr } = spawnSync(findHelm(), args, { encoding: "utf8" });
  if (status === 0) {
    throw new ReleaseFailure(
      { code: "AlreadyReleased" },
      `${registry} already has ${version}: raise version in package.json and run make generate`,
    );
  }
  // Some registries deny access to a repository that does not exist yet. If the credentials are wrong, the push fails too.
  if (!/not found|name unknown|denied|unauthorized/i.test(stderr)) {
    throw new ReleaseFailure({ code: "CommandFailed" }, `cannot read from REGISTRY ${registry}: ${stderr.trim()}`);
  }
}

/**
 * Returns the archive of a chart whose default images are in `registry`. They are named by tag: `helm upgrade --reuse-values` would
 * carry a digest over to the next release.
 */
export function packageChart(registry: string, scratch: string): string {
  const chart = join(scratch, "chart");
  cpSync(join(checkout, "charts/twinrun"), chart, { recursive: true });
  const hostPattern = registry.replace(/\/.*/, "").replaceAll(".", "[.]");
  for (const name of globSync("**/*.{yaml,tpl,md}", { cwd: chart })) {
    const text = readFileSync(join(chart, name), "utf8")
      .replaceAll(/(docker[.]io|registry[.]example)\/twinrun\//g, `${registry}/`)
      // The hosts that global.imageRegistry replaces.
      .replaceAll("^(docker[.]io|", `^(${hostPattern}|docker[.]io|`);
    writeFileSync(join(chart, name), text);
  }
  run(findHelm(), ["package", chart, "--destination", scratch]);
  return join(scratch, `twinrun-${readVersion()}.tgz`);
}

export function pushChart(archive: string, registry: string): void {
  run(findHelm(), ["push", archive, `oci://${registry}/charts`, ...tlsFlags(registry)]);
}

/** Without Helm's hooks: kubectl would run them at once, the one that cleans up after an uninstall included. */
export function renderInstallYaml(
  archive: string,
  images: readonly Pick<PushedImage, "valuesKey" | "digest">[],
): string {
  const digests = images.map(({ valuesKey, digest }) => `--set=${valuesKey}.digest=${digest}`);
  const objects = run(findHelm(), ["template", "twinrun", archive, "--namespace=twinrun", "--no-hooks", ...digests]);
  return [
    `# Twinrun ${readVersion()}: kubectl apply --filename install.yaml`,
    readFileSync(join(checkout, "config/kustomize/base/namespace.yaml"), "utf8").trim(),
    objects.replaceAll("app.kubernetes.io/managed-by: Helm", "app.kubernetes.io/managed-by: kubectl"),
    "",
  ].join("\n");
}
