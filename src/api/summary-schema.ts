/** Schema of the annotation from which a restore rebuilds a GuestPair; see operator/core/restore/replica-summary.ts. */
import { z } from "zod";
import { objectName, shortName } from "./fields.ts";
import { diskSizes } from "./hardware-spec.ts";
import { guestNotes } from "./notes-schema.ts";

const summarySide = z.object({ node: shortName(), vmi: z.object({ namespace: objectName(), name: objectName() }) });

/** Leaves out work in progress, retired volumes, which a restore finds again, and whatever the operator can recompute. */
export const replicaSummary = z.object({
  sides: z.tuple([summarySide, summarySide]),
  disks: z.array(z.string()),
  diskSizes: diskSizes.optional(),
  notes: guestNotes.pick({
    id: true,
    series: true,
    owner: true,
    recovered: true,
    first: true,
    origin: true,
    exemptions: true,
    machine: true,
    translatedNetworks: true,
    inSyncTerm: true,
    virtualMachineUid: true,
    macs: true,
    claims: true,
    hashedDisks: true,
    override: true,
    unfetched: true,
    copied: true,
    copiedToOrigin: true,
    claimHolder: true,
    blank: true,
    resize: true,
    cdDrive: true,
    followsRunStrategy: true,
    running: true,
  }),
});

export type ReplicaSummary = z.output<typeof replicaSummary>;
