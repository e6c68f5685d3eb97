import { expect, test } from "@jest/globals";
import { buildVmView, buildCondition } from "../../../../test/fixtures/ui/vm-views.ts";
import type { ProtectedVmStatus } from "../../../api/protected-vm.ts";
import { decideStatusWrite, type StatusWrite, withoutMetrics } from "./status-write.ts";

const waitingFor = (what: string, status: "True" | "False" = "False"): Partial<ProtectedVmStatus> => ({
  conditions: [buildCondition("Ready", status, "Unprotected", `waiting for ${what}`)],
});
const late = (message: string): Partial<ProtectedVmStatus> => ({
  conditions: [buildCondition("LatencyWithinBound", "True", "WithinBound", message)],
});
const synced = (syncPercent: number): Partial<ProtectedVmStatus> => ({ disks: [{ name: "system", syncPercent }] });
const write: StatusWrite = { tag: "write" };
const later = (afterMs: number): StatusWrite => ({ tag: "later", afterMs });

test.each<{
  what: string;
  from?: Partial<ProtectedVmStatus>;
  to: Partial<ProtectedVmStatus>;
  ageMs?: number;
  does: StatusWrite;
}>([
  { what: "the first one", to: waitingFor("a"), does: write },
  { what: "nothing new", from: waitingFor("a"), to: waitingFor("a"), does: { tag: "keep" } },
  { what: "a changed condition status", from: waitingFor("a"), to: waitingFor("a", "True"), ageMs: 0, does: write },
  { what: "a new message within a second", from: waitingFor("a"), to: waitingFor("b"), ageMs: 300, does: later(700) },
  { what: "a new message after a second", from: waitingFor("a"), to: waitingFor("b"), ageMs: 1_000, does: write },
  { what: "a new message after another leader's write", from: waitingFor("a"), to: waitingFor("b"), does: write },
  { what: "a metric after a second", from: synced(1), to: synced(2), ageMs: 1_000, does: later(9_000) },
  { what: "a metric in a message", from: late("4 ms"), to: late("5 ms"), ageMs: 1_000, does: later(9_000) },
  { what: "a metric after ten seconds", from: synced(1), to: synced(2), ageMs: 10_000, does: write },
])("$what", ({ from, to, ageMs, does }) => {
  const status = (part: Partial<ProtectedVmStatus>): ProtectedVmStatus => ({ ...buildVmView().status, ...part });
  const nowMs = 60_000;
  const written = {
    status: from === undefined ? undefined : status(from),
    atMs: ageMs === undefined ? undefined : nowMs - ageMs,
  };
  expect(decideStatusWrite(written, status(to), { withoutMetrics, nowMs })).toEqual(does);
});
