/** Guest readiness checks, based on the serial log. */
import { existsSync, readFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { pairHosts, type PairHost, type PlacedGuest } from "./placement.ts";

/** Printed to the serial console once the guest's services listen. */
export const readyLine = "twinrun: guest ready";

/** Checks whether the guest finished booting on `host`. */
export function isReadyOn(guest: PlacedGuest, host: PairHost): boolean {
  const { serialLog } = guest.specs[host];
  return existsSync(serialLog) && readFileSync(serialLog, "latin1").includes(readyLine);
}

/** Waits until the guest's services listen, wherever it runs. */
export async function waitForGuest(guest: PlacedGuest, timeoutMs: number): Promise<void> {
  const logs = pairHosts.map((host) => guest.specs[host].serialLog);
  const deadlineMs = Date.now() + timeoutMs;
  while (!pairHosts.some((host) => isReadyOn(guest, host))) {
    if (Date.now() > deadlineMs) {
      const output = logs.map((path) => (existsSync(path) ? readFileSync(path, "latin1").slice(-2000) : "")).join("\n");
      throw new Error(`guest ${guest.name} is not ready after ${timeoutMs} ms; serial log:\n${output}`);
    }
    await sleep(50);
  }
}
