import { afterEach, beforeEach, describe, expect, jest, test } from "@jest/globals";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { textWith } from "../../../../test/fixtures/messages.ts";
import type { EngineMessage } from "../../core/assignment.ts";
import { type ContentProof, decideVerificationNeed } from "../../core/provenance.ts";
import type { Log } from "../../../platform/telemetry/log.ts";
import { FaultReporter } from "../guest/fault-reporter.ts";
import type { Replication } from "./replication.ts";
import { type Verified, VerificationEnded } from "./verification.ts";
import { latestSlotMs } from "./verification-schedule.ts";
import { findVerificationBlocker, type VerificationContext, VerificationWatch } from "./verification-watch.ts";

const silence = (): void => undefined;
const log = { info: silence, warn: silence, error: silence, debug: silence } as unknown as Log;

const memory = { area: 0, component: "memory", bytes: 8192 } as const;
const equal = { ...memory, differingBytes: 0, leftBytes: 0, unknownBytes: 0 };
const found = (area: Partial<typeof equal> = {}): Verified => ({
  epoch: 7,
  comparedBytes: 8192,
  isLoadChecked: false,
  areas: [{ ...equal, ...area }],
  disputed: [],
  proofs: {},
});

let runDirectory = "";
let stateDirectory = "";
let proofs: [primary: ContentProof, standby: ContentProof];
let watches: VerificationWatch[] = [];
let disputeReports: unknown[] = [];
let reported: EngineMessage[] = [];

beforeEach(() => {
  runDirectory = mkdtempSync(join(tmpdir(), "twinrun-watch-"));
  stateDirectory = mkdtempSync(join(tmpdir(), "twinrun-state-"));
  reported = [];
  disputeReports = [];
  proofs = ["Compared", "Compared"];
  watches = [];
});

afterEach(async () => {
  await Promise.all(watches.map(({ saved }) => saved));
  rmSync(stateDirectory, { recursive: true });
  jest.restoreAllMocks();
  rmSync(runDirectory, { recursive: true });
});

function startWatch(requested?: string): VerificationWatch {
  const watch = new VerificationWatch({
    guest: "web",
    node: "node-a",
    stateDirectory,
    peerNode: "node-b",
    runDirectory,
    initialRequest: requested,
    log,
    provenance: {
      get verificationNeed() {
        return decideVerificationNeed(...proofs);
      },
      onCompared: () => (proofs = ["Compared", "Compared"]),
    },
    overwrites: { permitInSync: () => [], report: (...report) => disputeReports.push(report) },
    onDiskFailed: silence,
    onChanged: silence,
    faultReporter: new FaultReporter((message) => reported.push(message)),
  });
  watches.push(watch);
  return watch;
}

/** A fake session whose verifications the test completes. */
function fakeSession(): { readonly replication: Replication; readonly ends: ((how: Verified | Error) => void)[] } {
  const ends: ((how: Verified | Error) => void)[] = [];
  const verify = (): unknown => ({
    percent: 40,
    found: found(),
    run: () =>
      new Promise((resolve, reject) => {
        ends.push((how) => {
          (how instanceof Error ? reject : resolve)(how);
        });
      }),
  });
  return { replication: { verify, session: "1.n.1" } as unknown as Replication, ends };
}

const settle = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));
const contextOf = (replication: Replication, change: Partial<VerificationContext> = {}): VerificationContext => ({
  state: "protected",
  replication,
  every: undefined,
  ...change,
});

test("a request is served once, and reported with its token", async () => {
  const { replication, ends } = fakeSession();
  const watch = startWatch("of before");
  watch.request("of before", false);
  watch.tick(contextOf(replication));
  expect(ends.length).toBe(0);
  watch.request("now", false);
  watch.tick(contextOf(replication));
  expect(watch.report).toMatchObject({ percent: 40 });
  ends[0]?.(found());
  await settle();
  watch.request("now", false);
  watch.tick(contextOf(replication));
  expect(ends.length).toBe(1);
  expect(watch.report).toMatchObject({ percent: null, last: { asked: "now", comparedBytes: 8192, differingBytes: 0 } });
  expect(startWatch("now").report).toEqual(watch.report);
});

test("a difference is a fault of the other node, which ends when it is repaired", async () => {
  const { replication, ends } = fakeSession();
  const watch = startWatch();
  watch.request("first", false);
  watch.tick(contextOf(replication));
  ends[0]?.(found({ differingBytes: 8192 }));
  await settle();
  const fault = { component: "memory", code: "StandbyDiffers", node: "node-b" };
  expect(reported).toEqual([
    { tag: "fault", ...fault, message: textWith("2", "7") },
    { tag: "repaired", ...fault },
  ]);
  watch.request("second", false);
  watch.tick(contextOf(replication));
  ends[1]?.(found({ differingBytes: 8192, leftBytes: 4096 }));
  await settle();
  expect(watch.report?.last).toMatchObject({ differingBytes: 8192, leftBytes: 4096 });
  expect(reported.filter(({ tag }) => tag === "repaired").length).toBe(1);
});

test("a scheduled verification also serves a request that arrives meanwhile", async () => {
  const { replication, ends } = fakeSession();
  const watch = startWatch();
  const context = contextOf(replication, { every: "1ms" });
  await new Promise((resolve) => setTimeout(resolve, 5));
  watch.tick(context);
  watch.request("now", false);
  ends[0]?.(found());
  await settle();
  expect(watch.report?.last?.asked).toBe("now");
});

describe("an unfinished verification", () => {
  test("says why, keeps the last result, and waits before the schedule tries again", async () => {
    const { replication, ends } = fakeSession();
    const watch = startWatch();
    watch.request("first", false);
    watch.tick(contextOf(replication));
    ends[0]?.(found());
    await settle();
    watch.request("second", false);
    watch.tick(contextOf(replication));
    ends[1]?.(new VerificationEnded({ code: "VerificationEnded" }, "the standby was lost"));
    await settle();
    expect(watch.report).toMatchObject({
      last: { asked: "first" },
      refusal: { asked: "second", message: textWith("40 %") },
    });
    watch.tick(contextOf(replication, { every: "1ms" }));
    expect(ends.length).toBe(2);
  });

  test("is reported by the next engine", () => {
    const { replication } = fakeSession();
    const watch = startWatch();
    watch.request("now", false);
    watch.tick(contextOf(replication));
    expect(startWatch("now").report).toMatchObject({ percent: null, refusal: { asked: "now" } });
  });

  test("a standby ignores a request, even after a takeover", () => {
    const { replication, ends } = fakeSession();
    const watch = startWatch();
    watch.request("now", true);
    watch.tick(contextOf(replication));
    expect([ends.length, watch.report]).toEqual([0, undefined]);
  });

  test.each([
    { state: "protected", message: undefined },
    { state: "syncing", message: "syncing" },
  ])("$state", ({ state, message }) => {
    const blocker = findVerificationBlocker({ state });
    expect(blocker).toEqual(message === undefined ? undefined : textWith(message));
  });
});

test("a clock that was a year ahead does not delay the next scheduled verification", () => {
  const [nowMs, dayMs] = [Date.now(), 86_400_000];
  const clock = jest.spyOn(Date, "now").mockReturnValue(nowMs + 365 * dayMs);
  const { replication, ends } = fakeSession();
  const watch = startWatch();
  for (const days of [0, 1]) {
    clock.mockReturnValue(nowMs + days * dayMs);
    watch.tick(contextOf(replication, { every: "24h" }));
    expect(ends).toHaveLength(days);
  }
});

describe("the weekly schedule", () => {
  const hourMs = 3_600_000;
  const slotMs = latestSlotMs("web", 168 * hourMs, Date.now());
  const setHour = (hour: number): unknown => jest.spyOn(Date, "now").mockReturnValue(slotMs + hour * hourMs);

  test("makes up for a slot that passed while the node was off, once", async () => {
    const { replication, ends } = fakeSession();
    const counts: number[] = [];
    for (const bootHour of [-10, 1, 20]) {
      rmSync(join(runDirectory, "verification.json"), { force: true });
      setHour(bootHour);
      const watch = startWatch();
      for (const hour of [bootHour, bootHour + 5]) {
        setHour(hour);
        watch.tick(contextOf(replication, { every: "7d" }));
        counts.push(ends.length);
      }
      ends.at(-1)?.(found());
      await settle();
      await watch.saved;
    }
    expect(counts).toEqual([0, 0, 0, 1, 1, 1]);
  });

  test("does not repeat the former primary's verification after a switchover", () => {
    const { replication, ends } = fakeSession();
    setHour(-1);
    const watch = startWatch();
    const counts = (
      [
        [1, "holding"],
        [2, "protected"],
        [100, "protected"],
        [169, "protected"],
      ] as const
    ).map(([hour, state]) => {
      setHour(hour);
      watch.tick(contextOf(replication, { every: "7d", state }));
      return ends.length;
    });
    expect(counts).toEqual([0, 0, 0, 1]);
  });
});

describe("replicas that are not proven to be equal", () => {
  const disk = { ...equal, area: 1, component: "disk/data", differingBytes: 8192 } as const;

  function start(...given: typeof proofs) {
    proofs = given;
    const [watch, { replication, ends }] = [startWatch(), fakeSession()];
    const wait = (seconds: number, every?: string): void => {
      Array.from({ length: seconds }).forEach(() => watch.tick(contextOf(replication, { every })));
    };
    return { watch, ends, wait };
  }

  test.each([
    [0, undefined],
    [8192, true],
  ])(
    "are verified once after an upgrade, even without a schedule; with %i bytes left, isRequired is %s",
    async (leftBytes, isRequired) => {
      const { watch, ends, wait } = start("LegacyPrimary", "LegacyStandby");
      expect(watch.report?.isRequired).toBe(true);
      wait(1);
      ends[0]?.({ ...found(), areas: [{ ...disk, leftBytes }] });
      await settle();
      wait(60);
      expect([ends.length, watch.report?.isRequired]).toEqual([1, isRequired]);
    },
  );

  test("are verified soon after a reboot, unless the schedule is off", () => {
    const { watch, ends, wait } = start("Compared", "Recorded");
    wait(60);
    expect(ends).toHaveLength(0);
    wait(1, "7d");
    expect([ends.length, watch.report?.isRequired]).toEqual([1, undefined]);
  });

  test("are in dispute if they differ without a permit, and neither is blamed", async () => {
    const { watch, ends, wait } = start("Recorded", "Recorded");
    const disputed = [{ disk: disk.component.slice("disk/".length), offset: 0, bytes: 8192 }];
    const busy = { ...equal, component: "disk/busy", unknownBytes: 8192 } as const;
    wait(60, "7d");
    ends[0]?.({ ...found(), areas: [{ ...disk, differingBytes: 8192, leftBytes: 8192 }, busy], disputed });
    await settle();
    expect(reported).toMatchObject([{ tag: "repaired", component: "disk/busy" }]);
    expect(watch.report?.last).toMatchObject({ differingBytes: 8192, leftBytes: 8192 });
    expect([disputeReports, proofs]).toEqual([[[disputed, [disputed[0]?.disk]]], ["Recorded", "Recorded"]]);
  });
});
