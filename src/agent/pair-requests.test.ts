import { existsSync, mkdirSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setImmediate as turn } from "node:timers/promises";
import { afterEach, beforeEach, expect, test } from "@jest/globals";
import { textWith } from "../../test/fixtures/messages.ts";
import { buildReport } from "../../test/fixtures/replication/engine-report.ts";
import type { RoleRequest } from "./core/pair-assignment.ts";
import { silentLog } from "../platform/telemetry/log.ts";
import type { GuestStatus } from "./guest-status.ts";
import type { SwitchoverResponse } from "./guest-runner.ts";
import { PairRequests, type RequestTarget } from "./pair-requests.ts";

const baseline: RoleRequest = {
  guest: "web",
  object: { namespace: "twinrun", name: "web", generation: 1 },
  roles: { term: 1, primary: "host-a" },
  failoverFrom: undefined,
  isStartRequested: false,
  latestTerm: 3,
};
const status: GuestStatus = {
  guest: "web",
  mode: "FaultTolerant",
  peerNode: "host-b",
  disks: [],
  links: [],
  supervision: "running",
  enginePid: 7,
  engineRestartsCount: 0,
  qemu: null,
  changePending: false,
  wantedShape: null,
  trouble: null,
  report: buildReport({ term: 3, primaryNode: "host-a" }),
};

let directory = "";
let response: SwitchoverResponse = { accepted: true, message: "" };
const done: string[] = [];
beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), "twinrun-requests-"));
  mkdirSync(join(directory, "web"));
  done.length = 0;
  response = { accepted: true, message: "handing over" };
});
afterEach(() => {
  rmSync(directory, { recursive: true, force: true });
});

function open(): PairRequests {
  const web: RequestTarget = {
    readStatus: () => status,
    requestSwitchover: () => {
      done.push("switchover");
      return Promise.resolve(response);
    },
    failGuest: () => {
      done.push("fail");
      return true;
    },
    startEnded: () => {
      done.push("start");
      return response;
    },
    moveQuorum: (to) => {
      done.push(`move to ${to}`);
    },
    force: ({ who, term }) => {
      done.push(`force for ${who} after term ${term}`);
      return true;
    },
    releaseVolumes: () => {
      done.push("release");
      return true;
    },
  };
  const control = { findGuest: (guest: string) => (guest === "web" ? web : undefined) };
  return new PairRequests({ node: "host-a", runDirectory: directory, control, log: silentLog });
}

test("a switchover is requested once, however often the status is checked", async () => {
  const requests = open();
  requests.setRequests([{ ...baseline, roles: { term: 4, primary: "host-b" } }]);
  requests.guestChanged("web");
  await turn();
  requests.guestChanged("web");
  expect(done).toEqual(["switchover"]);
  expect(requests.readError("web")).toBeUndefined();
});

test("a refusal is reported until the request is removed", async () => {
  response = { accepted: false, message: "the standby is not in sync: wait" };
  const requests = open();
  const reported: (string | undefined)[] = [];
  requests.onErrorChanged = (guest): void => {
    reported.push(requests.readError(guest));
  };
  requests.setRequests([{ ...baseline, roles: { term: 4, primary: "host-b" } }]);
  await turn();
  expect(reported).toEqual([textWith("host-b", "the standby is not in sync: wait")]);
  requests.setRequests([baseline]);
  expect(reported).toHaveLength(2);
  expect(requests.readError("web")).toBeUndefined();
});

test("a failover is performed once per request, even across an agent restart", () => {
  const failing = { ...baseline, failoverFrom: "host-a" };
  open().setRequests([failing]);
  expect(existsSync(join(directory, "web", "failover.json"))).toBe(true);
  const next = open();
  next.setRequests([failing]);
  expect(done).toEqual(["fail"]);
  next.setRequests([baseline]);
  next.setRequests([failing]);
  expect(done).toEqual(["fail", "fail"]);
});

test.each([
  [6, ["release"]],
  [7, []],
])("volumes that were released in term 6 and retired in term %i", (term, expected) => {
  const before = status.report;
  const override = { who: "admin", why: "fire", at: "2026-01-31T08:30:00Z", term };
  Object.assign(status, { report: buildReport({ role: "standby", term, override, isRetired: true }) });
  open().setRequests([{ ...baseline, releasedTerm: 6 }]);
  Object.assign(status, { report: before });
  expect(done).toEqual(expected);
});

test("a quorum change and an override are retried at intervals until the engine reports them", () => {
  const quorums = (["preferred", "alternate"] as const).map((seat) => {
    return { seat, reachable: true, latencyMs: 2, inForce: seat === "preferred" };
  });
  const override = {
    node: "host-a",
    who: "admin",
    why: "site B burnt down",
    at: "2026-01-31T08:30:00Z",
    isCertain: true,
  };
  const { node, isCertain, ...recorded } = override;
  const request: RoleRequest = { ...baseline, activeQuorum: "alternate", override, latestTerm: 5 };
  const before = status.report;
  const requests = open();
  Object.assign(status, { report: buildReport({ term: 3, quorums }) });
  requests.setRequests([request]);
  requests.guestChanged("web");
  expect(done).toEqual(["move to alternate", "force for admin after term 5"]);
  const moved = quorums.map((quorum) => ({ ...quorum, inForce: quorum.seat === "alternate" }));
  Object.assign(status, { report: buildReport({ term: 6, quorums: moved, override: { ...recorded, term: 6 } }) });
  open().setRequests([request]);
  expect(done).toHaveLength(2);
  expect([node, isCertain]).toEqual(["host-a", true]);
  Object.assign(status, { report: before });
});
