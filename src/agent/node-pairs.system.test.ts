import { expect, jest, test } from "@jest/globals";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { until } from "../../test/fixtures/replication/agent-host.ts";
import { buildReport } from "../../test/fixtures/replication/engine-report.ts";
import { buildReportedSide } from "../../test/fixtures/api/guest-pair-rows.ts";
import { buildGuestPair, buildSide } from "../../test/fixtures/cluster/resources.ts";
import { silentLog } from "../platform/telemetry/log.ts";
import { NodePairs, type NodePairsOptions, type PairControl } from "./node-pairs.ts";

test("a side that rests hears what its peer reports", async () => {
  const directory = mkdtempSync(join(tmpdir(), "twinrun-pairs-"));
  const peer = buildReportedSide("node-a", buildReport({ role: "primary", state: "alone" }));
  const own = { ...buildReportedSide("node-b", buildReport()), role: "ended" };
  const pair = buildGuestPair({ sides: [buildSide("node-a"), buildSide("node-b")] }, { sides: [peer, own] });
  const cluster = {
    listPages: (_scope: unknown, onPage: (page: object) => void) => {
      onPage({ items: [pair] });
      return Promise.resolve("1");
    },
    watch: () => {
      throw new Error("nothing changes in this test");
    },
  };
  const pairs = new NodePairs({
    cluster: cluster as unknown as NodePairsOptions["cluster"],
    namespace: "twinrun",
    node: "node-b",
    runDirectory: directory,
    stateDirectory: directory,
    log: silentLog,
  });
  const rejoin = jest.fn();
  const guest = { rejoin, readStatus: () => ({ report: null, supervision: "ended" }) };
  pairs.attach({ findGuest: () => guest, readGuest: () => undefined, readFaults: () => [] } as unknown as PairControl);
  const onAssignments = jest.fn();
  try {
    pairs.source.watch({ onAssignments, onProblem: () => undefined });
    expect(await until("it has heard", () => rejoin.mock.calls[0])).toEqual([peer]);
    expect(onAssignments.mock.calls).toMatchObject([[[{ peerNode: "node-a" }]]]);
  } finally {
    pairs.close();
    rmSync(directory, { recursive: true });
  }
});
