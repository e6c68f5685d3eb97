import { expect, test } from "@jest/globals";
import { buildCondition } from "../../../../test/fixtures/ui/vm-views.ts";
import type { ProtectedVmStatus } from "../../../api/protected-vm.ts";
import { MAINTENANCE_ANNOTATION } from "../../../api/requests.ts";
import type { ClusterNode } from "../../../cluster/core/objects/cluster-objects.ts";
import { recordRoleChange, type RoleHistoryContext } from "./role-history.ts";

const side = (node: string) => ({ node, vmi: { namespace: "shop", name: `web-${node}` } });

type Roles = { readonly primary?: string; readonly standby?: string; readonly ready?: boolean };

function statusOf({ primary, standby, ready = false }: Roles): ProtectedVmStatus {
  const message = ready ? "protected" : "alone";
  return {
    ...(primary === undefined ? {} : { primary: side(primary) }),
    ...(standby === undefined ? {} : { standby: side(standby) }),
    conditions: [buildCondition("Ready", ready ? "True" : "False", "Any", message)],
  };
}

const at = (nowMs: number, rest: Partial<RoleHistoryContext> = {}): RoleHistoryContext => ({
  view: undefined,
  nodes: [],
  eventMessage: undefined,
  nowMs,
  ...rest,
});

const whole = { primary: "node-a", standby: "node-b", ready: true };

test("an entry is added when the primary changes, and when the standby appears, disappears or gets in sync", () => {
  const first = recordRoleChange(undefined, statusOf({}), at(0));
  expect(first).toEqual([]);
  const running = recordRoleChange(first, statusOf({ primary: "node-a" }), at(1_000));
  const ready = recordRoleChange(running, statusOf(whole), at(2_000));
  expect(recordRoleChange(ready, statusOf(whole), at(3_000))).toBe(ready);
  const eventMessage = "node-b took over, after the VM was paused for 900 ms: node-a is silent";
  expect(recordRoleChange(ready, statusOf({ primary: "node-b" }), at(4_000, { eventMessage }))).toEqual([
    { at: "1970-01-01T00:00:04Z", primary: "node-b", ready: false, says: eventMessage },
    { at: "1970-01-01T00:00:02Z", primary: "node-a", standby: "node-b", ready: true, says: "protected" },
    { at: "1970-01-01T00:00:01Z", primary: "node-a", ready: false, says: "alone" },
  ]);
});

test("a switchover for node maintenance names the user who started the maintenance", () => {
  const mark = JSON.stringify({ by: "alice", since: "1970-01-01T00:00:00Z", reason: "kernel" });
  const annotations = { [MAINTENANCE_ANNOTATION]: mark };
  const nodes = [{ metadata: { name: "node-a", annotations } }] as unknown as readonly ClusterNode[];
  const before = recordRoleChange(undefined, statusOf(whole), at(0, { nodes }));
  const [moved] = recordRoleChange(before, statusOf({ primary: "node-b", standby: "node-a" }), at(1_000, { nodes }));
  expect(moved).toMatchObject({ primary: "node-b", by: "alice" });
  const [lost] = recordRoleChange(before, statusOf({ primary: "node-a" }), at(1_000, { nodes }));
  expect(lost).not.toHaveProperty("by");
});

test("the latest 32 are kept", () => {
  let history: ReturnType<typeof recordRoleChange> = [];
  for (let turn = 0; turn < 40; turn += 1) {
    history = recordRoleChange(history, statusOf({ ...whole, ready: turn % 2 === 0 }), at(turn * 1_000));
  }
  expect(history).toHaveLength(32);
  expect(history[0]?.at).toBe("1970-01-01T00:00:39Z");
});
