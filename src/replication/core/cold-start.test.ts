import { describe, expect, test } from "@jest/globals";
import { holding } from "../../../test/fixtures/replication/protocol-side.ts";
import { defersColdStart, hasAllCommits, isStandbyAhead, isStillBehind, planStandbyQueryMs } from "./cold-start.ts";
import { advanceAsOwner } from "./generation.ts";
import { type Message, PROTOCOL_VERSION, type RefusalCode } from "./messages.ts";
import type { QuorumRecord } from "./quorum-record.ts";
import { startSide, step } from "./side.ts";
import type { ColdStartRequest, Effect, Side, SideEvent } from "./side-state.ts";

const shape = { qemuVersion: "", machine: "", ramBlocks: [], disks: [], devices: [] };
const stopped: QuorumRecord = {
  guest: "web",
  version: 3,
  term: 1,
  owner: "a",
  peer: "b",
  peerState: "InSync",
  epoch: 1,
  lastRequestId: "a1:2:declareInSync",
};
const read = (change: Partial<QuorumRecord> = {}): SideEvent => ({
  tag: "recordRead",
  record: { ...stopped, ...change },
});

function run(node: "a" | "b", events: readonly SideEvent[]): { side: Side; effects: Effect[]; requests: string[] } {
  const peer = node === "a" ? "b" : "a";
  const generation = { ...advanceAsOwner(undefined, stopped), isOwner: node === "a", syncedVersion: 3 };
  let side = startSide({ guest: "web", node, peer, createsRecord: false, mode: "FaultTolerant", nonce: "n" });
  const effects: Effect[] = [];
  for (const event of [{ tag: "started", found: "none", shape: null, generation } as const, read(), ...events]) {
    const next = step(side, event);
    side = next.side;
    effects.push(...next.effects);
  }
  const requests = effects.flatMap((effect) => (effect.tag === "askQuorum" ? effect.request.change.tag : []));
  return { side, effects, requests };
}

describe("a standby", () => {
  const claim: SideEvent = { tag: "coldStartAsked", request: "Claim" };
  const ready: SideEvent = { tag: "guestReady", shape, holds: null, stoppedTerm: 1 };

  test.each<[string, readonly SideEvent[], readonly string[]]>([
    ["after a clean stop", [claim, ready, read()], ["takeOver"]],
    ["after the record has moved", [claim, ready, read({ version: 5, lastRequestId: "b:4:settle" })], ["takeOver"]],
    ["only on request", [ready, read()], []],
    ["not without a clean stop", [claim, { tag: "guestReady", shape, holds: null }, read()], []],
    ["not once the owner may boot", [claim, ready, read({ version: 4, peerState: "Stale" })], []],
    ["not from an earlier stop", [claim, ready, read({ version: 5 })], []],
    ["not in a later term", [claim, ready, read({ version: 9, term: 3, lastRequestId: "b:8:settle" })], []],
  ])("claims the VM %s", (_, events, requests) => {
    expect(run("b", events).requests).toEqual(requests);
  });

  test.each<[string, readonly SideEvent[], string]>([
    ["a clean stop", [{ tag: "guestReady", shape, holds: null }], "its volumes do not hold the end of a clean stop"],
    ["the last session", [ready, read({ version: 5 })], "a may have run the VM since it stopped"],
    [
      "a generation",
      [{ tag: "volumesChecked", isUnbootable: false, isLost: true }, ready],
      "a may have run the VM since it stopped",
    ],
  ])("explains why it cannot start the VM without %s", (_, events, cause) => {
    const message = `b cannot start the VM, because ${cause}: start it on a`;
    const { effects } = run("b", [claim, ...events, read()]);
    expect(effects).toContainEqual({ tag: "reportRefusal", code: "NotStandby", message });
  });

  test("does not claim the VM while the owner is connected", () => {
    expect(run("b", [claim, ready, { tag: "linkUp", link: "l" }, read()]).requests).toEqual([]);
  });

  test.each<[string, readonly Message[], readonly string[]]>([
    ["retains its claim if the owner has only queried it", [], ["takeOver"]],
    [
      "drops its claim once the owner begins a session",
      [{ tag: "syncBegin", session: "1.e.1", ram: { tag: "full" }, disks: { tag: "hashes" } }],
      [],
    ],
  ])("%s", (_, later, requests) => {
    const hello: Message = { tag: "hello", version: PROTOCOL_VERSION, guest: "web", node: "a", term: 1, shape };
    const received = [hello, ...later].map((message): SideEvent => ({ tag: "received", link: "l", message }));
    const [up, down] = [{ tag: "linkUp", link: "l" } as const, { tag: "linkDown", link: "l", by: "closed" } as const];
    const result = run("b", [claim, ready, up, ...received, down, read()]);
    expect([result.requests, result.side.coldStart]).toEqual([requests, later.length === 0 ? "Claim" : undefined]);
  });

  test("claims nothing without a record", () => {
    const { side } = run("b", [claim, ready, read()]);
    const next = step({ ...side, record: null, generation: undefined }, { tag: "recordRead", record: null });
    expect(next.effects).toEqual([{ tag: "startTimer", timer: "look" }]);
  });

  test("has one request at a time, and repeats one that may have been granted even after the claim is withdrawn", () => {
    const lost: SideEvent = { tag: "quorumAnswered", requestId: "n:3:takeOver", outcome: { tag: "unknown" } };
    const pending = [claim, ready, read(), read()];
    expect(run("b", pending).requests).toEqual(["takeOver"]);
    const repeated = run("b", [...pending, lost, { tag: "coldStartAsked" }, read(), read()]);
    expect(repeated.requests).toEqual(["takeOver", "takeOver"]);
    expect(repeated.side.ask).toMatchObject({ inFlight: true, mayBeDelivered: true });
  });

  test("accepts no session while its request may still be granted", () => {
    const lost: SideEvent = { tag: "quorumAnswered", requestId: "n:3:takeOver", outcome: { tag: "unknown" } };
    const hello: Message = { tag: "hello", version: PROTOCOL_VERSION, guest: "web", node: "a", term: 1, shape };
    const received: SideEvent = { tag: "received", link: "l", message: hello };
    const respond = (...events: readonly SideEvent[]): unknown =>
      run("b", [claim, ready, read(), lost, ...events, received]).effects.findLast(({ tag }) => tag === "send");
    expect(respond()).toMatchObject({ message: { code: "TakeoverPending" } });
    expect(respond(read({ version: 4, peerState: "Stale" }))).toMatchObject({ message: { tag: "welcome" } });
  });
});

describe("a standby with all commits", () => {
  const ready: SideEvent = { tag: "guestReady", shape, holds: null, durableSince: { term: 1, version: 3 } };
  const graceOver: SideEvent = { tag: "timerFired", timer: "bootGrace" };
  const request = (coldStart: ColdStartRequest): SideEvent => ({ tag: "coldStartAsked", request: coldStart });
  const linkUp: SideEvent = { tag: "linkUp", link: "l" };

  test.each<[string, readonly SideEvent[], readonly string[]]>([
    ["without a request", [read(), graceOver], ["takeOver"]],
    ["after the record has moved", [read({ version: 5, lastRequestId: "b:4:settle" }), graceOver], ["takeOver"]],
    ["not before its grace period is over", [request("Claim"), read(), read()], []],
    ["not once the owner has run alone", [read(), read({ version: 4, peerState: "Stale" }), graceOver], []],
    ["not from an earlier session", [read({ version: 5 }), graceOver], []],
    ["not while the owner starts it", [read(), request("Wait"), graceOver], []],
    ["not during a check of the volumes", [request("Check"), read(), graceOver], []],
    ["not while the owner is connected", [linkUp, read(), graceOver], []],
  ])("claims the VM %s", (_, events, requests) => {
    expect(run("b", [ready, ...events]).requests).toEqual(requests);
  });

  test("waits once, however often it reads the record, and only while it may boot", () => {
    const { effects } = run("b", [ready, read(), read(), read({ version: 4, peerState: "Stale" })]);
    const changes = effects.filter((effect) => "timer" in effect && effect.timer === "bootGrace");
    expect(changes.map(({ tag }) => tag)).toEqual(["startTimer", "stopTimer"]);
  });

  test.each<[string, readonly SideEvent[]]>([
    ["a link was up", [linkUp, { tag: "linkDown", link: "l", by: "closed" }]],
    ["the quorum was down", [{ tag: "recordUnread" }]],
    [
      "its request has not reached the quorum",
      [graceOver, { tag: "quorumAnswered", requestId: "n:3:takeOver", outcome: { tag: "unreachable" } }],
    ],
  ])("lets the owner go first again after %s", (_, events) => {
    const before = run("b", [ready, read(), ...events]);
    expect(before.side.timers).not.toContain("bootGrace");
    const after = run("b", [ready, read(), ...events, read()]);
    expect(after.effects.slice(before.effects.length)).toContainEqual({ tag: "startTimer", timer: "bootGrace" });
    expect(after.requests).toEqual(before.requests);
  });
});

describe("a standby is known to have all commits", () => {
  const declaration = { term: 1, version: 3 };
  const waiting = run("b", [{ tag: "guestReady", shape, holds: null }]).side;
  const beforeSession = { ...stopped, version: 2, peerState: "Stale", lastRequestId: "a1:1:runAlone" } as const;
  const inSession = { ...waiting, record: beforeSession, state: holding };

  test.each<[string, Side, boolean, boolean]>([
    ["in a session, also without the quorum", inSession, false, true],
    ["in a session, before it has read any record", { ...inSession, record: null }, false, true],
    ["not in a session of another declaration", { ...inSession, record: { ...stopped, term: 2 } }, true, false],
    ["while the quorum confirms its declaration", waiting, true, true],
    ["not before it has read the record", { ...waiting, record: null }, true, false],
    ["not once the quorum has stopped responding", waiting, false, false],
    ["not if the quorum has lost its record since", { ...waiting, recordConflict: "Missing" }, true, false],
    ["not from a record that precedes its declaration", { ...waiting, record: beforeSession }, true, false],
    ["not once the session has lost its link", { ...inSession, state: { ...holding, link: null } }, true, false],
    [
      "not in a session that the owner has left",
      { ...inSession, record: { ...beforeSession, version: 4 } },
      true,
      false,
    ],
    ["not if the record names another standby", { ...waiting, record: { ...stopped, peer: "c" } }, true, false],
  ])("%s", (_, side, isQuorumResponding, expected) => {
    expect(hasAllCommits(side, declaration, isQuorumResponding)).toBe(expected);
    expect(hasAllCommits(side, undefined, isQuorumResponding)).toBe(false);
  });
});

const qemuReady: SideEvent = { tag: "guestReady", shape, holds: null };

describe("an owner whose standby is in sync", () => {
  const graceOver: SideEvent = { tag: "timerFired", timer: "coldGrace" };
  const checked = (isUnbootable: boolean): SideEvent => ({ tag: "volumesChecked", isUnbootable, isLost: false });
  const granted: SideEvent = {
    tag: "quorumAnswered",
    requestId: "n:3:runAlone",
    outcome: { tag: "granted", changed: true, record: { ...stopped, version: 4, peerState: "Stale" } },
  };
  const takenOver = read({ version: 4, term: 2, owner: "b", peer: "a", peerState: "Stale" });

  test.each<[string, readonly SideEvent[], string]>([
    ["checks its volumes first", [read()], "startGuest"],
    ["does not run without permission", [checked(false), qemuReady], "startGuest askQuorum"],
    ["runs the QEMU that it has checked", [checked(false), qemuReady, granted], "startGuest askQuorum resumeGuest"],
    [
      "leaves the VM to it if they are unusable",
      [checked(true), qemuReady, read(), takenOver],
      "startGuest killGuest exit",
    ],
    [
      "passes the agent's checks again after an outage of the quorum",
      [checked(false), qemuReady, { ...granted, outcome: { tag: "unreachable" } }, granted],
      "startGuest askQuorum startGuest",
    ],
    [
      "passes them again after it had to wait",
      [{ tag: "coldStartAsked", request: "Wait" }, checked(false), qemuReady, { tag: "coldStartAsked" }],
      "startGuest startGuest",
    ],
    ["leaves the VM to it if QEMU fails", [{ tag: "guestFailed" }], "startGuest exit"],
    ["gives it up before a restore", [{ tag: "restorePending" }, granted], "startGuest askQuorum startGuest"],
  ])("%s", (_, events, expected) => {
    const tags = run("a", [graceOver, ...events]).effects.map(({ tag }) => tag);
    expect(tags.filter((tag) => /^(start|resume|kill)Guest|askQuorum|exit/.test(tag)).join(" ")).toBe(expected);
  });
});

test("an owner that has to wait keeps the record in sync, until the wait or the choice ends", () => {
  const waiting: readonly SideEvent[] = [
    { tag: "coldStartAsked", request: "Wait" },
    { tag: "timerFired", timer: "coldGrace" },
    read(),
  ];
  expect(run("a", waiting).requests).toEqual([]);
  expect(defersColdStart({ ...run("a", waiting).side, record: null })).toBe(false);
  expect(run("a", [...waiting, { tag: "coldStartAsked" }, qemuReady]).requests).toEqual(["runAlone"]);
  expect(run("a", [...waiting, read({ version: 4, peerState: "Stale" })]).requests).toEqual(["runAlone"]);
});

describe("before it boots, an owner", () => {
  const { side } = run("a", []);
  const stale = { ...stopped, peerState: "Stale" } as const;

  test.each<[string, Partial<Side>, number | undefined, number | undefined]>([
    ["waits for a standby in sync", {}, undefined, 8_000],
    ["waits only briefly if the VM has not run since its stop", {}, 1, 1_000],
    ["waits if the stop was in another term", { record: { ...stopped, term: 3 } }, 1, 8_000],
    ["waits if the stop was in another session", { record: { ...stopped, version: 5 } }, 1, 8_000],
    ["waits if it has lost its generation", { generation: undefined }, 1, 8_000],
    ["waits less for a stale standby", { record: stale }, 1, 3_000],
    ["does not query before the VM's first boot", { record: stale, generation: undefined }, undefined, undefined],
    ["does not query a new standby", { peer: "c" }, undefined, undefined],
    ["does not query without a record", { record: null }, undefined, undefined],
  ])("%s", (_, change, stoppedTerm, expected) => {
    expect(planStandbyQueryMs({ ...side, ...change }, stoppedTerm)).toBe(expected);
  });

  test("yields only to a standby that has writes that it lacks", () => {
    const codes: RefusalCode[] = ["PrimaryOutdated", "Diverged", "Retired", "TakeoverPending", "MachineMismatch"];
    const refusals = codes.map((code): Message => ({ tag: "refuse", code, message: "", term: 1 }));
    expect([...refusals, undefined].map(isStandbyAhead)).toEqual([true, true, false, false, false, false]);
  });
});

test("an owner that has yielded stays behind until its standby welcomes it, or the term changes", () => {
  const responses = [undefined, { tag: "refuse" }, { tag: "welcome" }] as Parameters<typeof isStillBehind>[2][];
  expect(responses.map((response) => isStillBehind(3, 3, response))).toEqual([true, true, false]);
  expect([isStillBehind(2, 3, undefined), isStillBehind(undefined, 3, undefined)]).toEqual([false, false]);
});
