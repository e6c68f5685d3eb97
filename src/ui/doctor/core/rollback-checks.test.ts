import { expect, test } from "@jest/globals";
import { listEarlierReleases } from "../../../../config/release/tags.ts";
import { buildGuestFacts } from "../../../../test/fixtures/ui/doctor-facts.ts";
import { PIN_ANNOTATION } from "../../../api/pinned-machine.ts";
import { powerAnnotations } from "../../../api/requests.ts";
import { NOTES_ANNOTATION } from "../../../cluster/core/objects/guest-notes.ts";
import type { ProtectedVmView } from "../../../cluster/core/objects/vm-views.ts";
import { type Json, mergeJson } from "../../../lib/json-merge.ts";
import { known } from "../../../lib/known.ts";
import type { GuestFacts } from "./facts.ts";
import { checkRollback, ROLLBACK_RELEASE } from "./rollback-checks.ts";

const head = { apiVersion: "twinrun.dev/v1alpha1", metadata: { namespace: "shop", name: "web" } };
const adopted = { spec: { virtualMachineRef: { name: "web" } } };
const fromTemplate = { spec: { virtualMachineTemplate: { spec: {} } } };
const cd = { name: "tools", claimName: "tools-iso", cdrom: true };
const denied = { tag: "unknown", why: "forbidden" } as const;

const pairWith = (annotation: string, value: Json): GuestFacts["pair"] =>
  known({
    ...head,
    kind: "GuestPair",
    metadata: { name: "web", annotations: { [annotation]: JSON.stringify(value) } },
  });

function listBlockers(change: Json, pair = pairWith(NOTES_ANNOTATION, { first: "node-a" })): readonly string[] {
  const vm = mergeJson({ ...head, kind: "ProtectedVM", status: { originNode: "node-a" } }, change) as ProtectedVmView;
  return checkRollback([buildGuestFacts({ vm, pair })])
    .flatMap(({ findings }) => findings)
    .map(({ message, remedy = "" }) => `${message}; ${remedy}`);
}

test("the checks are those for the previous release", () => {
  expect(ROLLBACK_RELEASE).toBe(listEarlierReleases().at(-1)?.version);
});

test.each<[string, Json, RegExp, GuestFacts["pair"]?]>([
  [
    "an adopted VM on other volumes",
    { ...adopted, status: { originNode: "" } },
    /^shop\/web .*unprotect web .*--restart/,
  ],
  ["an attached CD", { spec: { hardware: { disks: [cd, { name: "data" }] } } }, /--remove-disk tools --restart/],
  [
    "a CD that is detached only at the next restart",
    { spec: { hardware: { disks: [{ name: "tools", state: "Absent" }] } } },
    /--remove-disk tools --restart/,
    pairWith(NOTES_ANNOTATION, { first: "node-a", resize: { applied: { disks: [cd] } } }),
  ],
  ["a failed edit", fromTemplate, /revert/, pairWith(PIN_ANNOTATION, { fallback: { pod: {}, failure: "no quota" } })],
  ["what may be one", { ...fromTemplate, status: { hardware: { phase: "RolledBack" } } }, /revert/, denied],
  ["a restore into a claim", { status: { snapshots: { request: { action: "Copy", phase: "Pending" } } } }, /claim/],
  ["a site shutdown", { metadata: { annotations: { [powerAnnotations.stopUntilReboot]: "{}" } } }, /start --all/],
])("lists %s", (...[, change, text, pair]) => {
  expect(listBlockers(change, pair)).toEqual([expect.stringMatching(text)]);
});

test.each<[string, Json]>([
  ["an adopted VM on its own volumes", adopted],
  ["a VM from a template that has moved", { ...fromTemplate, status: { originNode: "" } }],
  ["a detached CD", { spec: { hardware: { disks: [{ ...cd, state: "Absent" }] } } }],
  ["a failed resize", { ...fromTemplate, status: { hardware: { phase: "RolledBack" } } }],
  ["a finished restore", { status: { snapshots: { request: { action: "Copy", phase: "Succeeded" } } } }],
])("does not list %s", (_what, change) => {
  expect(listBlockers(change)).toEqual([]);
});
