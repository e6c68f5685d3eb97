import { afterEach, expect, jest, test } from "@jest/globals";
import { sleep } from "../telemetry/sleep.ts";
import { parseRefusal } from "./kube-failure.ts";
import { LeaderElection, type LeaderElectionOptions } from "./leader-election.ts";

afterEach(() => {
  jest.useRealTimers();
});

function startLeader(annotate?: LeaderElectionOptions["annotate"]) {
  jest.useFakeTimers();
  const state = { latencyMs: 0, isLeading: false, lease: { metadata: { resourceVersion: "1" }, spec: {} } };
  const read = () => new Promise((resolve) => setTimeout(resolve, state.latencyMs, state.lease));
  const replace = async ({ metadata, spec }: typeof state.lease) => {
    await read();
    if (metadata.resourceVersion !== state.lease.metadata.resourceVersion) {
      throw parseRefusal({ request: "PUT", status: 409, body: '{"reason":"Conflict"}' });
    }
    return (state.lease = { metadata: { ...metadata, resourceVersion: `${metadata.resourceVersion}1` }, spec });
  };
  const timing = { leaseMs: 7_000, renewMs: 5_000, retryMs: 1_000 };
  const options = { cluster: { read, replace }, identity: "a", annotate, timing, clock: { nowMs: () => Date.now() } };
  void new LeaderElection(options as unknown as LeaderElectionOptions).run(async ({ signal }) => {
    state.isLeading = true;
    await sleep(3_600_000, signal);
    state.isLeading = false;
  }, new AbortController().signal);
  return state;
}

test("a leader renews in time if each request takes 1.8 s, because it sends only one", async () => {
  const state = startLeader();
  await jest.advanceTimersByTimeAsync(100);
  state.latencyMs = 1_800;
  await jest.advanceTimersByTimeAsync(28_000);
  expect([state.isLeading, state.lease.metadata.resourceVersion.length - 2]).toEqual([true, 10]);
});

test("a leader steps down at its next renewal if the Lease has another holder", async () => {
  const state = startLeader();
  await jest.advanceTimersByTimeAsync(100);
  expect(state.isLeading).toBe(true);
  state.lease = { metadata: { resourceVersion: "2" }, spec: { holderIdentity: "b" } };
  await jest.advanceTimersByTimeAsync(1_000);
  expect(state).toMatchObject({ isLeading: false, lease: { spec: { holderIdentity: "b" } } });
});

test("each renewal writes the present annotations", async () => {
  let report = "first";
  const state = startLeader(() => ({ report }));
  await jest.advanceTimersByTimeAsync(100);
  report = "second";
  await jest.advanceTimersByTimeAsync(1_000);
  expect(state.lease.metadata).toMatchObject({ annotations: { report: "second" } });
});
