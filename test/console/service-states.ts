/** States of the pages about services: the map, and the probes, slowdown and advice of a VM. */
import { buildMonitoredShop } from "../fixtures/monitoring/monitored-vms.ts";
import type { FakeApiServer } from "../fixtures/cluster/fake-api-server.ts";
import type { PageState } from "./page-states.ts";
import { buildMonitoredVms, changeSample } from "./sample-clusters.ts";

const withProbes = (api: FakeApiServer): void => {
  api.put(...buildMonitoredVms({ nowMs: Date.now() }));
};

export const serviceStates = {
  services: { path: "services", arrange: withProbes, expectedText: "1 failing, 2 slow, 1 in time." },
  "services-list": {
    path: "services",
    arrange: withProbes,
    act: (page) => page.getByText("The map as a list").click(),
    expectedText: "This closes a cycle.",
  },
  "services-none": { path: "services", expectedText: "No VM has probes." },
  "services-forbidden": {
    path: "services",
    arrange: (api) => void api.forbidden.add("protectedvms"),
    expectedText: /^You cannot see the ProtectedVMs/,
  },
  "machine-slow": {
    path: "machines/shop/orders-db",
    arrange: withProbes,
    expectedText: "Where the extra 260 ms of probe db go",
  },
  "machine-slow-dependency": { path: "machines/shop/web", arrange: withProbes, expectedText: "Go to orders-db" },
  "machine-slow-before": {
    path: "machines/shop/cache",
    arrange: withProbes,
    act: (page) => page.getByText(/^The last slowdown ended/).click(),
    expectedText: "check the application",
  },
  "machine-failing": { path: "machines/office/mail", arrange: withProbes, expectedText: "Probe smtp fails" },
  "machine-stale": {
    path: "machines/shop/orders-db",
    arrange: (api) => {
      withProbes(api);
      changeSample(api, "ProtectedVM", "orders-db", buildMonitoredShop(Date.now() - 3_600_000)["orders-db"]);
    },
    expectedText: "last known state: slow.",
  },
  "machine-no-probes": {
    path: "machines/shop/web",
    act: (page) => page.getByText("Services: no probes").click(),
    expectedText: /^Add a probe to the ProtectedVM/,
  },
} satisfies Record<string, PageState>;
