import { expect, jest, test } from "@jest/globals";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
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

test("a primary reports at once if its standby has lost a port since its last report", async () => {
  jest.useFakeTimers({ doNotFake: ["nextTick", "performance", "setTimeout", "clearTimeout"] });
  const directory = mkdtempSync(join(tmpdir(), "twinrun-pairs-"));
  const fault = { component: "uplink/port:veth1", state: "OutOfService", lastAt: new Date().toISOString() };
  const peer = { ...buildReportedSide("node-a", buildReport({ role: "standby" })), faults: [fault] };
  const pair = { ...buildGuestPair({ sides: [buildSide("node-a"), buildSide("node-b")] }), status: { sides: [peer] } };
  const applyStatus = jest.fn(() => Promise.resolve());
  const cluster = {
    listPages: (_scope: unknown, onPage: (page: object) => void) => {
      onPage({ items: [pair] });
      return Promise.resolve("1");
    },
    watch: () => {
      throw new Error("nothing changes in this test");
    },
    applyStatus,
  };
  const pairs = new NodePairs({
    cluster: cluster as unknown as NodePairsOptions["cluster"],
    namespace: "twinrun",
    node: "node-b",
    runDirectory: directory,
    stateDirectory: directory,
    filter: { update: () => Promise.resolve(), close: () => undefined },
    log: silentLog,
  });
  const status = { disks: [], links: [], qemu: null, wantedShape: null, trouble: null, report: buildReport() };
  const readGuest = () => ({ ...status, mode: "FaultTolerant", peerNode: "node-a", supervision: "running" });
  pairs.attach({ findGuest: () => undefined, readGuest, readFaults: () => [] } as unknown as PairControl);
  try {
    pairs.source.watch({ onAssignments: () => undefined, onProblem: () => undefined });
    await until("it is written", () => applyStatus.mock.calls[0]);
    for (let seconds = 0; seconds < 5; seconds += 1) {
      await sleep(10);
      jest.advanceTimersByTime(1_000);
      pairs.guestChanged(pair.spec["guest"] as string);
    }
    expect(applyStatus).toHaveBeenCalledTimes(2);
  } finally {
    jest.useRealTimers();
    pairs.close();
    rmSync(directory, { recursive: true });
  }
});
