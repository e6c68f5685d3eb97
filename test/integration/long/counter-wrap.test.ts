/**
 * Counters that would take months to pass 2^31 or 2^32 do so under a client. They start just below the limit, in a patched copy of
 * the sources. The shard runs this on hosts that have been up for five years.
 */
import { expect, jest, test } from "@jest/globals";
import { execFileSync } from "node:child_process";
import * as fs from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { checkout } from "../../../config/release/version.ts";
import { present } from "../../../src/lib/assert.ts";
import { waitForReplies } from "../../lab/load.ts";
import { expectUnnoticed, runGuestScenario, waitForPrimary, waitTimeoutMs } from "../guest-scenario.ts";

jest.setTimeout(3 * waitTimeoutMs);

const SHIM = "platform/memory/shim";
/** The shim's shared files, and the index of a counter among their 32-bit words. */
const COUNTERS = {
  outputRing: ["twinrun-shim ", 16],
  packets: ["twinrun-shim ", 17],
  writeRing: ["twinrun-writes", 0],
  checkpoints: ["twinrun-dirty-log", 4],
} as const;

function buildPatchedTree(tree: string, limit: number): void {
  fs.chmodSync(tree, 0o755);
  for (const name of ["src", "package.json"]) {
    fs.cpSync(join(checkout, name), join(tree, name), { recursive: true });
  }
  fs.symlinkSync(join(checkout, "node_modules"), join(tree, "node_modules"));
  const patch = (path: string, line: string, replacement: string): void => {
    const text = fs.readFileSync(join(tree, "src", path), "utf8");
    expect(text).toContain(line);
    fs.writeFileSync(join(tree, "src", path), text.replace(line, replacement));
  };
  const set = (count: number, ...fields: string[]): string => `${fields.join(" = ")} = ${limit - count}u`;
  patch("replication/core/side.ts", "epoch: 0,", `epoch: ${limit - 200},`);
  const gate = [
    set(4_096, "state->head", "state->released", "state->tail"),
    set(40, "state->packets_in", "state->packets_out"),
  ];
  patch(`${SHIM}/shim.c`, "state->version = VERSION;", `$& ${gate.join("; ")};`);
  const ring = set(65_536, "ring->head", "ring->completed_head", "ring->paused_head", "ring->confirmed");
  patch(`${SHIM}/write-ring.c`, "ring->wake_fd = (uint32_t)wake_fd;", `$& ${ring};`);
  const replies = [set(1_600, ".reply_bytes_queued"), set(1_600, ".reply_bytes_read")];
  patch(`${SHIM}/write-ring.c`, "(struct link){ .fd = fd,", `$& ${replies.join(", ")},`);
  const log = [set(100, "header->checkpoints"), set(1, "header->requests", "header->responses")];
  patch(`${SHIM}/dirty-log.c`, "header->version = LOG_VERSION;", `$& ${log.join("; ")};`);
  execFileSync("sh", [join(tree, "src", SHIM, "build.sh")]);
}

/** How far a counter in QEMU is beyond the limit; negative before it. */
function readExcess(pid: number, [name, index]: readonly [string, number], limit: number): number {
  const paths = fs.readdirSync(`/proc/${pid}/fd`).map((fd) => `/proc/${pid}/fd/${fd}`);
  const isShared = (path: string): boolean => fs.existsSync(path) && fs.readlinkSync(path).includes(name);
  const [fd, word] = [fs.openSync(present(paths.find(isShared), name), "r"), Buffer.alloc(4)];
  fs.readSync(fd, word, 0, 4, 4 * index);
  fs.closeSync(fd);
  return (word.readUInt32LE() - limit) | 0;
}

test.each([
  ["FaultTolerant", 32, ["outputRing", "packets", "writeRing", "checkpoints"]],
  ["HighAvailability", 31, ["outputRing", "packets", "writeRing"]],
] as const)("in %s the counters pass 2^%d unnoticed, and the VM then moves", async (mode, bits, names) => {
  const [sourceTree, limit] = [fs.mkdtempSync(join(tmpdir(), "twinrun-counters-")), 2 ** bits];
  try {
    buildPatchedTree(sourceTree, limit);
    await runGuestScenario({ mode, sourceTree, options: { directDisk: true } }, (scenario) =>
      expectUnnoticed(scenario, async (witnesses) => {
        const { cluster, guest } = scenario;
        const fromMs = Date.now();
        await waitForReplies(witnesses, 400, waitTimeoutMs);
        const { report, sides } = await cluster.readGuest(guest.name);
        const pid = present(sides.a?.qemu?.pid, "the primary's QEMU");
        expect(names.filter((name) => readExcess(pid, COUNTERS[name], limit) <= 0)).toEqual([]);
        expect(report?.epoch).toBeGreaterThan(limit);
        expect(cluster.listTransitions(guest.name, fromMs)).toEqual([]);
        // A failover in HighAvailability boots the VM, which would end the connections.
        await (mode === "FaultTolerant" ? cluster.powerOff("a") : cluster.switchOver("a", guest.name));
        await waitForPrimary(scenario, "b");
      }),
    );
  } finally {
    fs.rmSync(sourceTree, { recursive: true });
  }
});
