import { expect, test } from "@jest/globals";
import type { Json } from "../../../lib/json-merge.ts";
import { listChangedBlockBlockers } from "./changed-block-tracking.ts";

type Case = { readonly state?: string; readonly selectors?: Json; readonly isGateOn?: boolean; readonly volume?: Json };

function findMessage({
  state,
  selectors,
  isGateOn = true,
  volume = { dataVolume: { name: "root" } },
}: Case): string | undefined {
  const virtualMachine = {
    metadata: { labels: { backup: "incremental" } },
    spec: { template: { spec: { volumes: [{ name: "root", ...volume }] } } },
    status: { changedBlockTracking: { state } },
  };
  const configuration = {
    developerConfiguration: { featureGates: isGateOn ? ["IncrementalBackup"] : [] },
    changedBlockTrackingLabelSelectors: selectors,
  };
  const settings = { kubevirt: { spec: { configuration } }, namespaceLabels: { team: "shop" } };
  return listChangedBlockBlockers(virtualMachine, settings)[0]?.message;
}

const byLabel = { virtualMachineLabelSelector: { matchLabels: { backup: "incremental" } } };

test.each<[string, Case, string]>([
  ["it is enabled", { state: "Enabled" }, "state is Enabled"],
  ["it is being enabled", { state: "Initializing" }, "state is Initializing"],
  ["it waits for a restart", { state: "PendingRestart", isGateOn: false }, "state is PendingRestart"],
  ["the status predates the feature gate", { state: "IncrementalBackupFeatureGateDisabled" }, "state is"],
  ["the VM's labels match", { selectors: byLabel }, "virtualMachineLabelSelector backup=incremental"],
  ["the status predates the labels", { selectors: byLabel, state: "Disabled" }, "virtualMachineLabelSelector"],
  [
    "the namespace's labels match",
    { selectors: { namespaceLabelSelector: { matchExpressions: [{ key: "team", operator: "Exists" }] } } },
    "namespaceLabelSelector team Exists",
  ],
  ["an empty selector matches every VM", { selectors: { namespaceLabelSelector: {} } }, "namespaceLabelSelector {}"],
])("changed block tracking is refused if %s", (_, given, cause) => {
  expect(findMessage(given)).toContain(cause);
});

test.each<[string, Case]>([
  ["there are no selectors", {}],
  ["tracking was disabled", { state: "Disabled" }],
  ["the feature gate is off", { selectors: byLabel, state: "IncrementalBackupFeatureGateDisabled", isGateOn: false }],
  [
    "only the other selector would match",
    { selectors: { namespaceLabelSelector: byLabel.virtualMachineLabelSelector } },
  ],
  ["it has no volume that KubeVirt tracks", { state: "Enabled", volume: { containerDisk: { image: "a" } } }],
])("a VM is accepted if %s", (_, given) => {
  expect(findMessage(given)).toBeUndefined();
});
