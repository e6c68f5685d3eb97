import { expect, test } from "@jest/globals";
import { planCopiedNote, planFetchNotes } from "./fetch-notes.ts";
import { type GuestSource, readGuestSource } from "./guest-source.ts";
import type { PairView } from "./pair-view.ts";
import type { Observed } from "./plan-types.ts";

function withCds(...names: readonly string[]): GuestSource {
  const disks = names.map((name) => ({ name, cdrom: {} }));
  const volumes = names.map((name) => ({ name, persistentVolumeClaim: { claimName: name } }));
  return readGuestSource({ template: { spec: { domain: { devices: { disks } }, volumes } } }, undefined);
}

test("only a CD that the VM had from the start counts as copied, because a later primary may have it empty", () => {
  const view = { notes: { copied: planCopiedNote(withCds("setup", "removed")) } } as PairView;
  expect(planFetchNotes({} as Observed, withCds("setup", "added"), view)).toEqual({
    copied: ["setup"],
    blank: ["added"],
  });
});
