/**
 * Processes of a load check: a scratch QEMU and its swtpm, started from the same programs as the replica's.
 *
 * On a plain host the programs and their arguments are the administrator's. In a pod the tenant controls the arguments and the
 * state, so the program runs in the pod's file system, but without a network, without privileges, and as a user of its own, so
 * that no process of the pod can attach to it.
 */
import { type ChildProcess, spawn, type StdioPipe } from "node:child_process";
import { setPriority } from "node:os";
import { basename } from "node:path";
import type { Stream } from "node:stream";
import { readLink, readUser } from "../linux/linux-process.ts";

/** The process whose program is started again. `qemuRoot` is "/" outside pods. */
export type ScratchOrigin = { readonly pid: number; readonly qemuRoot: string };

export type ScratchStart = {
  readonly origin: ScratchOrigin;
  readonly args: readonly string[];
  /** The descriptors from 3 on. */
  readonly descriptors: readonly (StdioPipe | "ignore" | Stream | number)[];
  /** A directory that {@link SCRATCH_UID} may write to. */
  readonly directory?: string;
  /** On a plain host: the configured program, for a QEMU that a wrapper has started through another executable. */
  readonly wrapper?: string | undefined;
};

/** Belongs to no account. */
export const SCRATCH_UID = 65_533;
const OUTPUT_CHARACTERS_MAX = 8_192;
const SANDBOX = "on,obsolete=deny,elevateprivileges=deny,spawn=deny,resourcecontrol=deny";

export const listSandboxArguments = ({ qemuRoot }: ScratchOrigin): readonly string[] =>
  qemuRoot === "/" ? [] : ["-sandbox", SANDBOX];

export class ScratchProcess {
  readonly child: ChildProcess;
  /** Resolves when the process has ended or could not be started. */
  readonly ended: Promise<void>;
  #output = "";

  constructor(start: ScratchStart) {
    const command = start.origin.qemuRoot === "/" ? listHostCommand(start) : listPodCommand(start);
    const [program = "", ...args] = [...command, ...start.args];
    // The engine's marker lets the next agent find a process that has outlived its engine.
    const { PATH, TWINRUN_ENGINE } = process.env;
    this.child = spawn(program, args, {
      cwd: start.directory ?? "/",
      stdio: ["ignore", "ignore", "pipe", ...start.descriptors],
      env: { PATH, TWINRUN_ENGINE },
    });
    this.child.stderr?.on("data", (chunk: Buffer) => this.#record(chunk.toString()));
    this.ended = new Promise((resolve) => {
      this.child.once("exit", () =>
        this.child.stderr?.closed === false ? this.child.stderr.once("close", resolve) : resolve(),
      );
      this.child.on("error", (error) => {
        this.#record(error.message);
        resolve();
      });
    });
    lowerPriority(this.child);
  }

  /** The first error that the process has printed. Later lines only report its consequences. */
  get error(): string | undefined {
    return this.#output
      .split("\n")
      .map((line) => line.replace(/^\S+: /, "").trim())
      .find((line) => line !== "" && !/warning:|inconsistent with Host index|vmdescription/.test(line));
  }

  /** True if a signal from outside has ended it. QEMU catches SIGTERM, SIGINT and SIGHUP, and reports them. */
  get wasKilled(): boolean {
    return this.child.signalCode === "SIGKILL" || this.#output.includes("terminating on signal");
  }

  async kill(): Promise<void> {
    this.child.kill("SIGKILL");
    await this.ended;
    this.child.stdio.forEach((stream) => stream?.destroy());
  }

  #record(text: string): void {
    this.#output = (this.#output + text).slice(0, OUTPUT_CHARACTERS_MAX);
  }
}

/** A child inherits the engine's high priority, and would delay the heartbeats of other engines. */
function lowerPriority({ pid }: ChildProcess): void {
  try {
    if (pid !== undefined) {
      setPriority(pid, 0);
    }
  } catch {
    // It has ended already.
  }
}

const readExecutable = (pid: number): string => (readLink(`/proc/${pid}/exe`) ?? "").replace(/ \(deleted\)$/, "");

/** The process's link is run instead of its path, which leads to another version after a package upgrade. */
function listHostCommand({ origin: { pid }, wrapper }: ScratchStart): readonly string[] {
  const isWrapped = wrapper !== undefined && !basename(readExecutable(pid)).startsWith("qemu-");
  return ["setpriv", "--pdeathsig", "KILL", isWrapped ? wrapper : `/proc/${pid}/exe`];
}

function listPodCommand({ origin: { pid, qemuRoot }, directory }: ScratchStart): readonly string[] {
  const executable = readExecutable(pid);
  const name = basename(executable);
  // The pod can replace files outside of /usr, such as the copy of QEMU that it runs.
  const stock = name === "qemu-kvm" ? "/usr/libexec/qemu-kvm" : `/usr/bin/${name}`;
  // The group of QEMU's user may open /dev/kvm.
  const gid = readUser(pid)?.gid ?? 0;
  return [
    ...["unshare", "--net", "--ipc", "setpriv", "--no-new-privs"],
    ...["nsenter", `--target=${pid}`, "--mount", "--root", `--wd=${directory ?? qemuRoot}`],
    ...[`--setuid=${SCRATCH_UID}`, `--setgid=${gid === 0 ? SCRATCH_UID : gid}`],
    executable.startsWith("/usr/") ? executable : stock,
  ];
}
