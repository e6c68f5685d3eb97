import { cpSync, rmSync } from "node:fs";
import { join } from "node:path";
import { type Platform } from "./platform.ts";

/** Copies the logs of all existing pods to build/logs/NAME before the lab deletes them. Returns that directory. */
export function keepPodLogs({ lab }: Platform, name: string): string {
  const folder = join(import.meta.dirname, "../../build/logs", name);
  rmSync(folder, { recursive: true, force: true });
  for (const node of lab.nodeNames) {
    cpSync(lab.node(node).diskPath("/var/log/pods"), join(folder, node), { recursive: true });
  }
  return folder;
}
