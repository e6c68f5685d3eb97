/** CPU starvation of lab processes, by competing work on their CPU or by a cgroup limit. */
import type { ChildProcess } from "node:child_process";
import { existsSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { present } from "../../../src/lib/assert.ts";
import { type Lab, runCommand } from "../../lab/hosts.ts";

const LOOP = "while :; do :; done";
/** Works and rests in turns, each for 0.1 to 0.9 s. */
const BURSTS = `while :; do timeout 0.$((RANDOM % 9 + 1)) sh -c '${LOOP}'; sleep 0.$((RANDOM % 9 + 1)); done`;
/** Kubernetes' period. */
const QUOTA_PERIOD_US = 100_000;

/** The CPUs that this process may use, as taskset takes them: 0-3,6. */
const readAllowedCpus = (): string =>
  present(/^Cpus_allowed_list:\s*(\S+)/m.exec(readFileSync("/proc/self/status", "utf8"))?.[1], "a list of CPUs");

/** The CPU on which a confined process meets its competitors. */
const findContested = (): string => present(readAllowedCpus().split(/[,-]/).at(-1), "a CPU");

/** Confines all threads of a process to one CPU, until the returned function is called. */
export function confine(pid: number): () => void {
  const allow = (cpus: string): void => {
    runCommand(["taskset", "--all-tasks", "--cpu-list", "--pid", cpus, String(pid)]);
  };
  allow(findContested());
  return () => {
    allow(readAllowedCpus());
  };
}

/** Starts busy loops on the CPU of {@link confine}. Returns a function that stops them. */
export function compete(lab: Lab, loopsCount: number): () => void {
  const command = ["taskset", "--cpu-list", findContested(), "sh", "-c", LOOP];
  const loops = Array.from({ length: loopsCount }, () => startWork(lab, command));
  return () => {
    loops.forEach((loop) => loop.kill("SIGKILL"));
  };
}

/** Neighbours that use one core on average, anything from none to two at a time. They end with the lab. */
export function startBusyNeighbours(lab: Lab): void {
  startWork(lab, ["bash", "-c", BURSTS]);
  startWork(lab, ["bash", "-c", BURSTS]);
}

/** A recorder that is killed with -9 must not leave loops that burn until the next lab removes them. */
const startWork = (lab: Lab, command: readonly string[]): ChildProcess =>
  lab.spawn("a", ["setpriv", "--pdeathsig", "KILL", ...command], { stdio: "ignore" });

/** A child cgroup of this process's cgroup, with a CPU limit like that of a pod. */
export class LimitedGroup {
  /** The path within the hierarchy. A lab that is given this name removes the group. */
  readonly name: string;
  readonly #isVersion1 = existsSync("/sys/fs/cgroup/cpu/cpu.cfs_quota_us");
  readonly #path: string;

  constructor(purpose: string) {
    const line = this.#isVersion1 ? /^\d+:(?:[^:\n]*,)?cpu(?:,[^:\n]*)?:(.*)$/m : /^0::(.*)$/m;
    const own = present(line.exec(readFileSync("/proc/self/cgroup", "utf8"))?.[1], "a CPU cgroup");
    this.name = join(own, `twinrun-recorder-${process.pid}-${purpose}`);
    this.#path = join(this.#isVersion1 ? "/sys/fs/cgroup/cpu" : "/sys/fs/cgroup", this.name);
  }

  /** Moves the process into the group, until the returned function is called. */
  admit(pid: number): () => void {
    const isNew = mkdirSync(this.#path, { recursive: true }) !== undefined;
    if (isNew && !this.#isVersion1) {
      // The parent has processes of its own, and version 2 gives a controller to the children of such only if they are threaded.
      writeFileSync(join(this.#path, "cgroup.type"), "threaded");
      writeFileSync(join(this.#path, "../cgroup.subtree_control"), "+cpu");
    }
    writeFileSync(join(this.#path, "cgroup.procs"), String(pid));
    return () => {
      writeFileSync(join(this.#path, "../cgroup.procs"), String(pid));
    };
  }

  /** Sets the CPU limit; undefined removes it. */
  limit(cores: number | undefined): void {
    const quotaUs = cores === undefined ? undefined : Math.round(cores * QUOTA_PERIOD_US);
    if (this.#isVersion1) {
      writeFileSync(join(this.#path, "cpu.cfs_period_us"), String(QUOTA_PERIOD_US));
      writeFileSync(join(this.#path, "cpu.cfs_quota_us"), String(quotaUs ?? -1));
    } else {
      writeFileSync(join(this.#path, "cpu.max"), `${quotaUs ?? "max"} ${QUOTA_PERIOD_US}`);
    }
  }
}
