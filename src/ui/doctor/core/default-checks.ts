/** Doctor's warnings about the defaults that an upgraded installation retains from an earlier release. */
import type { DefaultsRecord } from "../../../cluster/core/objects/stricter-defaults.ts";
import { readPath, readText } from "../../../lib/json-merge.ts";
import { type FindingGroup, warning } from "./findings.ts";

export function checkRetainedDefaults({ values, retained }: DefaultsRecord): readonly FindingGroup[] {
  const findings = Object.entries(retained).map(([name, row]) => {
    const [earlier, current] = [values[name], readPath(row, "default")].map((value) => JSON.stringify(value));
    return warning(
      "RetainedDefault",
      `${name} is ${earlier ?? ""}, as in an earlier release: ${readText(row, "effect") ?? ""}`,
      `set this chart value to ${current ?? ""}, as in a new installation (docs/guides/upgrade.md#retained-defaults)`,
    );
  });
  return findings.length === 0 ? [] : [{ subject: "Defaults", findings }];
}
