/** The environment in which `make bundle` works without public registries. */
import { execFileSync } from "node:child_process";
import { basename } from "node:path";
import { readEtcdImage } from "../../config/release/images.ts";
import { present } from "../../src/lib/assert.ts";
import { publishBaseImage } from "../lab/kubernetes/containerfile.ts";
import { provideTwinrunImages } from "../lab/kubernetes/images.ts";
import type { LoopbackRegistry } from "./loopback-registry.ts";

/** The lab's Debian is the base image, and its etcd gets the name of the chart's. */
export async function prepareBundleBuild(
  directory: string,
  registry: LoopbackRegistry,
  log: (line: string) => void,
): Promise<NodeJS.ProcessEnv> {
  const BASE_IMAGE = `${registry.host}/debian:trixie`;
  const env = { ...process.env, ...(await publishBaseImage(directory, BASE_IMAGE)), BASE_IMAGE };
  const etcd = (await provideTwinrunImages(log)).find((path) => basename(path).startsWith("etcd-"));
  const buildah = (...args: string[]): string => execFileSync("buildah", args, { env, encoding: "utf8" }).trim();
  buildah("tag", buildah("pull", "--quiet", `docker-archive:${present(etcd, "the lab's etcd")}`), readEtcdImage());
  return env;
}
