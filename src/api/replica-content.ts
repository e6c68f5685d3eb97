/** What the volumes of a replica contain, in the status of GuestPairs and ProtectedVMs. */
import { z } from "zod";
import { atomicList, counter, oneOf, struct, text, time } from "./fields.ts";

const state = oneOf(["Empty", "Inconsistent", "Consistent"]);

/** See replication/core/generation.ts. */
export const generationFields = struct({
  term: counter().describe("The term of the quorum's record that the volumes belong to."),
  isOwner: z.boolean("true or false").describe("Whether this replica was the primary in that term."),
  recordVersion: counter().describe("The latest version of the record that the primary was known to have seen."),
  termStartVersion: counter().describe("The first version that the primary saw in that term; 0 if unknown."),
  syncedVersion: counter().describe("The version that last declared the replicas in sync in that term; 0 if none."),
  overrideTerm: counter().describe("The term of the latest override; 0 if there was none."),
});

/** See replication/core/provenance.ts. */
export const serialFields = struct({
  lineage: text(253).describe(
    "The primary's term, override and volumes. Only serials of the same override and volumes can be compared.",
  ),
  serial: counter().describe(
    "Grows while the VM writes to both replicas. It falls if the primary's server is reverted.",
  ),
});

export const replicaContent = struct({
  state: state.describe(
    "Empty: a volume does not have the VM's data, because it is new, was lost, or belongs to something else. " +
      "Inconsistent: a resync has copied only some blocks. Consistent: the volumes hold the VM as it was at one time. " +
      "The VM boots only from a Consistent replica.",
  ),
  time: time()
    .optional()
    .describe(
      "For a Consistent replica, the last time at which it is known to have had the VM's current data. Otherwise, " +
        "when the state began. Absent if unknown, and in a ProtectedVM while the replica is current.",
    ),
  message: text(1_024).optional().describe("Why the replica is not Consistent."),
  isCleanStop: z
    .boolean("true or false")
    .optional()
    .describe(
      "True if the volumes hold the end of a shutdown with both replicas in sync. Either can then start the VM.",
    ),
  hasAllCommits: z
    .boolean("true or false")
    .optional()
    .describe(
      "True for a standby with durable commits while its primary or the quorum confirms that it is in sync. It boots " +
        "the VM by itself after a blackout.",
    ),
  isDisputed: z
    .boolean("true or false")
    .optional()
    .describe("True if the disks differ from the other replica's, and nothing shows which one is damaged."),
  isChecked: z
    .boolean("true or false")
    .optional()
    .describe("True if the volumes of a stopped VM were examined before the deletion of its other replica."),
  generation: generationFields
    .optional()
    .describe("How far the VM's history had come when the volumes were last written; absent if they never were."),
  serial: serialFields
    .optional()
    .describe("How far the primary had come with its last standby, as this replica knows it; absent while in sync."),
  volumes: atomicList(
    struct({
      name: text(253).describe("The name of the disk, or firmware.variables or firmware.tpm for the firmware state."),
      id: text(64).optional().describe("The identity of the volume; absent until the VM's data is written to it."),
      state: state.describe("The state of this volume."),
    }),
    { max: 66 },
  ).describe("The replica's persistent, writable volumes."),
}).describe("What the replica's volumes contain; absent while that is unknown.");

export type ReplicaContent = z.output<typeof replicaContent>;
