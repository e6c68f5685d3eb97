/** Tests of a side whose guest has been started at another site. */
import { afterEach, beforeEach, expect, test } from "@jest/globals";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { textWith } from "../../../test/fixtures/messages.ts";
import type { QuorumRequest } from "../core/quorum-record.ts";
import { startSide } from "../core/side.ts";
import { silentLog } from "../../platform/telemetry/log.ts";
import { OtherSite } from "./other-site.ts";

let runDirectory: string;
let problems: Map<string, string>;
let calls: string[];
let pauseChanges: boolean[];

beforeEach(() => {
  runDirectory = mkdtempSync(join(tmpdir(), "twinrun-site-"));
  problems = new Map();
  calls = [];
  pauseChanges = [];
});

afterEach(() => {
  rmSync(runDirectory, { recursive: true });
});

function open(role: "primary" | "standby"): OtherSite {
  const start = { guest: "web", node: "a", peer: "b", createsRecord: true, mode: "FaultTolerant", nonce: "n" } as const;
  const state =
    role === "primary"
      ? ({ role, tag: "alone", last: null } as const)
      : ({ role, tag: "waiting", ready: true, holds: null } as const);
  const recordCall = (what: string) => () => {
    calls.push(what);
  };
  return new OtherSite({
    runDirectory,
    problems,
    log: silentLog,
    output: {
      hold: recordCall("hold"),
      performers: {
        openOutput: recordCall("open"),
        leaseOutput: recordCall("lease"),
        holdOutput: recordCall("hold"),
        discardOutput: recordCall("discard"),
      },
    },
    watch: {
      pause: async (verb) => {
        calls.push(`pause ${verb}`);
        return true;
      },
    },
    quorum: {
      request: async ({ change }) => {
        calls.push(change.tag);
      },
      force: async () => undefined,
    },
    side: () => ({ ...startSide(start), state }),
    post: (event) => {
      calls.push(event.tag === "quorumAnswered" ? event.outcome.tag : event.tag);
    },
    onPaused: (isPaused) => {
      pauseChanges.push(isPaused);
    },
    leavePair: recordCall("leave the pair"),
    onProblem: recordCall("report"),
    restartEngine: recordCall("leave"),
  });
}

const superseded = { tag: "superseded", by: "ann", reason: "the site was flooded" } as const;
const over = { tag: "superseded", by: null, reason: "" } as const;
const request = (tag: "takeOver" | "runAlone"): QuorumRequest =>
  ({ requestId: "r", change: { tag } }) as unknown as QuorumRequest;

test("a running guest is paused with its output buffered, also under the next engine, while it is superseded", () => {
  const site = open("primary");
  site.performers.openOutput({ tag: "openOutput" });
  expect(calls.splice(0)).toEqual(["open"]);
  site.update(superseded);
  site.update(superseded);
  expect(calls.splice(0)).toEqual(["hold", "pause begin", "report"]);
  expect(problems.get("superseded")).toEqual(textWith("ann", "flooded"));

  problems.clear();
  const next = open("primary");
  expect(problems.get("superseded")).toBe(next.blocker);
  next.performers.openOutput({ tag: "openOutput" });
  next.performers.leaseOutput({ tag: "leaseOutput" });
  expect(calls.splice(0)).toEqual(["hold", "pause begin", "hold", "pause begin"]);
  next.update(over);
  expect([calls.splice(0), problems.size, open("primary").blocker]).toEqual([["leave", "report"], 0, undefined]);
});

test("a planned move ends the pair's session, and the last point is cut once the guest is paused", async () => {
  const site = open("primary");
  site.update({ ...superseded, move: "at noon" });
  expect([site.isMoving, site.plannedMove]).toEqual([true, undefined]);
  await new Promise(setImmediate);
  expect([calls.splice(0), site.plannedMove, pauseChanges]).toEqual([
    ["hold", "pause begin", "leave the pair", "report"],
    "at noon",
    [true],
  ]);
  site.update(over);
  expect([calls.splice(0), site.plannedMove, pauseChanges]).toEqual([["leave", "report"], undefined, [true, false]]);

  const standby = open("standby");
  standby.update({ ...superseded, move: "at noon" });
  expect([calls, standby.plannedMove]).toEqual([["leave the pair", "report"], undefined]);
});

test("a standby does not request a takeover", async () => {
  const site = open("standby");
  await site.quorum.request(request("takeOver"));
  site.update(superseded);
  await site.quorum.request(request("takeOver"));
  await site.quorum.request(request("runAlone"));
  site.update(over);
  await site.quorum.request(request("takeOver"));
  expect(calls).toEqual(["takeOver", "report", "unreachable", "runAlone", "report", "takeOver"]);
});
