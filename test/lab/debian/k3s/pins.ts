/** The releases that config/bundle/prepare-host.sh downloads, which the lab's internet therefore serves. */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { present } from "../../../../src/lib/assert.ts";

const ownScript = readFileSync(join(import.meta.dirname, "../../../../config/bundle/prepare-host.sh"), "utf8");

/** Returns a version, or the address of a release without its scheme. */
export function readHostPin(name: "k3s_version" | "multus_version" | "kubevirt" | "cdi", script = ownScript): string {
  return present(new RegExp(`^${name}=(?:https://)?(\\S+)$`, "m").exec(script)?.[1], `${name} in prepare-host.sh`);
}
