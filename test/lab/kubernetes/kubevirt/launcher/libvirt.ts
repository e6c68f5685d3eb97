/** libvirt in the pod: the daemon in session mode, and its domain through virsh. */
import { type ChildProcess, type ChildProcessWithoutNullStreams, spawn } from "node:child_process";
import { existsSync, mkdirSync, symlinkSync, writeFileSync } from "node:fs";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import { podPaths } from "../vmi.ts";

export const libvirtSocket = `${podPaths.libvirt}/virtqemud-sock`;
const uri = `qemu+unix:///session?socket=${libvirtSocket}`;

/** As in cmd/virt-launcher/qemu.conf, but for virtlogd: QEMU's own log is a plain file. */
const qemuConf = `stdio_handler = "file"
vnc_listen = "0.0.0.0"
vnc_tls = 0
namespaces = []
cgroup_controllers = []
remember_owner = 0
`;

/** Output of `virsh domstate --reason`, such as `paused` and `user`. */
export type DomainState = { readonly state: string; readonly reason: string };

/** Starts the daemon and waits until it answers. Debian has one daemon for all drivers; its socket gets KubeVirt's name too. */
export async function startLibvirt(): Promise<ChildProcess> {
  mkdirSync(`${podPaths.private}/libvirt`, { recursive: true });
  writeFileSync(`${podPaths.private}/libvirt/qemu.conf`, qemuConf);
  const daemon = spawn("libvirtd", [], { stdio: ["ignore", "inherit", "inherit"] });
  while (!existsSync(`${podPaths.libvirt}/libvirt-sock`)) {
    if (daemon.exitCode !== null) {
      throw new Error(`libvirtd ended with status ${daemon.exitCode}`);
    }
    await sleep(50);
  }
  symlinkSync("libvirt-sock", libvirtSocket);
  return daemon;
}

/**
 * Persistent virsh session. A process per command would take CPU time from the guests, and KubeVirt's launcher spawns none.
 */
class Virsh {
  readonly #child: ChildProcessWithoutNullStreams;
  #output = "";
  #count = 0;
  /** Serializes commands. */
  #last: Promise<unknown> = Promise.resolve();
  #onOutput: (() => void) | undefined;

  constructor() {
    this.#child = spawn("sh", ["-c", `exec virsh --quiet --connect '${uri}' 2>&1`], { stdio: "pipe" });
    this.#child.stdout.setEncoding("utf8").on("data", (part: string) => {
      this.#output += part;
      this.#onOutput?.();
    });
    this.#child.stdin.on("error", () => undefined); // The exit is reported to the caller.
    this.#child.once("close", () => this.#onOutput?.());
  }

  get hasExited(): boolean {
    return this.#child.exitCode !== null || this.#child.signalCode !== null;
  }

  run(args: readonly string[]): Promise<string> {
    const result = this.#last.then(() => this.#execute(args.map((arg) => `'${arg}'`).join(" ")));
    this.#last = result.catch(() => undefined);
    return result;
  }

  /** Without a terminal virsh echoes prompts and commands, of a long one only the end, and `echo` prints no newline. */
  async #execute(command: string): Promise<string> {
    this.#count += 1;
    const mark = `end-${this.#count}`;
    const end = `virsh # echo ${mark}\n${mark}`;
    this.#output = "";
    this.#child.stdin.write(`${command}\necho ${mark}\n`);
    while (!this.#output.includes(end)) {
      if (this.hasExited) {
        throw new Error(`virsh ended: ${this.#output}`);
      }
      await new Promise<void>((resolve) => (this.#onOutput = resolve));
    }
    const output = this.#output.slice(this.#output.indexOf("\n"), this.#output.indexOf(end)).trim();
    if (/^error: /m.test(output)) {
      throw new Error(`virsh ${command}: ${output}`);
    }
    return output;
  }
}

let virsh: Virsh | undefined;

/** Runs a virsh command and returns its output. Rejects with the output on failure. */
export function runVirsh(...args: string[]): Promise<string> {
  if (virsh === undefined || virsh.hasExited) {
    virsh = new Virsh();
  }
  return virsh.run(args);
}

/** A session of its own, so that a hung guest OS delays no other command. */
let agentVirsh: Virsh | undefined;

/** Queries the guest agent. Returns undefined if it does not respond. */
export async function readFreezeStatus(domain: string): Promise<string | undefined> {
  agentVirsh ??= new Virsh();
  const request = JSON.stringify({ execute: "guest-fsfreeze-status" });
  const reply = await agentVirsh.run(["qemu-agent-command", domain, "--timeout", "5", request]).catch(() => "");
  return /frozen|thawed/.exec(reply)?.[0];
}

/** Returns undefined if the domain was never started or has ended (KubeVirt does not retain domains). */
export async function readDomainState(domain: string): Promise<DomainState | undefined> {
  try {
    const match = /^(.*?) \((.*)\)$/.exec(await runVirsh("domstate", domain, "--reason"));
    return { state: match?.[1] ?? "unknown", reason: match?.[2] ?? "unknown" };
  } catch {
    return undefined;
  }
}

/** Every lifecycle event of the domain as its two words, such as `Suspended Paused`, until the daemon ends. */
export function watchDomainEvents(onEvent: (event: string) => void): ChildProcess {
  const child = spawn("virsh", ["--quiet", "--connect", uri, "event", "--all", "--loop"], {
    stdio: ["ignore", "pipe", "inherit"],
  });
  createInterface(child.stdout).on("line", (line) => {
    const match = /^event 'lifecycle' for domain '.*': (.*)$/.exec(line);
    if (match?.[1] !== undefined) {
      onEvent(match[1]);
    }
  });
  return child;
}
