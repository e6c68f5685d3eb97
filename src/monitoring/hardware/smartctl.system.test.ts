import { expect, test } from "@jest/globals";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { runSmartctl } from "./smartctl.ts";

test("smartctl is looked for, and gets the host's device where the container lacks it", async () => {
  const directory = mkdtempSync(join(tmpdir(), "twinrun-smartctl-"));
  const places = { searchPath: `${directory}/none:${directory}`, hostRoot: "/host" };
  try {
    expect(await runSmartctl(["--json"], places)).toBe("");
    writeFileSync(join(directory, "smartctl"), '#!/bin/sh\necho "$@"\n', { mode: 0o700 });
    expect(await runSmartctl(["--json", "/dev/null", "/dev/sdzzz"], places)).toBe("--json /dev/null /host/dev/sdzzz\n");
  } finally {
    rmSync(directory, { recursive: true });
  }
});
