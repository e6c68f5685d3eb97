import { expect, test } from "@jest/globals";
import { textWith } from "../../../test/fixtures/messages.ts";
import { buildSide, holding, record as quorumRecord } from "../../../test/fixtures/replication/protocol-side.ts";
import { advanceAsOwner, isRetiredBy } from "../core/generation.ts";
import type { Override, QuorumRecord } from "../core/quorum-record.ts";
import { silentLog } from "../../platform/telemetry/log.ts";
import { QuorumRequests, type QuorumRequestsOptions } from "./quorum-requests.ts";

const order = { who: "ann", why: "the site has burnt down", at: "2026-03-01T10:00:00Z", term: 1 };
const forced = { owner: "b", peer: "a", term: 2, override: { ...order, term: 2 } };

test.each([
  ["was recorded", forced, ["the disks are accepted", "recordRead", "recordRead"]],
  ["was not recorded", { owner: "a", peer: "b", term: 1 }, ["recordRead", "recordRead"]],
  [
    "is not the recorded one",
    { ...forced, override: { ...forced.override, at: "before" } },
    ["recordRead", "recordRead"],
  ],
  ["was followed by other owners", { ...forced, term: 4 }, ["recordRead", "recordRead"]],
])("an override whose response is lost, and that %s", async (_what, record, expected) => {
  const calls: string[] = [];
  const problems = new Map<string, string>();
  const quorums = {
    force: async () => ({ tag: "unknown", why: "the connection ended" }),
    read: async () => ({ tag: "read", record: record as QuorumRecord }),
  } as unknown as QuorumRequestsOptions["quorums"];
  const requests = new QuorumRequests({
    guest: "web",
    peerNode: "a",
    quorums,
    log: silentLog,
    problems,
    side: () => buildSide("b", holding, [], 8),
    storeGeneration: () => Promise.resolve(),
    post: ({ tag }) => calls.push(tag),
  });
  await requests.force(order, () => calls.push("the disks are accepted"));
  expect([calls, problems.get("override")]).toEqual([[], textWith("the connection ended")]);
  requests.performers.readRecord({ tag: "readRecord" });
  requests.performers.readRecord({ tag: "readRecord" });
  await new Promise(setImmediate);
  expect([calls, problems.has("override")]).toEqual([expected, record !== forced]);
});

test.each([
  ["without a conflict", new Map<string, string>(), false],
  ["that its standby has refused as outdated", new Map([["generation", "b has writes that a has lost"]]), true],
])("an override to a primary %s retires the standby only in a conflict", async (_what, problems, isRetired) => {
  const generation = advanceAsOwner(undefined, quorumRecord);
  let sent: Pick<Override, "basis"> = {};
  const force = async (_guest: string, change: { override: typeof sent }) => {
    sent = change.override;
    return { tag: "unknown", why: "the connection ended" };
  };
  const side = () => ({ generation, state: { role: "primary", tag: "alone" } });
  const options = { quorums: { force }, log: silentLog, problems, side } as unknown as QuorumRequestsOptions;
  await new QuorumRequests(options).force(order, () => undefined);
  expect(isRetiredBy({ ...generation, isOwner: false }, { ...sent, term: 9 })).toBe(isRetired);
});

test("a response of the quorum expires, because a standby reads no record while its primary keeps connecting", async () => {
  const options = {
    quorums: { read: async () => ({ tag: "read", record: quorumRecord }) },
    problems: new Map(),
    side: () => buildSide("b", { ...holding, link: null }, ["ring"], 0),
    post: () => undefined,
  };
  const requests = new QuorumRequests(options as unknown as QuorumRequestsOptions);
  const history = [requests.hasResponded];
  requests.performers.readRecord({ tag: "readRecord" });
  await new Promise(setImmediate);
  for (let second = 1; second <= 6; second += 1) {
    requests.tick();
    history.push(requests.hasResponded);
  }
  expect(history).toEqual([false, true, true, true, true, true, false]);
});

test("a standby without its QEMU keeps its record current, because the operator starts one that has all commits", async () => {
  const side = buildSide("b", { role: "standby", tag: "waiting", ready: false, holds: null }, [], 0);
  let record = side.record;
  const posted: unknown[] = [];
  const quorums = { read: async () => ({ tag: "read", record }) };
  const options = { quorums, problems: new Map(), side: () => side, post: (event: unknown) => posted.push(event) };
  const requests = new QuorumRequests(options as unknown as QuorumRequestsOptions);
  const pass = async (seconds: number): Promise<void> => {
    for (let left = seconds; left > 0; left -= 1) {
      requests.tick();
      await new Promise(setImmediate);
      expect(requests.hasResponded).toBe(true);
    }
  };
  await pass(9);
  expect(posted).toEqual([]);
  record = { ...quorumRecord, version: quorumRecord.version + 1, peerState: "Stale" };
  await pass(3);
  expect(posted).toEqual([{ tag: "recordRead", record }]);
});
