import { expect, test } from "@jest/globals";
import { textWith } from "../../../../test/fixtures/messages.ts";
import { FORCE_SOLE_USER } from "../../../replication/core/forced-store.ts";
import type { PairSide, PairView } from "../guest/pair-view.ts";
import type { GuestContext } from "../pair/pair-spec.ts";
import { findLostVolume } from "./owner-volumes.ts";

const spec = {
  volumes: [{ name: "data", persistentVolumeClaim: { claimName: "data" } }],
  domain: { devices: { disks: [{ name: "data" }] } },
};
const context = {
  observed: { findDataVolume: () => undefined, findClaim: () => undefined },
  source: { spec, dataVolumeTemplates: [] },
  identity: { name: "web", namespace: "shop" },
} as unknown as GuestContext;
const side = { node: "node-a", suffix: "a", isOrigin: true, vmiName: { namespace: "shop" } } as unknown as PairSide;

test.each([
  ["that it has written to", { "node-a": { data: "uid-1" } }, textWith("shop/data")],
  ["of which an earlier release has noted nothing", undefined, textWith("shop/data")],
  ["that is the first of a guest that had none", { "node-a": {} }, undefined],
])("a guest is to boot without a claim %s", (_what, claims, message) => {
  const view = { term: 1, notes: { inSyncTerm: 1, claims }, sides: [side, { node: "node-b" }] } as unknown as PairView;
  expect(findLostVolume(context, view, side)).toEqual(message);
});

test.each([
  ["ann", true],
  [FORCE_SOLE_USER, false],
])("an override by %s accepts a recreated claim: %s", (who, isAccepted) => {
  const observed = { findDataVolume: () => undefined, findClaim: () => ({ metadata: { uid: "uid-2" } }) };
  const forced = { ...side, report: { override: { who, term: 2 } } } as PairSide;
  const notes = { inSyncTerm: 1, claims: { "node-a": { data: "uid-1" } } };
  const view = { term: 2, notes, sides: [forced, { node: "node-b" }] } as unknown as PairView;
  expect(findLostVolume({ ...context, observed } as unknown as GuestContext, view, forced) === undefined).toBe(
    isAccepted,
  );
});
