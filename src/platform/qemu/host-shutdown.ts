/**
 * Shutdown of a VM together with its host. A VM outlives the service that has started it, so systemd would end its QEMU without a
 * word to the guest OS, which loses what it has cached.
 */
import { execFile } from "node:child_process";
import { setTimeout as sleep } from "node:timers/promises";
import { monotonicMs } from "../telemetry/clock.ts";
import type { Log } from "../telemetry/log.ts";
import { queryMonitor, readRunState } from "./qmp-query.ts";

/** TimeoutStopSec of the agent's and the vault's units allows for it. */
const SHUTDOWN_MS_MAX = 180_000;
const RESPONSE_MS_MAX = 10_000;
const POLL_MS = 250;
/** A guest OS that is still booting misses a press. */
const POLLS_PER_PRESS = 20;
const PRESS = { execute: "system_powerdown", id: "press", timeoutMs: RESPONSE_MS_MAX, receivedBytesMax: 65_536 };

/** True while systemd reboots the host or powers it off. False without systemd. */
export function isHostStopping(): Promise<boolean> {
  return new Promise((resolve) => {
    // Its exit status is not 0 in that state.
    execFile("systemctl", ["is-system-running"], { timeout: RESPONSE_MS_MAX }, (_, stdout) => {
      resolve(stdout.trim() === "stopping");
    });
  });
}

/**
 * Presses the power button, and resolves when the VM has stopped or its time is up. No other client may have the monitor.
 * A paused VM is never resumed, because another host may run it.
 */
export async function shutDownGuest(qmpPath: string, log: Log, timeoutMs = SHUTDOWN_MS_MAX): Promise<void> {
  const deadlineMs = monotonicMs() + timeoutMs;
  for (let count = 0; (await readRunState(qmpPath, RESPONSE_MS_MAX)) === "running"; count += 1) {
    if (monotonicMs() > deadlineMs) {
      log.error({ timeoutMs }, "the VM has not shut down, and loses its power with this host");
      return;
    }
    if (count % POLLS_PER_PRESS === 0) {
      log.warn({}, "this host is shutting down, so the VM is asked to shut down");
      // The next poll finds a QEMU that has exited.
      await queryMonitor(qmpPath, PRESS).catch(() => undefined);
    }
    await sleep(POLL_MS);
  }
}
