import { readFileSync } from "node:fs";
import { describe, expect, test } from "@jest/globals";
import { parse } from "yaml";
import { expectAccepted, expectChange, expectRefused } from "../../test/fixtures/api/validators.ts";
import { protectedVmRows } from "../../test/fixtures/api/protected-vm-rows.ts";
import { buildProtectedVm, buildTemplate, type ResourceObject } from "../../test/fixtures/cluster/resources.ts";
import { parseAssignments } from "../agent/api/assignment-file.ts";
import { decideDetectionMs } from "./fault-tolerance.ts";
import { parseProtectedVm, protectedVmResource } from "./protected-vm.ts";

describe("zod and the CRD accept", () => {
  test.each(protectedVmRows.accepted)("$when", ({ object }) => {
    expectAccepted(protectedVmResource, parseProtectedVm, object);
  });
});

describe("zod and the CRD refuse", () => {
  test.each(protectedVmRows.refused)("$when", ({ spec, status, path, message }) => {
    expectRefused(protectedVmResource, parseProtectedVm, buildProtectedVm(spec, status), { path, message });
  });
});

describe("the CRD's transition rules:", () => {
  test.each(protectedVmRows.changes)("$when", ({ before, after, refused }) => {
    expectChange(protectedVmResource, { before: buildProtectedVm(before), after: buildProtectedVm(after), refused });
  });
});

test("defaults are filled in, those of the contract as in the agent's assignment file", () => {
  const [assignment] = parseAssignments(
    {
      guests: [
        {
          guest: "web",
          peerNode: "b",
          firstPrimary: "a",
          port: 1,
          links: [{ name: "l", localHost: "a", peerHost: "b" }],
          disks: [],
          qemu: { binary: "qemu", args: ["-S1"] },
        },
      ],
    },
    "file",
  );
  const { spec } = parseProtectedVm(buildProtectedVm(), "object");
  expect(spec).toMatchObject({
    storage: {
      first: { accessModes: ["ReadWriteOnce"], sizePolicy: "Capacity" },
      second: { accessModes: ["ReadWriteOnce"], sizePolicy: "Capacity" },
    },
    checkpoint: { maxAddedLatencyMs: 50, maxIntervalMs: 1_000 },
    failover: { reprotect: "Automatic" },
  });
  expect(spec.checkpoint).toEqual(assignment?.checkpoint);
  expect(decideDetectionMs(spec)).toBe(assignment && decideDetectionMs(assignment));
});

test("template fields that only KubeVirt knows are preserved", () => {
  const object = buildProtectedVm(
    buildTemplate({ domain: { devices: { disks: [{ name: "a" }] }, cpu: { cores: 2 } } }),
  );
  expect(parseProtectedVm(object, "object").spec.virtualMachineTemplate).toMatchObject({
    spec: { template: { spec: { domain: { devices: { disks: [{ name: "a" }] }, cpu: { cores: 2 } } } } },
  });
});

test("the sample is accepted and has no unknown fields", () => {
  const sample = parse(
    readFileSync(new URL("../../config/samples/protected-vm.yaml", import.meta.url), "utf8"),
  ) as ResourceObject;
  expectAccepted(protectedVmResource, parseProtectedVm, sample);
  expect(parseProtectedVm(sample, "sample")).toMatchObject(sample);
});
