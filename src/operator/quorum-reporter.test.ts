import { afterEach, expect, jest, test } from "@jest/globals";
import { buildPod } from "../../test/fixtures/ui/doctor-facts.ts";
import { parseQuorumReport } from "../api/quorum-report-schema.ts";
import { QUORUM_REPORT_ANNOTATION } from "../cluster/core/objects/quorum-report.ts";
import type { Cluster } from "../platform/kube/cluster.ts";
import { silentLog } from "../platform/telemetry/log.ts";
import { QuorumReporter } from "./quorum-reporter.ts";

afterEach(() => {
  jest.useRealTimers();
});

test("the report has no address, and is withdrawn while the pods cannot be listed and when the leadership ends", async () => {
  jest.useFakeTimers();
  const containers = [{ name: "quorum", args: ["--store=etcd:https://192.0.2.9:2379"] }];
  const items = [{ ...buildPod("quorum", "node-a"), spec: { nodeName: "node-a", containers } }];
  let isDown = false;
  const list = () => (isDown ? Promise.reject(new Error("timeout")) : Promise.resolve({ items }));
  const [reporter, leadership] = [new QuorumReporter(), new AbortController()];
  const cluster = { list } as unknown as Cluster;
  const running = reporter.run({ cluster, namespace: "twinrun", log: silentLog, signal: leadership.signal });
  const readLater = async (): Promise<unknown> => {
    await jest.advanceTimersByTimeAsync(2_000);
    return parseQuorumReport(reporter.encodeAnnotations("a", undefined)[QUORUM_REPORT_ANNOTATION], "a");
  };
  const report = { holder: "a", members: [{ component: "quorum", node: "node-a", isReady: true, store: "etcd" }] };
  expect(await readLater()).toEqual(report);
  isDown = true;
  expect(await readLater()).toBeUndefined();
  isDown = false;
  expect(await readLater()).toEqual(report);
  leadership.abort();
  await running;
  expect(await readLater()).toBeUndefined();
});
