import { expect, test } from "@jest/globals";
import { type ClaimWithDataVolume, hasDataSource, mayHaveDataSource, POPULATED_ANNOTATION } from "./backup-tools.ts";

const importer = { dataSource: { kind: "VolumeImportSource" } };
const selector = { selector: {} };
const byVelero = { labels: { "velero.io/backup-name": "nightly" } };
const populated = { metadata: { annotations: { [POPULATED_ANNOTATION]: "web" } } };
const ownedBy = (uid: string) => ({
  ownerReferences: [
    { kind: "Pod", uid: "pod" },
    { kind: "DataVolume", uid },
  ],
});
const blank = { metadata: { uid: "blank" }, spec: { source: { blank: {} } } };

test.each<[string, "has" | "may have" | "lacks", object | undefined, object | undefined]>([
  ["a claim from a snapshot", "has", { spec: { dataSource: { kind: "VolumeSnapshot" } } }, undefined],
  ["a claim of Velero's data mover", "has", { metadata: byVelero, spec: selector }, undefined],
  ["an imported claim that Velero has restored", "has", { metadata: byVelero, spec: importer }, undefined],
  ["an imported claim of a populated DataVolume", "has", { spec: importer }, populated],
  ["an imported claim whose DataVolume is unknown", "may have", { spec: importer }, undefined],
  ["a claim with a selector", "may have", { metadata: { labels: {} }, spec: selector }, undefined],
  ["a claim with a selector, for a populated DataVolume", "may have", { spec: selector }, populated],
  ["the claim of a blank DataVolume", "lacks", { metadata: ownedBy("blank"), spec: importer }, blank],
  ["an imported claim that a blank DataVolume does not own", "may have", { spec: importer }, blank],
  ["an imported claim with another owner", "may have", { metadata: { ownerReferences: [] }, spec: importer }, blank],
  ["an imported claim of an earlier DataVolume", "may have", { metadata: ownedBy("old"), spec: importer }, blank],
  ["an imported claim whose owner is unknown", "may have", { metadata: ownedBy("blank"), spec: importer }, undefined],
  ["a claim that Velero has restored without its data", "lacks", { metadata: byVelero }, undefined],
  ["an empty claim for a populated DataVolume", "lacks", {}, populated],
  ["a populated DataVolume without its claim", "lacks", undefined, populated],
])("%s %s a data source", (_, expected, claim, dataVolume) => {
  const volume = { claim: claim && { metadata: {}, ...claim }, dataVolume } as ClaimWithDataVolume;
  const uncertain = mayHaveDataSource(volume) ? "may have" : "lacks";
  expect(hasDataSource(volume) ? "has" : uncertain).toBe(expected);
});
