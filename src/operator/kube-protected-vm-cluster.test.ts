import { expect, test } from "@jest/globals";
import { failureWith } from "../../test/fixtures/messages.ts";
import type { SplitSitePair } from "../api/split-site-pair.ts";
import type { Action, Observed } from "../cluster/core/guest/plan-types.ts";
import { parseRefusal } from "../platform/kube/kube-failure.ts";
import { QuorumFailure } from "../replication/quorum/client/quorum-link.ts";
import { type KubeClusterOptions, KubeProtectedVmCluster } from "./kube-protected-vm-cluster.ts";

const LOST = { host: "192.0.2.1", port: 7400 };
const ALIVE = { host: "192.0.2.2", port: 7400 };

/** Deletes the record of a guest that has both quorums, of which LOST does not respond. */
async function deleteRecord(quorum: SplitSitePair["spec"]["quorum"]): Promise<readonly string[]> {
  const requested: string[] = [];
  const quorumRecords: KubeClusterOptions["quorumRecords"] = {
    remove: (_guest, [replica] = []) => {
      requested.push(replica?.host ?? "");
      const failure = new QuorumFailure({ code: "QuorumUnreachable", endpoints: [LOST.host] }, "it does not answer");
      return replica === LOST ? Promise.reject(failure) : Promise.resolve();
    },
  };
  const cluster = new KubeProtectedVmCluster({ quorumRecords, isLeader: () => true } as unknown as KubeClusterOptions);
  const splitSitePair = { spec: { quorum } } as SplitSitePair;
  const action: Action = { tag: "deleteRecord", guest: "shop", quorums: [[LOST], [ALIVE]] };
  await cluster.perform(action, { splitSitePair } as Observed);
  return requested;
}

test("a deletion waits until the record is removed from a quorum that is still in use", async () => {
  await expect(deleteRecord({ preferred: ["192.0.2.1:7400"], alternate: ["192.0.2.2:7400"] })).rejects.toThrow(
    new Error("it does not answer"),
  );
});

test("a quorum that was lost for good and is not named any more does not keep a deletion waiting", async () => {
  expect(await deleteRecord({ preferred: ["192.0.2.2:7400"] })).toEqual([LOST.host, ALIVE.host]);
});

test("no side is replaced by a plan that is older than the agents' last report", async () => {
  const buildPair = (second: string, resourceVersion?: string): unknown => ({
    metadata: { namespace: "twinrun", name: "web", resourceVersion },
    spec: { port: 7_100, sides: ["node-a", second].map((node) => ({ node, vmi: { namespace: "shop" } })) },
  });
  const options = { cluster: { read: () => Promise.resolve(buildPair("node-b", "8")) }, isLeader: () => true };
  const cluster = new KubeProtectedVmCluster(options as unknown as KubeClusterOptions);
  const action = { tag: "applyPair", pair: buildPair("node-c") } as Action;
  await expect(cluster.perform(action, { pair: buildPair("node-b", "7") } as Observed)).rejects.toThrow(
    failureWith("Outdated"),
  );
});

test("[sidecar-gate-status] a refusal for the feature gate Sidecar comes with the patch, which keeps the other gates", async () => {
  const message = "sidecar feature gate is not enabled in kubevirt-config, invalid entry metadata.annotations";
  const error = parseRefusal({ request: "POST", status: 422, body: JSON.stringify({ kind: "Status", message }) });
  const explain = (list: () => Promise<unknown>) =>
    new KubeProtectedVmCluster({ cluster: { list } } as unknown as KubeClusterOptions).explainRefusal(error);
  const configuration = { developerConfiguration: { featureGates: ["Snapshot"] } };
  const items = [{ metadata: { namespace: "virt", name: "kv" }, spec: { configuration } }];
  expect(await explain(() => Promise.resolve({ items }))).toMatch(
    /kubectl -n virt patch kubevirt kv .*"Snapshot","Sidecar"/,
  );
  expect(await explain(() => Promise.reject(new Error("unreachable")))).toContain("kubectl twinrun doctor");
});

test.each([
  [422, "denied request: failed to configure binding: paramKind kind `GuestPair` not yet synced to use for admission"],
  [403, 'virtualmachineinstances.kubevirt.io "db" is forbidden: not yet ready to handle request'],
])("status %i of an API server that is starting is no refusal", (status, message) => {
  const explain = (text: string) =>
    new KubeProtectedVmCluster({} as KubeClusterOptions).explainRefusal(
      parseRefusal({ request: "POST", status, body: JSON.stringify({ kind: "Status", message: text }) }),
    );
  expect([explain(message), explain("exceeded quota")]).toEqual([undefined, expect.stringContaining("quota")]);
});
