/** A cgroup with a memory limit, like that of a container. */
import { existsSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { present } from "../../src/lib/assert.ts";

const isVersion1 = existsSync("/sys/fs/cgroup/memory/memory.limit_in_bytes");
const hierarchy = isVersion1 ? "/sys/fs/cgroup/memory" : "/sys/fs/cgroup";

function readGroupOf(pid: number): string {
  const line = isVersion1 ? /^\d+:memory:(.*)$/m : /^0::(.*)$/m;
  return present(line.exec(readFileSync(`/proc/${pid}/cgroup`, "utf8"))?.[1], "a memory cgroup");
}

export class MemoryCap {
  /**
   * The path within the hierarchy. A lab that is given this name removes the group. It is below this process's own group, whose
   * limit then still applies. Version 2 does not allow that, because that group has processes.
   */
  readonly name = join(isVersion1 ? readGroupOf(process.pid) : "/", `twinrun-capped-${process.pid}`);
  /** A process that writes 0 to this file returns to this process's group. The path is valid in every mount namespace. */
  readonly exitPath = join(`/proc/${process.pid}/root`, hierarchy, readGroupOf(process.pid), "cgroup.procs");
  readonly #path = join(hierarchy, this.name);

  /** Creates the group with its first process. Memory that the process has already does not count. */
  apply(pid: number, bytes: number): void {
    mkdirSync(this.#path);
    if (!isVersion1) {
      writeFileSync(join(hierarchy, "cgroup.subtree_control"), "+memory");
    }
    writeFileSync(join(this.#path, isVersion1 ? "memory.limit_in_bytes" : "memory.max"), String(bytes));
    writeFileSync(join(this.#path, "cgroup.procs"), String(pid));
  }

  has(pid: number): boolean {
    return readGroupOf(pid) === this.name;
  }

  /** The number of processes that the kernel has killed for the limit. */
  get killsCount(): number {
    return this.#readCounter(isVersion1 ? "memory.oom_control" : "memory.events", "oom_kill");
  }

  /** Memory that the kernel cannot reclaim without swap. */
  get heldBytes(): number {
    return this.#readCounter("memory.stat", isVersion1 ? "rss" : "anon") + this.#readCounter("memory.stat", "shmem");
  }

  #readCounter(file: string, name: string): number {
    const text = readFileSync(join(this.#path, file), "utf8");
    return Number(present(new RegExp(`^${name} (\\d+)$`, "m").exec(text)?.[1], `${name} in ${file}`));
  }
}
