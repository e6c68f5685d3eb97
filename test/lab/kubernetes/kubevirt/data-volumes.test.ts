import { expect, test } from "@jest/globals";
import { mkdirSync, mkdtempSync, rmSync, statSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { readObject } from "../../../../src/lib/json-merge.ts";
import { encodeDataVolume } from "../../../../src/cluster/core/objects/vm-hardware.ts";
import { type DataVolume, fillVolume, renderClaimSpec } from "./data-volumes.ts";
import { diskPathOf } from "./vmi.ts";

const resources = { requests: { storage: "1Gi" } };

test.each([
  { spec: { storage: { resources } }, claim: "1138166334", imageMiB: 1024 },
  { spec: { pvc: { resources } }, claim: "1Gi", imageMiB: 966 },
])("a blank DataVolume gets a claim of $claim and an image of $imageMiB MiB", async ({ spec, claim, imageMiB }) => {
  expect(renderClaimSpec(spec)?.resources?.requests.storage).toBe(claim);
  const root = mkdtempSync(join(tmpdir(), "twinrun-test-"));
  const image = join(root, diskPathOf("data"));
  try {
    mkdirSync(dirname(image), { recursive: true });
    const dataVolume = { metadata: { name: "data" }, spec: { ...spec, source: { blank: {} } } };
    await fillVolume("data", dataVolume as unknown as DataVolume, root, {});
    expect(statSync(image).size).toBe(imageMiB * 2 ** 20);
  } finally {
    rmSync(root, { recursive: true });
  }
});

test("a block volume has no overhead", () => {
  expect(renderClaimSpec({ storage: { resources, volumeMode: "Block" } })?.resources).toEqual(resources);
});

test("[cdi-empty-profile] without a StorageProfile a DataVolume needs an access mode, which the console's have", () => {
  expect(renderClaimSpec({ storage: { resources, storageClassName: "local-path" } })).toBeUndefined();
  const template = encodeDataVolume({ claim: "a", source: { blank: {} }, size: "1Gi", storageClass: "local-path" });
  expect(renderClaimSpec(readObject(template, "spec"))?.accessModes).toEqual(["ReadWriteOnce"]);
});
