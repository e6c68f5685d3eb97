import { spawnSync } from "node:child_process";
import { expect, test } from "@jest/globals";

// In a process of its own, hardly any other event could run the waiting code.
test("code that waits for a readable descriptor continues without another event", () => {
  const script = `
    import { watchReadable } from ${JSON.stringify(new URL("libc.ts", import.meta.url))};
    const deadline = setTimeout(() => process.exit(), 10_000);
    for (let round = 0; round < 1000; round += 1) {
      await new Promise((resolve) => {
        const watcher = watchReadable(0, () => resolve(watcher.close()));
      });
    }
    clearTimeout(deadline);
    console.log("continued");`;
  const { stdout } = spawnSync(process.execPath, ["--input-type=module", "--eval", script], { input: "x" });
  expect(String(stdout)).toBe("continued\n");
});
