/** swtpm, the TPM 2.0 emulator, for a QEMU that runs without libvirt. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { closeSync, existsSync, mkdirSync, openSync, rmSync } from "node:fs";
import { Failure, messageOf } from "../../lib/failure.ts";
import { encodeQemuValues } from "../../lib/qemu-options.ts";

class SwtpmFailure extends Failure<{ readonly code: "SwtpmFailed" }> {}

type SwtpmOptions = {
  /** The directory of the TPM's state. It is created, but its parent is not: that may be a volume that is not mounted yet. */
  readonly directory: string;
  readonly socket: string;
  /** Receives errors only. A higher log level would print the VM's keys. */
  readonly logPath: string;
  readonly env: NodeJS.ProcessEnv;
};

const START_TIMEOUT_MS = 30_000;

/** The TPM backend `tpm0`, for a device such as `tpm-crb,tpmdev=tpm0`. */
export const listTpmArguments = (socket: string): readonly string[] => [
  ...["-chardev", `socket,${encodeQemuValues({ id: "tpm0-socket", path: socket })}`],
  ...["-tpmdev", "emulator,id=tpm0,chardev=tpm0-socket"],
];

/** Resolves when swtpm listens. It outlives this process, and exits with the QEMU that connects to it. */
export async function startSwtpm({ directory, socket, logPath, env }: SwtpmOptions): Promise<void> {
  const args = [
    ...["socket", "--tpm2", "--daemon", "--terminate"],
    ...["--tpmstate", `dir=${directory},mode=0600`],
    ...["--ctrl", `type=unixio,path=${socket},mode=0600`],
    ...["--log", `file=${logPath}`],
  ];
  const log = openSync(logPath, "a", 0o600);
  try {
    if (!existsSync(directory)) {
      mkdirSync(directory, { mode: 0o700 });
    }
    rmSync(socket, { force: true });
    const child = spawn("swtpm", args, { cwd: "/", env, stdio: ["ignore", log, log] });
    await once(child, "exit", { signal: AbortSignal.timeout(START_TIMEOUT_MS) });
    if (child.exitCode !== 0) {
      throw new Error(`it exited with ${String(child.signalCode ?? child.exitCode)}, see ${logPath}`);
    }
  } catch (cause) {
    const message = `cannot start the TPM (${messageOf(cause)}): install swtpm, and check that it may write to ${directory}`;
    throw new SwtpmFailure({ code: "SwtpmFailed" }, message, { cause });
  } finally {
    closeSync(log);
  }
}
