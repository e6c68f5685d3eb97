import { expect, test } from "@jest/globals";
import { buildRecoveryOrder } from "../../../test/fixtures/replication/guest-assignment.ts";
import { API_VERSION } from "../../api/custom-resource.ts";
import { parseProtectedVm } from "../../api/protected-vm.ts";
import { SOURCE_PROTECTION_ANNOTATION } from "../../api/vault-vms.ts";
import type { ProtectedVmView } from "../../cluster/core/objects/vm-views.ts";
import { buildVaultInventory, type InventoryEntry } from "../../recovery/core/plan/vault-inventory.ts";
import { ANY_NODES } from "./new-recovery.ts";
import { planSiteRecovery } from "./site-recovery.ts";

const NOW_MS = Date.parse("2026-01-31T08:30:00Z");
type Options = { readonly agesMinutes?: readonly number[]; readonly protection?: object; readonly isGrouped?: boolean };

function buildEntry(
  name: string,
  { agesMinutes = [1], protection = {}, isGrouped = false }: Options = {},
): InventoryEntry {
  const manifest = JSON.stringify({
    metadata: { annotations: { [SOURCE_PROTECTION_ANNOTATION]: JSON.stringify(protection) } },
  });
  const points = agesMinutes.map((age, index) => ({
    number: agesMinutes.length - index,
    at: new Date(NOW_MS - age * 60_000).toISOString(),
    kind: "Crash" as const,
    bytes: 0,
    group: isGrouped ? { name: "shop/backend", size: 2 } : undefined,
  }));
  const guest = { ...buildRecoveryOrder().guest, uid: name, name: `shop/${name}`, manifest };
  return { namespace: "shop", isAllowed: true, stored: { guest, site: "hamburg", disks: [], generation: 0, points } };
}

const plan = (entries: readonly InventoryEntry[], existing: readonly object[] = []) =>
  planSiteRecovery(buildVaultInventory(entries, NOW_MS), existing as readonly ProtectedVmView[], {
    reason: "flood",
    placement: ANY_NODES,
  }).flatMap(({ object }) =>
    object === undefined
      ? []
      : [parseProtectedVm({ apiVersion: API_VERSION, kind: "ProtectedVM", ...object }, "the plan")],
  );

test("VMs come in start order with their mode, and a repetition creates only the missing ones", () => {
  const entries = [
    buildEntry("app", { protection: { order: 2, mode: "HighAvailability" } }),
    buildEntry("db", { protection: { order: 1 } }),
    buildEntry("invalid", { protection: { order: -1, mode: 7 } }),
  ];
  const objects = plan(entries);
  expect(objects.map(({ metadata, spec }) => `${metadata.name} ${spec.start.order} ${spec.mode}`)).toEqual([
    "invalid 0 FaultTolerant",
    "db 1 FaultTolerant",
    "app 2 HighAvailability",
  ]);
  expect(plan(entries, objects.slice(0, 2))).toEqual(objects.slice(2));
});

test.each([
  [[1, 2, 3], [2, 3], "2"],
  [[1, 60], [2, 60], "Latest"],
])("a group with points of the ages %j and %j starts from %s", (app, db, at) => {
  const entries = Object.entries({ app, db }).map(([name, agesMinutes]) =>
    buildEntry(name, { agesMinutes, isGrouped: true }),
  );
  expect(plan(entries).map(({ spec }) => spec.recoverFrom?.at)).toEqual([at, at]);
});

test("VMs in doubt are left out, and a wrong clock affects no other VM", () => {
  const entries = [
    ...["db", "twice", "twice", "taken"].map((name) => buildEntry(name)),
    buildEntry("deleted", { agesMinutes: [2_000] }),
    buildEntry("empty", { agesMinutes: [] }),
    buildEntry("future", { agesMinutes: [-9_000] }),
    { ...buildEntry("forbidden"), isAllowed: false },
  ];
  expect(
    plan(entries, [{ metadata: { namespace: "shop", name: "taken" } }]).map(({ metadata }) => metadata.name),
  ).toEqual(["db", "future"]);
});
