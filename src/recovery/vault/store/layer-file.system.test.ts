import { spawnSync } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, expect, test } from "@jest/globals";
import { readLayerHeader } from "./layer-file.ts";

const timingFailure = "Unable to get accurate CPU usage";
let directory: string;

beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), "twinrun-layer-"));
});
afterEach(() => {
  rmSync(directory, { recursive: true });
});

/** Creates a layer with a qemu-img that fails `failuresCount` times with `message` and is the real one after that. */
function createLayer(message: string, failuresCount: number): { readonly output: string; readonly callsCount: number } {
  const searchPath = process.env["PATH"] ?? "";
  const calls = join(directory, "calls");
  const script = `#!/bin/sh
PATH='${searchPath}'
echo >> '${calls}'
if [ "$(wc -l < '${calls}')" -le ${failuresCount} ]; then echo 'qemu-img: ${message}' >&2; exit 1; fi
exec qemu-img "$@"
`;
  writeFileSync(join(directory, "qemu-img"), script, { mode: 0o755 });
  const program = `import { LayerFactory } from ${JSON.stringify(new URL("layer-file.ts", import.meta.url).href)};
    await new LayerFactory(".", undefined).create("layer.qcow2", { bytes: 2 ** 20, backing: null });`;
  const { stderr } = spawnSync(process.execPath, ["--input-type=module", "--eval", program], {
    cwd: directory,
    env: { ...process.env, PATH: `${directory}:${searchPath}` },
    encoding: "utf8",
  });
  return { output: stderr, callsCount: readFileSync(calls).length };
}

test("a layer is created although qemu-img's CPU benchmark fails at first", async () => {
  expect(createLayer(timingFailure, 3).callsCount).toBe(4);
  expect(await readLayerHeader(join(directory, "layer.qcow2"))).toEqual({ bytes: 2 ** 20, backing: null });
});

test("a CPU benchmark that always fails is reported with qemu-img's message", () => {
  expect(createLayer(timingFailure, 1000)).toEqual({ output: expect.stringContaining(timingFailure), callsCount: 30 });
});

test("any other failure of qemu-img is reported at once", () => {
  const message = "No space left on device";
  expect(createLayer(message, 1)).toEqual({ output: expect.stringContaining(message), callsCount: 1 });
});
