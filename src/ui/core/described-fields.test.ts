import { expect, test } from "@jest/globals";
import { buildCondition, buildVmView } from "../../../test/fixtures/ui/vm-views.ts";
import { formatHostDetection, type ProbeLimit } from "../../replication/core/host-probe.ts";
import { listPlacementFields } from "./described-fields.ts";

function describeDetection(message: string): string | undefined {
  const vm = { ...buildVmView(), status: { conditions: [buildCondition("LinksHealthy", "True", "Healthy", message)] } };
  return listPlacementFields(vm).find(([name]) => name === "Host detection")?.[1];
}

test.each<[ProbeLimit, string]>([
  [{ probeMs: 70, reason: "roundTrip" }, "after 120 ms: derived from the round trip"],
  [{ probeMs: 140, reason: "falseAlarm" }, "after 190 ms: raised for an hour after a false alarm"],
  [{ reason: "oneLink" }, "after the timeout of 500 ms: host probes need two links"],
])("describe shows the limit %j as %s", (limit, expected) => {
  expect(describeDetection(`every replication link is up; ${formatHostDetection(limit, 500)}`)).toBe(expected);
});

test("describe shows no limit if the condition names none", () => {
  expect(describeDetection("every replication link is up")).toBeUndefined();
});
