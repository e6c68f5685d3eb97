import { expect, test } from "@jest/globals";
import { readPath } from "../../../lib/json-merge.ts";
import { applyHardware } from "./hardware-changes.ts";

test.each([
  {
    kind: "overcommitted",
    cpu: { cores: 2 },
    before: { requests: { cpu: "125m" }, limits: { cpu: "2", memory: "2Gi" } },
    after: { requests: { cpu: "500m" }, limits: { cpu: "8", memory: "2Gi" } },
  },
  {
    kind: "dedicated",
    cpu: { sockets: 3, threads: 2, dedicatedCpuPlacement: true },
    before: { requests: { cpu: 6 }, limits: { cpu: "6000m" } },
    after: { requests: { cpu: "8" }, limits: { cpu: "8" } },
  },
  { kind: "implicit", cpu: {}, before: { requests: { cpu: "4" } }, after: { requests: { cpu: "8" } } },
  { kind: "unlimited", cpu: { cores: 2 }, before: undefined, after: undefined },
])("the requests and limits of $kind CPUs follow a resize to 8", ({ cpu, before, after }) => {
  const spec = { template: { spec: { domain: { cpu, resources: before } } } };
  const resized = applyHardware(spec, { cpus: 8 }, { name: "db", isTemplate: true });
  expect(readPath(resized, "template", "spec", "domain", "resources")).toEqual(after);
});
