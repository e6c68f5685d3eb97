import { expect, test } from "@jest/globals";
import { listEarlierReleases } from "../../../../config/release/tags.ts";
import { buildGuestFacts } from "../../../../test/fixtures/ui/doctor-facts.ts";
import type { ProtectedVmView } from "../../../cluster/core/objects/vm-views.ts";
import { checkRollback, ROLLBACK_RELEASE } from "./rollback-checks.ts";

function listRemedies(content: object): readonly (string | undefined)[] {
  const status = { replicas: [{ node: "node-a" }, { node: "node-b", content }] };
  const vm = { metadata: { namespace: "shop", name: "web" }, status } as ProtectedVmView;
  return checkRollback([buildGuestFacts({ vm })]).flatMap(({ findings }) => findings.map(({ remedy }) => remedy));
}

test("the checks are those for the previous release", () => {
  expect(ROLLBACK_RELEASE).toBe(listEarlierReleases().at(-1)?.version);
});

test("lists a VM whose replicas are in dispute", () => {
  expect(listRemedies({ state: "Consistent" })).toEqual([]);
  expect(listRemedies({ state: "Consistent", isDisputed: true })).toEqual([
    expect.stringContaining("resync web -n shop"),
  ]);
});

test("lists the VMs with a CD drive in one note", () => {
  const guests = ["a", "b", "c", "d", "e", "f", "g"].map((name) => {
    const status = { hardware: { phase: "Applied", cpus: 1, ...(name !== "a" && { cdDrive: {} }) } };
    return buildGuestFacts({ vm: { metadata: { namespace: "shop", name }, status } as ProtectedVmView });
  });
  expect(checkRollback(guests)).toMatchObject([
    { findings: [{ message: expect.stringMatching(/of shop.b, .*shop.f, and 1 more$/) }] },
  ]);
});
