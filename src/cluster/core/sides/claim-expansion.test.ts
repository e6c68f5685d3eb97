import { expect, test } from "@jest/globals";
import type { Observed } from "../guest/plan-types.ts";
import type { Claim } from "../objects/cluster-objects.ts";
import { BETA_CLASS_ANNOTATION, findExpansionBlocker, isUnsized } from "./claim-expansion.ts";

const CLASSES: Readonly<Record<string, object>> = {
  local: { metadata: {}, provisioner: "rancher.io/local-path" },
  csi: { metadata: {}, provisioner: "csi.example", allowVolumeExpansion: true },
  directories: { metadata: { annotations: { "twinrun.dev/expand-claims": "false" } }, provisioner: "nfs.example" },
  counted: { metadata: { annotations: { "twinrun.dev/expand-claims": "true" } }, provisioner: "rancher.io/local-path" },
};
const listed = { findStorageClass: (name: string) => CLASSES[name] } as unknown as Observed;
const unlisted = {} as Observed;
const byLocalPath = { "volume.kubernetes.io/storage-provisioner": "rancher.io/local-path" };

const buildClaim = (spec: Claim["spec"], annotations?: object): Claim =>
  ({ metadata: { name: "disk", annotations }, spec }) as Claim;

test.each<[string, Claim | undefined, boolean]>([
  ["local-path", buildClaim({ storageClassName: "local" }), true],
  ["an annotated class", buildClaim({ storageClassName: "directories" }), true],
  ["local-path without its class", buildClaim({}, byLocalPath), true],
  ["a device", buildClaim({ storageClassName: "directories", volumeMode: "Block" }), false],
  ["local-path that has to count", buildClaim({ storageClassName: "counted" }), false],
  ["a claim that only calls itself local-path", buildClaim({ storageClassName: "csi" }, byLocalPath), false],
  ["a claim without a class", buildClaim(undefined), false],
  ["a missing claim", undefined, false],
])("a disk grows without its claim on %s: %#", (_, claim, expected) => {
  expect(isUnsized(listed, claim)).toBe(expected);
});

test("unknown classes block nothing, and the claim names its provisioner", () => {
  const claim = buildClaim({ storageClassName: "local" }, byLocalPath);
  expect([isUnsized(unlisted, claim), findExpansionBlocker(unlisted, claim)]).toEqual([true, undefined]);
});

test("the class in the beta annotation counts, as for the API server", () => {
  expect(findExpansionBlocker(listed, buildClaim({}, { [BETA_CLASS_ANNOTATION]: "csi" }))).toBeUndefined();
  expect(findExpansionBlocker(listed, buildClaim({}))).toContain("no storage class");
});
