import { cpSync, rmSync } from "node:fs";
import { join } from "node:path";
import type { Platform } from "./platform.ts";

/** Copies the logs of all existing pods to build/logs/NAME before the lab deletes them. Returns that directory. */
export function savePodLogs({ lab }: Platform, name: string): string {
  const directory = join(import.meta.dirname, "../../build/logs", name);
  rmSync(directory, { recursive: true, force: true });
  for (const node of lab.nodeNames) {
    cpSync(lab.node(node).diskPath("/var/log/pods"), join(directory, node), { recursive: true });
  }
  return directory;
}
