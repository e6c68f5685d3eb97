import { afterEach, expect, test } from "@jest/globals";
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { CpuWeight } from "./cpu-weight.ts";

const UID = "0f3c1a52-7d1e-4b7a-9c55-2f6f0e8d1b34";
let root = "";

afterEach(() => rmSync(root, { recursive: true }));

/** The container's own mount shows only its group; the node's mount shows all. */
function openWeight(version: 1 | 2, pod: string, initial: number): { weight: CpuWeight; read: () => number } {
  root = mkdtempSync(join(tmpdir(), "twinrun-weight-"));
  const path = join(root, "node", pod, version === 1 ? "cpu.shares" : "cpu.weight");
  const type = version === 1 ? "cgroup cgroup rw,cpu,cpuacct" : "cgroup2 cgroup2 rw";
  for (const directory of [join(root, "own"), join(root, "node", pod, "agent")]) {
    mkdirSync(directory, { recursive: true });
    writeFileSync(join(directory, version === 1 ? "tasks" : "cgroup.threads"), `${process.pid}\n`);
  }
  mkdirSync(join(root, "self"));
  writeFileSync(join(root, "self/cgroup"), `${version === 1 ? "3:cpu,cpuacct" : "0:"}:/${pod}/agent\n`);
  const mounts = [`1 0 0:1 /${pod}/agent ${root}/own rw - ${type}`, `2 0 0:1 / ${root}/node rw - ${type}`];
  writeFileSync(join(root, "self/mountinfo"), mounts.join("\n"));
  writeFileSync(path, `${initial}\n`);
  return { weight: new CpuWeight({ warn: () => undefined }, root), read: () => Number(readFileSync(path, "utf8")) };
}

// Kubernetes reads 665 shares, or the weight 26, as a request of about 650m.
test.each([
  [1, `kubepods/burstable/pod${UID}`, 102, [102, 665, 5529, 921, 51_609, 102]],
  [1, `kubepods/burstable/pod${UID}`, 1024, [1024, 1024, 5529, 1024, 51_609, 1024]],
  [2, `kubepods.slice/kubepods-pod${UID.replaceAll("-", "_")}.slice`, 4, [4, 26, 211, 36, 1969, 4]],
  [2, "system.slice", 100, [100, 100, 100, 100, 100, 100]],
] as const)("cgroup v%i, %s", (version, pod, initial, expected) => {
  const { weight, read } = openWeight(version, pod, initial);
  const weights = [0, 1, 20, 2, 200, 0].map((engineCount) => {
    weight.adjustFor(engineCount);
    return read();
  });
  expect(weights).toEqual(expected);
});
