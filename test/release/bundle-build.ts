/** The environment in which `make bundle` works without public registries. */
import { execFileSync } from "node:child_process";
import { publishBaseImage } from "../lab/kubernetes/containerfile.ts";
import { provideEtcdImage } from "../lab/kubernetes/program-image.ts";
import type { LoopbackRegistry } from "./loopback-registry.ts";

/** The lab's Debian is the base image, and buildah already has the chart's etcd. */
export async function prepareBundleBuild(
  directory: string,
  registry: LoopbackRegistry,
  log: (line: string) => void,
): Promise<NodeJS.ProcessEnv> {
  const BASE_IMAGE = `${registry.host}/debian:trixie`;
  const env = { ...process.env, ...(await publishBaseImage(directory, BASE_IMAGE)), BASE_IMAGE };
  execFileSync("buildah", ["pull", "--quiet", `docker-archive:${await provideEtcdImage(log)}`], { env });
  return env;
}
