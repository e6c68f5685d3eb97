/** Compares what a command prints with cli/NAME.txt. UPDATE=1 rewrites the file. */
import { expect } from "@jest/globals";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";

export function expectGolden(name: string, lines: readonly string[]): void {
  const path = join(import.meta.dirname, "cli", `${name}.txt`);
  const text = `${lines.join("\n")}\n`;
  if (process.env["UPDATE"] === "1") {
    writeFileSync(path, text);
  }
  expect(text).toBe(readFileSync(path, "utf8"));
}
