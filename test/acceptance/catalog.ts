/** All cases, in the order that needs the fewest new VMs. */
import type { Case } from "./case.ts";
import { consoles } from "./cases/consoles.ts";
import { dataSource, exportDisk, importDisk, snapshot, thaw } from "./cases/data.ts";
import { faultCases } from "./cases/faults.ts";
import { hardwareCases } from "./cases/hardware.ts";
import { liveness, powerCases } from "./cases/power.ts";
import { convert, liveProtection, unprotect } from "./cases/protection.ts";
import { install, smokeTest, uninstall } from "./cases/setup.ts";

export const allCases: readonly Case[] = [
  ...[install, smokeTest, dataSource, liveProtection, consoles],
  ...faultCases,
  ...powerCases,
  ...hardwareCases,
  ...[thaw, snapshot, exportDisk, liveness, unprotect, importDisk, convert, uninstall],
];

/** No names select all cases. */
export function selectCases(names: readonly string[]): readonly Case[] {
  const known = allCases.map(({ name }) => name);
  const unknown = names.filter((name) => !known.includes(name));
  if (unknown.length > 0) {
    throw new Error(`CASES has the unknown ${unknown.join(", ")}; choose from ${known.join(", ")}`);
  }
  return allCases.filter(({ name }) => names.length === 0 || names.includes(name));
}
