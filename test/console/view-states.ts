/** More states of the pages: other clusters, the details and events of a VM, and pages that cannot see their objects. */
import type { Page } from "playwright-core";
import type { FakeApiServer } from "../fixtures/cluster/fake-api-server.ts";
import { retiredStatus } from "../fixtures/ui/retired-volumes.ts";
import type { PageState } from "./page-states.ts";
import { buildManyVms, buildPairOfWeb, changeSample } from "./sample-clusters.ts";

const withPair = (api: FakeApiServer): void => {
  api.put(...buildPairOfWeb({ nowMs: Date.now() }));
};
const withRetired = (api: FakeApiServer): void => {
  changeSample(api, "ProtectedVM", "web", { status: retiredStatus });
};
const withoutMachines = (api: FakeApiServer): void => void api.forbidden.add("protectedvms");
const clicking =
  (text: string) =>
  (page: Page): Promise<void> =>
    page.getByText(text, { exact: true }).click();

export const viewStates = {
  "machines-other-cluster": {
    path: "machines",
    act: clicking("Watch plant-hamburg"),
    expectedText: "1 needs attention, 1 not protected yet, 1 not running, 2 protected.",
  },
  "machine-details": {
    path: "machines/shop/web",
    arrange: withPair,
    act: clicking("Details"),
    expectedText: "Report of the agent on node-c",
  },
  "machine-events": {
    path: "machines/shop/web",
    arrange: withPair,
    act: clicking("Events"),
    expectedText: "The instance has started.",
  },
  "machine-retired": { path: "machines/shop/web", arrange: withRetired, expectedText: "system-aaaaaa" },
  "machine-releasing": {
    path: "machines/shop/web",
    arrange: withRetired,
    act: (page) => page.getByRole("row", { name: "system-aaaaaa" }).getByRole("button", { name: "Release" }).click(),
    expectedText: "system-aaaaaa is DELETED with its data.",
  },
  "machine-clearing": { path: "machines/bank/ledger", act: clicking("Clear them"), expectedText: "Return to service?" },
  "nodes-many-guests": {
    path: "nodes",
    arrange: (api) => {
      api.put(...buildManyVms(12, { nowMs: Date.now() }));
      changeSample(api, "Pod", "twinrun-agent-node-d", { status: { conditions: [] } });
    },
    act: async (page) => {
      await clicking("node-b")(page);
      await clicking("Runs 16 VMs")(page);
    },
    expectedText: "load/vm-11",
  },
  "faults-forbidden": { path: "alerts", arrange: withoutMachines, expectedText: /^You cannot see the ProtectedVMs/ },
  "activity-forbidden": {
    path: "activity",
    arrange: withoutMachines,
    expectedText: /^You cannot see the ProtectedVMs/,
  },
  "activity-of-one": { path: "activity?text=web", arrange: withPair, expectedText: "Events of shop/web" },
  "incidents-in-advance": {
    path: "alerts",
    act: clicking("Acknowledge in advance"),
    expectedText: "Acknowledge an incident before it is open?",
  },
} satisfies Record<string, PageState>;
