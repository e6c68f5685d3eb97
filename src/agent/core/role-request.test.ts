import { expect, test } from "@jest/globals";
import { buildReport } from "../../../test/fixtures/replication/engine-report.ts";
import { planRoleRequest, type RoleRequestView } from "./role-request.ts";
import type { RoleRequest } from "./pair-assignment.ts";

const request: RoleRequest = {
  guest: "web",
  object: { namespace: "twinrun", name: "web", generation: 3 },
  roles: { term: 1, primary: "host-a" },
  failoverFrom: undefined,
  isStartRequested: false,
  latestTerm: 3,
};
const toPeer: RoleRequest = { ...request, roles: { term: 4, primary: "host-b" } };
const baseline: RoleRequestView = {
  node: "host-a",
  peerNode: "host-b",
  request,
  report: buildReport({ term: 3, primaryNode: "host-a" }),
  enginePid: 7,
  requestedKey: undefined,
  hasFailedOver: false,
  isShutDown: false,
  sinceQuorumMoveMs: Infinity,
  sinceOverrideMs: Infinity,
};
const failing: RoleRequest = { ...request, failoverFrom: "host-a" };
const forcing: RoleRequest = {
  ...request,
  override: { who: "admin", node: "host-a", why: "fire", at: "2026-11-27T12:00:00Z", isCertain: true },
};

test.each<{ when: string; view: Partial<RoleRequestView>; tags: string[] }>([
  { when: "nothing is requested", view: {}, tags: [] },
  { when: "a failover is of this term", view: { request: { ...failing, requestTerm: 3 } }, tags: ["failGuest"] },
  { when: "a failover is of an earlier term", view: { request: { ...failing, requestTerm: 2 } }, tags: [] },
  { when: "an override is of this term", view: { request: { ...forcing, requestTerm: 3 } }, tags: ["force"] },
  { when: "an override is of an earlier term", view: { request: { ...forcing, requestTerm: 2 } }, tags: [] },
  {
    when: "roles of a later term name the peer",
    view: { request: toPeer },
    tags: ["requestSwitchover"],
  },
  {
    when: "that was asked for already",
    view: { request: toPeer, requestedKey: "4.7" },
    tags: [],
  },
  {
    when: "a new engine has come since",
    view: { request: toPeer, requestedKey: "4.6" },
    tags: ["requestSwitchover"],
  },
  {
    when: "the pair is not in sync yet",
    view: {
      request: toPeer,
      report: buildReport({ term: 3, primaryNode: "host-a", state: "syncing" }),
    },
    tags: [],
  },
  {
    when: "this side is the standby",
    view: {
      request: toPeer,
      report: buildReport({
        term: 3,
        primaryNode: "host-b",
        role: "standby",
        state: "holding",
      }),
    },
    tags: [],
  },
  {
    when: "the roles name the owner itself",
    view: { request: { ...toPeer, roles: { term: 4, primary: "host-a" } } },
    tags: [],
  },
  {
    when: "the record has got there",
    view: {
      request: toPeer,
      requestedKey: "4.7",
      report: buildReport({ term: 4, primaryNode: "host-b" }),
    },
    tags: ["forgetSwitchover"],
  },
  {
    when: "a start is asked for a guest that runs",
    view: { request: { ...request, isStartRequested: true } },
    tags: [],
  },
  {
    when: "a start is asked for a guest that shut itself down",
    view: { request: { ...request, isStartRequested: true }, isShutDown: true, report: null },
    tags: ["startGuest"],
  },
  { when: "a guest that shut itself down is left alone", view: { isShutDown: true, report: null }, tags: [] },
  { when: "no engine reports", view: { request: toPeer, report: null }, tags: [] },
  {
    when: "a failover from here is asked for",
    view: { request: failing },
    tags: ["failGuest"],
  },
  {
    when: "it was carried out already",
    view: { request: failing, hasFailedOver: true },
    tags: [],
  },
  {
    when: "nobody asks for it any more",
    view: { hasFailedOver: true },
    tags: ["forgetFailover"],
  },
  {
    when: "a failover from the peer is asked for",
    view: { request: { ...request, failoverFrom: "host-b" } },
    tags: [],
  },
  {
    when: "there is no standby that could take over",
    view: {
      request: failing,
      report: buildReport({ term: 3, primaryNode: "host-a", state: "alone" }),
    },
    tags: [],
  },
])("$when => $tags", ({ view, tags }) => {
  expect(planRoleRequest({ ...baseline, ...view }).map(({ tag }) => tag)).toEqual(tags);
});
