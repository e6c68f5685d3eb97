/** Configuration loading of the agent process. Tests of a running agent are in src/agent. */
import { expect, test } from "@jest/globals";
import { spawnSync } from "node:child_process";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";

test("[agent-config-utf16] a configuration that Windows has saved in UTF-16 is read, as far as its wrong field", () => {
  const directory = mkdtempSync(join(tmpdir(), "twinrun-agent-config-"));
  const path = join(directory, "agent.yaml");
  // The wrong level keeps the agent from starting.
  writeFileSync(path, Buffer.from("\ufeffnode: a\r\nlogLevel: loud\r\n", "utf16le"));
  try {
    const command = [join(import.meta.dirname, "agent.ts"), "--config", path];
    const { status, stderr } = spawnSync(process.execPath, command, { encoding: "utf8" });
    expect({ status, stderr }).toEqual({ status: 2, stderr: expect.stringMatching(/logLevel: /) });
    expect(stderr).not.toContain("node: ");
  } finally {
    rmSync(directory, { recursive: true });
  }
});
