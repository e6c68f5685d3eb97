/** The check of a VM's uplinks, with files as configured uplinks, and the loopback interface in derived ones. */
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, expect, test } from "@jest/globals";
import type { UplinkSources } from "../../lib/uplink-sources.ts";
import { isAnyUplinkDown } from "./uplinks.ts";

const directory = mkdtempSync(join(tmpdir(), "twinrun-uplinks-"));
const [UP, DOWN] = [join(directory, "up"), join(directory, "down")];
writeFileSync(UP, "1\n");
writeFileSync(DOWN, "0\n");

afterAll(() => rmSync(directory, { recursive: true }));

test.each<[string, Partial<UplinkSources>, boolean]>([
  ["no uplink", {}, false],
  ["configured uplinks that work", { configured: [UP, "lo"] }, false],
  ["one of two configured uplinks down", { configured: [UP, DOWN] }, true],
  ["a configured interface that is missing", { configured: ["missing0"] }, true],
  ["a path whose state is unknown", { derived: [[["lo"]]] }, false],
  ["one working path of two", { derived: [[["missing0"], ["lo"]]] }, false],
  ["a path that lacks one of its interfaces", { derived: [[["lo", "missing0"]]] }, true],
  ["one of two derived uplinks down", { derived: [[["lo"]], [["missing0"]]] }, true],
])("whether an uplink is down, with %s", (_, sources, expected) => {
  expect(isAnyUplinkDown({ configured: [], derived: [], ...sources })).toBe(expected);
});
