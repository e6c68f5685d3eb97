/**
 * Boot test: starts a guest in an isolated network, watches it until the result is known, and terminates QEMU. Writes
 * go to overlays that the caller owns.
 */
import { mkdirSync, openSync, closeSync, fstatSync, readFileSync, readSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { QmpClient } from "../../../platform/qemu/qmp-client.ts";
import { sleep } from "../../../platform/telemetry/sleep.ts";
import {
  type BootObservations,
  type BootVerdict,
  evaluateBoot,
  evaluateResume,
  readConsole,
  recordReset,
  type BootCriteria,
} from "./boot-verdict.ts";
import { GuestAgentProbe } from "./guest-agent.ts";
import { listMachineArguments, MACHINE_FILES, type MachinePlan } from "./machine-arguments.ts";
import type { LoadedGuest } from "./memory-load.ts";
import { terminateRecoveryQemu, launchQemu, QemuStartFailure, readRecoveryQemuLog } from "./qemu-process.ts";
import { TestNetwork } from "./test-network.ts";
import { shareWithQemu } from "./qemu-sandbox.ts";

export type BootTestOptions = {
  readonly plan: Omit<MachinePlan, "network" | "consoleLog">;
  readonly binary: string;
  readonly workDirectory: string;
  readonly proof?: (BootCriteria & { readonly address?: string | undefined }) | undefined;
  readonly timeoutSeconds: number;
  readonly signal: AbortSignal;
  /** A guest with its memory loaded, which is resumed instead of booted. */
  readonly loaded?: LoadedGuest | undefined;
};

export type BootReport = BootVerdict & {
  readonly durationSeconds: number;
  /** The tail of the serial console's output. */
  readonly lastLines: string;
  /** PNG. */
  readonly screenshot?: Buffer | undefined;
};

const POLL_INTERVAL_MS = 500;
const CONSOLE_BYTES_MAX = 256 * 1024;
const LAST_LINES = 40;

/** Rejects only when `signal` aborts. A failed launch is a test result. */
export async function testBoot(options: BootTestOptions): Promise<BootReport> {
  const { plan, proof, signal, loaded } = options;
  const { directory, machine } = plan;
  const startedMs = performance.now();
  const consoleLog = testConsoleOf(directory);
  if (loaded === undefined) {
    mkdirSync(directory, { recursive: true, mode: 0o700 });
    rmSync(consoleLog, { force: true });
  }
  const macs = machine.nics.map(({ mac }) => mac);
  const network = await TestNetwork.open(join(directory, "lan.sock"), { macs, ...proof });
  try {
    const qmp = loaded?.qmp ?? (await launch(options, network.path));
    await (loaded?.resume() ?? qmp.execute("cont", {}));
    const verdict = await watch(qmp, { options, network, consoleLog, startedMs });
    const screenshot = await takeScreenshot(qmp, plan.sandbox?.root ?? directory);
    await terminateRecoveryQemu(directory, qmp);
    signal.throwIfAborted();
    return { ...verdict, durationSeconds: secondsSince(startedMs), lastLines: readLastLines(consoleLog), screenshot };
  } catch (error) {
    await terminateRecoveryQemu(directory);
    if (!(error instanceof QemuStartFailure)) {
      throw error;
    }
    return { result: "Failed", message: error.message, durationSeconds: secondsSince(startedMs), lastLines: "" };
  } finally {
    network.close();
  }
}

export const testConsoleOf = (directory: string): string => join(directory, "console.log");

function launch({ plan, binary, workDirectory }: BootTestOptions, socket: string): Promise<QmpClient> {
  const { directory } = plan;
  const network = { tag: "isolated", socket } as const;
  const args = listMachineArguments({ ...plan, consoleLog: testConsoleOf(directory), network });
  // Without -S the VM would run before QEMU has dropped root.
  return launchQemu({ binary, args: [...args, "-S"], directory, workDirectory, isNiced: true, tpm: plan.tpm });
}

type WatchContext = {
  readonly options: BootTestOptions;
  readonly network: TestNetwork;
  readonly consoleLog: string;
  readonly startedMs: number;
};

async function watch(qmp: QmpClient, { options, network, consoleLog, startedMs }: WatchContext): Promise<BootVerdict> {
  const { plan, proof, timeoutSeconds, signal, loaded } = options;
  const agent = new GuestAgentProbe(join(plan.directory, MACHINE_FILES.agent));
  let seen: Pick<BootObservations, "hasPanicked" | "stopReason"> = { hasPanicked: false };
  let rebootTimesMs: readonly number[] = [];
  const unsubscribe = qmp.onEvent(({ event }) => {
    if (event === "RESET") {
      rebootTimesMs = recordReset(rebootTimesMs, performance.now());
    }
    seen = {
      hasPanicked: seen.hasPanicked || event === "GUEST_PANICKED",
      stopReason: event === "SHUTDOWN" ? "the VM powered itself off" : seen.stopReason,
    };
  });
  try {
    for (;;) {
      const seconds = secondsSince(startedMs);
      const observed: BootObservations = {
        ...seen,
        resetsCount: rebootTimesMs.length,
        stopReason: qmp.isOpen ? seen.stopReason : `QEMU exited: ${readRecoveryQemuLog(plan.directory)}`,
        console: readConsole(readTail(consoleLog)),
        hasAgentResponded: agent.hasResponded,
        portState: network.portState,
        timedOutAfterSeconds: seconds < timeoutSeconds ? undefined : timeoutSeconds,
      };
      const verdict = loaded === undefined ? evaluateBoot(observed, proof) : evaluateResume(observed, seconds);
      if (verdict !== undefined || signal.aborted) {
        return verdict ?? { result: "Unknown", message: "the test was aborted" };
      }
      await sleep(POLL_INTERVAL_MS, signal);
    }
  } finally {
    unsubscribe();
    agent.close();
  }
}

const secondsSince = (startedMs: number): number => Math.round((performance.now() - startedMs) / 100) / 10;

async function takeScreenshot(qmp: QmpClient, directory: string): Promise<Buffer | undefined> {
  const filename = join(directory, "screen.png");
  try {
    writeFileSync(filename, "", { mode: 0o600 });
    await shareWithQemu(filename);
    await qmp.execute("screendump", { filename, format: "png" });
    return readFileSync(filename);
  } catch {
    return undefined; // The screenshot is optional, and QEMU may be built without PNG.
  } finally {
    rmSync(filename, { force: true });
  }
}

const readLastLines = (path: string): string =>
  readConsole(readTail(path)).trimEnd().split("\n").slice(-LAST_LINES).join("\n");

function readTail(path: string): string {
  let file: number | undefined;
  try {
    file = openSync(path, "r");
    const { size } = fstatSync(file);
    const tail = Buffer.alloc(Math.min(size, CONSOLE_BYTES_MAX));
    readSync(file, tail, 0, tail.length, size - tail.length);
    return tail.toString("utf8");
  } catch {
    return "";
  } finally {
    if (file !== undefined) {
      closeSync(file);
    }
  }
}
