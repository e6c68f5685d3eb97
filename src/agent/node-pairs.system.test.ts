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
import { encodeMacAddresses } from "../api/mac-addresses.ts";

test("a shut-down side receives its peer's reports, and filters the VM's address until it is the primary", async () => {
  const directory = mkdtempSync(join(tmpdir(), "twinrun-pairs-"));
  const peer = buildReportedSide("node-a", buildReport({ role: "primary", state: "alone" }));
  const own = { ...buildReportedSide("node-b", buildReport()), role: "ended" };
  const pair = buildGuestPair({ sides: [buildSide("node-a"), buildSide("node-b")] }, { sides: [peer, own] });
  const mac = "02:00:00:00:00:01";
  const update = jest.fn<(addresses: readonly string[]) => Promise<void>>();
  const cluster = {
    listPages: (_scope: unknown, onPage: (page: object) => void) => {
      onPage({ items: [{ ...pair, metadata: { ...pair.metadata, annotations: encodeMacAddresses([mac]) } }] });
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
    filter: { update, close: () => undefined },
    log: silentLog,
  });
  const rejoin = jest.fn();
  let report: object | null = null;
  const guest = { rejoin, readStatus: () => ({ report, supervision: "ended" }) };
  pairs.attach({ findGuest: () => guest, readGuest: () => undefined, readFaults: () => [] } as unknown as PairControl);
  const onAssignments = jest.fn();
  try {
    pairs.source.watch({ onAssignments, onProblem: () => undefined });
    expect(await until("the report arrives", () => rejoin.mock.calls[0])).toEqual([peer]);
    expect(onAssignments.mock.calls).toMatchObject([[[{ peerNode: "node-a" }]]]);
    expect(update).toHaveBeenLastCalledWith([mac]);
    report = buildReport({ role: "primary" });
    pairs.guestChanged("web");
    expect(update).toHaveBeenLastCalledWith([]);
  } finally {
    pairs.close();
    rmSync(directory, { recursive: true });
  }
});
