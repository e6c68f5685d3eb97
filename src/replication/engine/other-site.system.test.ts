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
let did: string[];
let stills: boolean[];

beforeEach(() => {
  runDirectory = mkdtempSync(join(tmpdir(), "twinrun-site-"));
  problems = new Map();
  did = [];
  stills = [];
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
    did.push(what);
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
        did.push(`pause ${verb}`);
        return true;
      },
    },
    quorum: {
      request: async ({ change }) => {
        did.push(change.tag);
      },
      force: async () => undefined,
    },
    side: () => ({ ...startSide(start), state }),
    post: (event) => {
      did.push(event.tag === "quorumAnswered" ? event.outcome.tag : event.tag);
    },
    onPaused: (isStill) => {
      stills.push(isStill);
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
  expect(did.splice(0)).toEqual(["open"]);
  site.update(superseded);
  site.update(superseded);
  expect(did.splice(0)).toEqual(["hold", "pause begin", "report"]);
  expect(problems.get("superseded")).toEqual(textWith("ann", "flooded"));

  problems.clear();
  const next = open("primary");
  expect(problems.get("superseded")).toBe(next.blocker);
  next.performers.openOutput({ tag: "openOutput" });
  next.performers.leaseOutput({ tag: "leaseOutput" });
  expect(did.splice(0)).toEqual(["hold", "pause begin", "hold", "pause begin"]);
  next.update(over);
  expect([did.splice(0), problems.size, open("primary").blocker]).toEqual([["leave", "report"], 0, undefined]);
});

test("a planned move ends the pair's session, and the last point is cut once the guest is paused", async () => {
  const site = open("primary");
  site.update({ ...superseded, move: "at noon" });
  expect([site.isMoving, site.plannedMove]).toEqual([true, undefined]);
  await new Promise(setImmediate);
  expect([did.splice(0), site.plannedMove, stills]).toEqual([
    ["hold", "pause begin", "leave the pair", "report"],
    "at noon",
    [true],
  ]);
  site.update(over);
  expect([did.splice(0), site.plannedMove, stills]).toEqual([["leave", "report"], undefined, [true, false]]);

  const standby = open("standby");
  standby.update({ ...superseded, move: "at noon" });
  expect([did, standby.plannedMove]).toEqual([["leave the pair", "report"], undefined]);
});

test("a standby does not request a takeover", async () => {
  const site = open("standby");
  await site.quorum.request(request("takeOver"));
  site.update(superseded);
  await site.quorum.request(request("takeOver"));
  await site.quorum.request(request("runAlone"));
  site.update(over);
  await site.quorum.request(request("takeOver"));
  expect(did).toEqual(["takeOver", "report", "unreachable", "runAlone", "report", "takeOver"]);
});
