import { expect, test } from "@jest/globals";
import { FAILBACK_POLICY } from "../../../api/failback-policy.ts";
import { findExclusiveOperation } from "./exclusive-operation.ts";
import type { PairView } from "./pair-view.ts";
import type { Observed } from "./plan-types.ts";

type State = { metadata?: object; previous?: object; spec?: object; notes?: object };

const find = ({ metadata = {}, previous = {}, spec = {}, notes = {} }: State) =>
  findExclusiveOperation({ protectedVm: { metadata }, previous } as Observed, { pair: { spec }, notes } as PairView)
    ?.kind;

const requesting = (action: string, phase: string): State => ({
  previous: { snapshots: { request: { action, phase } } },
});
const resizing = { notes: { resize: { step: "Stopping" } } };

test.each<[string, State, string | undefined]>([
  ["an idle VM", { notes: { resize: { applied: {} } } }, undefined],
  ["a VM that was resized while it is stopped", { notes: { resize: { step: "Starting" } } }, undefined],
  ["a snapshot of a running VM", requesting("Take", "Pending"), undefined],
  ["a finished restore", requesting("Restore", "Succeeded"), undefined],
  ["a cancelled failback", { previous: { recovery: { return: { phase: "CalledOff" } } } }, undefined],
  ["a snapshot of a stopped VM", requesting("Take", "Copying"), "Snapshot"],
  ["a restart for a resize", resizing, "Resize"],
  ["a migration", { notes: { migration: {} } }, "LiveProtection"],
  ["a restore that began with a resize", { ...requesting("Restore", "Pending"), ...resizing }, "Snapshot"],
  [
    "a failback that began with a resize",
    { spec: { recovery: { policy: FAILBACK_POLICY, guest: { uid: "return-1" } } }, ...resizing },
    "Failback",
  ],
  ["a VM that runs at its former site", { previous: { recovery: { return: { phase: "Returned" } } } }, "Failback"],
  ["a deletion during a resize", { metadata: { deletionTimestamp: "2026-01-31T08:30:00Z" }, ...resizing }, "Deletion"],
])("the exclusive operation of %s", (_, state, kind) => {
  expect(find(state)).toBe(kind);
});
