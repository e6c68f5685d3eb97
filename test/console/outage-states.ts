/** The pages while VMs are down or unreported, and while no operator runs. */
import type { FakeApiServer } from "../fixtures/cluster/fake-api-server.ts";
import { buildOperatorLease } from "../fixtures/cluster/operator-lease.ts";
import { changeSample } from "./sample-clusters.ts";
import { ago, condition } from "./sample-installation.ts";

function withLostNodes(api: FakeApiServer): void {
  const since = ago(Date.now(), 5);
  const lost = "unavailable for more than 60 s: node-b: it is not Ready; node-c: it is not Ready; bring it back";
  const conditions = [
    condition("Ready", "False", since, "Stalled", lost),
    condition("Stalled", "True", since, "NodesMissing", lost),
    condition("Running", "False", since, "Down", lost),
  ];
  const history = [{ at: since, ready: false, says: lost }];
  changeSample(api, "ProtectedVM", "web", {
    status: { conditions, history, primary: null, standby: null, checkpoint: null, disks: null },
  });
  const unreported = condition("Ready", "Unknown", since, "NotReported", "the primary's node node-b is not Ready");
  changeSample(api, "ProtectedVM", "orders-db", { status: { conditions: [unreported] } });
}

function withoutOperator(api: FakeApiServer): void {
  api.forbidden.add("nodes");
  api.put(buildOperatorLease(600_000));
}

export const outageStates = {
  "machines-down": {
    path: "machines",
    arrange: withLostNodes,
    expectedText: "1 of 5 is down. The state of 1 of 5 is unknown.",
  },
  "machine-down": { path: "machines/shop/web", arrange: withLostNodes, expectedText: "No node runs web." },
  "machine-unknown": {
    path: "machines/shop/web",
    arrange: withoutOperator,
    expectedText: /^It is not known whether web runs/,
  },
  "sites-unknown": { path: "sites", arrange: withoutOperator, expectedText: /^No operator has updated/ },
  "recovery-unknown": { path: "recovery", arrange: withoutOperator, expectedText: /^No operator has updated/ },
};
