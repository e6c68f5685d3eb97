/** The release notes of one version. */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { ReleaseFailure } from "./commands.ts";
import { checkout } from "./version.ts";

export function readNotes(version: string): string {
  const sections = readFileSync(join(checkout, "CHANGELOG.md"), "utf8").split(/^## /m);
  const section = sections.find((text) => text.startsWith(`${version}\n`));
  if (section === undefined) {
    throw new ReleaseFailure({ code: "OutdatedFiles" }, `CHANGELOG.md has no section "## ${version}": add it`);
  }
  return `${section.slice(version.length).trim()}\n`;
}
