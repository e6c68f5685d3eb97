/** The gate with a ring that this process fills itself, as a faulty QEMU could. */
import { closeSync, fstatSync, mkdtempSync, openSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { runInNewContext } from "node:vm";
import { afterAll, expect, test } from "@jest/globals";
import { openPidfd } from "./libc.ts";
import { OutputGate } from "./output-gate.ts";
import { SKIP, WORD } from "./shim-layout.ts";

const RING_BYTES = 4096;
const directory = mkdtempSync(join(tmpdir(), "twinrun-ring-"));
const wake = { watch: () => ({ close: () => undefined, unref: () => undefined }) };
const file = openSync(join(directory, "file"), "w+");
const pidfd = openPidfd(process.pid);
const memory = new ArrayBuffer(2 * RING_BYTES);
const [words, ring] = [new Uint32Array(memory), new Uint32Array(memory, RING_BYTES)];
const gate = new OutputGate({ pid: process.pid, pidfd, wake, memory, ringOffset: RING_BYTES, ringBytes: RING_BYTES });

afterAll(() => {
  gate.close();
  closeSync(file);
  closeSync(pidfd);
  rmSync(directory, { recursive: true });
});

/** Fills the ring with headers of these lengths, all for the regular file. */
function fill(released: number, heldBytes: number, lengths: readonly number[]): void {
  for (let index = 0; index < ring.length / 2; index += 1) {
    ring.set([lengths[index % lengths.length] ?? 0, file], index * 2);
  }
  words[WORD.released] = released;
  words[WORD.tail] = released;
  words[WORD.head] = released + heldBytes;
}

test("a packet for a descriptor that is no tap is dropped", () => {
  fill(0, 16, [8]);
  expect(gate.releaseAll()).toEqual({ packets: 0, bytes: 0, dropped: 1 });
  expect(fstatSync(file).size).toBe(0);
});

test.each(["discard", "releaseAll"] as const)("%s empties a ring with any counters and lengths", (method) => {
  const lengths = [0, 1, 64, RING_BYTES - 8, RING_BYTES, 2 ** 31, 2 ** 32 - 8, SKIP];
  const pairs = lengths.flatMap((first) => lengths.map((second) => [first, second]));
  const cases = [0, 3, RING_BYTES - 8, 2 ** 32 - 16].flatMap((released) =>
    [4, 16, 80, 129, RING_BYTES + 8, 2 ** 31 - 8].flatMap((held) => pairs.map((pair) => ({ released, held, pair }))),
  );
  const listStuck = (): unknown =>
    cases.filter(({ released, held, pair }) => {
      fill(released, held, pair);
      gate[method]();
      return gate.heldBytes !== 0;
    });
  // Jest's own timeout cannot interrupt a synchronous loop.
  expect(runInNewContext("listStuck()", { listStuck }, { timeout: 60_000 })).toEqual([]);
  expect(fstatSync(file).size).toBe(0);
});
