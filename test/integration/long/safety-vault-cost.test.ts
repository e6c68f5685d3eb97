/** A vault's space and flushes scale with the changed data, on each supported QEMU. `make bench` measures CPU time. */
import { afterEach, beforeEach, describe, expect, test } from "@jest/globals";
import { execFile } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { promisify } from "node:util";
import { provideQemuBuilds } from "../../fixtures/replication/guest-qemu.ts";

const timeoutMs = 300_000;
const checkout = join(import.meta.dirname, "../../..");

describe.each([...(await provideQemuBuilds())])("$name", ({ name, binary }) => {
  let directory: string;

  beforeEach(() => {
    directory = mkdtempSync(join(tmpdir(), "twinrun-cost-"));
    writeFileSync(join(directory, "key"), "the key of a test, which protects nothing");
    for (const program of name === "QEMU 10" ? ["qemu-img", "qemu-storage-daemon"] : []) {
      const wrapper = readFileSync(join(dirname(binary), "qemu-img"), "utf8");
      writeFileSync(join(directory, program), wrapper.replaceAll("qemu-img", program), { mode: 0o755 });
    }
  });
  afterEach(() => {
    rmSync(directory, { recursive: true });
  });

  async function run(...args: readonly string[]): Promise<string> {
    const env = { ...process.env, PATH: `${directory}:${process.env["PATH"] ?? ""}` };
    return (await promisify(execFile)(process.execPath, args, { cwd: checkout, env })).stdout;
  }

  describe.each(["plain", "encrypted"])("%s", (kind) => {
    async function measure(scenario: string): Promise<Record<string, number>> {
      const output = await run(
        "test/bench/vault-cost-run.ts",
        ".",
        ...scenario.split(" "),
        ...(kind === "plain" ? [] : [kind]),
      );
      return JSON.parse(output) as Record<string, number>;
    }

    test(
      "points of a large disk survive trims, growth and kills within merges",
      async () => {
        const key = kind === "plain" ? [] : [join(directory, "key")];
        expect(await run("test/fixtures/recovery/large-disk-run.ts", join(directory, "store"), ...key)).toBe(
          "16 points",
        );
      },
      timeoutMs,
    );

    test(
      "[vault-trim] a trim of the whole disk takes no space, also when it is merged",
      async () => {
        expect((await measure("trim 2048"))["percent"]).toBeLessThanOrEqual(1);
      },
      timeoutMs,
    );

    test(
      "1,000 scattered writes on 2 TiB take little space and few flushes",
      async () => {
        const { mebibytes, flushes } = await measure("scattered 2048");
        expect(mebibytes).toBeLessThanOrEqual(16);
        expect(flushes).toBeGreaterThan(0);
        expect(flushes).toBeLessThanOrEqual(50);
      },
      timeoutMs,
    );
  });
});
