/** Compares a guest's memory in the two QEMUs of a migration, from outside of them. */
import { expect } from "@jest/globals";
import { closeSync, openSync, readFileSync, readSync } from "node:fs";
import { present } from "../../src/lib/assert.ts";
import { PAGE_BYTES } from "../../src/platform/memory/ram-blocks.ts";
import type { MigrationScenario } from "./migration-scenario.ts";

const MIB = 2 ** 20;

export type Memories = {
  /** The number of bytes between the first and the last one that differ, both included. For the fail point `received`. */
  measureDifference(): number;
};

/** To be called before the switch, in which the source's QEMU does not respond. */
export async function findMemories(scenario: MigrationScenario): Promise<Memories> {
  const { cluster } = scenario;
  const bytesCount = cluster.guest.specs.a.options.memoryMiB * MIB;
  const address = await findSourceMemory(scenario);
  return {
    measureDifference: () => {
      const [source, target] = [cluster.podOf("a").pid, cluster.podOf("b").pid];
      return measureDifference(
        readMemory(source, address, bytesCount),
        readMemory(target, findTargetMemory(target), bytesCount),
      );
    },
  };
}

/** The first MiB of a guest has holes, so QEMU is asked for the second one. */
async function findSourceMemory(scenario: MigrationScenario): Promise<number> {
  const output = await scenario.runSourceHmp(`gpa2hva ${MIB}`);
  return Number(present(/ is (0x[0-9a-f]+)/.exec(output)?.[1], `an address in ${output}`)) - MIB;
}

function findTargetMemory(pid: number): number {
  const maps = readFileSync(`/proc/${pid}/maps`, "utf8");
  return Number(`0x${present(/^([0-9a-f]+)-.*memfd:memory-backend-memfd/m.exec(maps)?.[1], "the guest's memfd")}`);
}

function readMemory(pid: number, address: number, bytesCount: number): Buffer {
  const bytes = Buffer.alloc(bytesCount);
  const file = openSync(`/proc/${pid}/mem`, "r");
  try {
    expect(readSync(file, bytes, 0, bytes.length, address)).toBe(bytes.length);
    return bytes;
  } finally {
    closeSync(file);
  }
}

function measureDifference(one: Buffer, other: Buffer): number {
  const pageOf = (bytes: Buffer, at: number): Buffer => bytes.subarray(at, at + PAGE_BYTES);
  const differing = Array.from({ length: one.length / PAGE_BYTES }, (_, page) => page * PAGE_BYTES)
    .filter((at) => !pageOf(one, at).equals(pageOf(other, at)))
    .flatMap((at) => Array.from({ length: PAGE_BYTES }, (_, byte) => at + byte))
    .filter((at) => one[at] !== other[at]);
  return (differing.at(-1) ?? -1) - (differing[0] ?? 0) + 1;
}
