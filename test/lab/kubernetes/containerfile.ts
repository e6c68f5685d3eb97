/** Images as users build them, from config/image/Containerfile. */
import { spawn } from "node:child_process";
import { join } from "node:path";
import { collectOutput } from "../command-output.ts";

/** `names`: the name of each image, by its target. Returns the docker-archives, which it leaves in `directory`. */
export async function buildContainerfile(
  directory: string,
  names: Readonly<Record<string, string>>,
): Promise<readonly string[]> {
  const targets = Object.entries(names).map(([target, name]) => `${target}=${name}`);
  await runScript(directory, ...targets);
  return Object.keys(names).map((target) => join(directory, `${target}.tar`));
}

/** Pushes the lab's Debian to a registry on loopback. Returns the environment in which buildah builds as it does above. */
export async function publishBaseImage(directory: string, name: string): Promise<NodeJS.ProcessEnv> {
  await runScript(directory, "--base", name);
  return { CONTAINERS_STORAGE_CONF: join(directory, "storage.conf"), BUILDAH_ISOLATION: "chroot" };
}

async function runScript(...scriptArgs: string[]): Promise<void> {
  const args = [join(import.meta.dirname, "containerfile.sh"), ...scriptArgs];
  await collectOutput(spawn("bash", args, { stdio: ["ignore", "pipe", "pipe"] }), args, "here");
}
