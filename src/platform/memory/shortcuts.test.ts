import { expect, test } from "@jest/globals";
import { readFileSync } from "node:fs";
import { RING_OFFSET } from "./shim-layout.ts";
import { explainShortcut, listInactiveShortcuts } from "./shortcuts.ts";

const source = readFileSync(new URL("shim/shortcuts.h", import.meta.url), "utf8").replaceAll(/\/\*.*?\*\//gs, "");
const readEnum = (name: string): string[] =>
  new RegExp(`enum ${name} \\{(.*?)\\}`, "s").exec(source)?.[1]?.match(/\w+/g) ?? [];

function buildHeader(reports: Record<string, readonly [cause: string, subject: string]>): Int32Array {
  const header = new Int32Array(RING_OFFSET / 4);
  for (const [shortcut, [cause, subject]] of Object.entries(reports)) {
    const report = Buffer.from(header.buffer, 204 + 48 * readEnum("shortcut").indexOf(shortcut), 48);
    report.writeInt8(readEnum("cause").indexOf(`CAUSE_${cause}`));
    report.write(subject, 1);
  }
  return header;
}

test("shortcuts with the same cause share a line, which names the override for an untested QEMU", () => {
  const header = buildHeader({
    RING_SIZES: ["NONE", ""],
    PLAIN_ARRAYS: ["DIFFERENT", "0000:00:1f.2/ich9_ahci"],
    SHORT_STOP: ["UNTESTED_VERSION", "11.1"],
    IDLE_IOEVENTFDS: ["UNTESTED_VERSION", "11.1"],
  });
  expect(listInactiveShortcuts(header)).toEqual([
    expect.stringMatching(/^plain arrays: the self-test .* in 0000:00:1f.2\/ich9_ahci: /),
    expect.stringMatching(/^short stop, idle eventfds: this QEMU is newer than 11.1, .*TWINRUN_SPEEDUPS set to "all"/),
  ]);
});

test("each cause of the shim has its own message", () => {
  const explain = (cause: string): string | undefined =>
    explainShortcut(buildHeader({ CHECKPOINTS: [cause.replace("CAUSE_", ""), "x"] }), "fast checkpoints");
  const causes = [...readEnum("cause").slice(1), "OF_A_LATER_RELEASE"];
  expect(new Set(causes.map(explain)).size).toBe(causes.length);
  expect(explain("TOO_LARGE")).toContain("4 MiB");
  expect(explain("OF_A_LATER_RELEASE")).toContain("upgrade the agent");
});

test("control characters from the pod are dropped", () => {
  expect(listInactiveShortcuts(buildHeader({ LOG_VIEW: ["NO_SYMBOL", "name\x1b[2J"] }))).toEqual([
    expect.stringContaining("log view: this QEMU does not export name: "),
  ]);
});

test("the list does not repeat the cause of slow checkpoints", () => {
  const header = buildHeader({ CHECKPOINTS: ["TOO_LARGE", ""], PCI_QUEUES: ["NOT_RECOGNIZED", "x"] });
  expect(listInactiveShortcuts(header)).toEqual([expect.stringMatching(/^unused PCI queues: /)]);
});
