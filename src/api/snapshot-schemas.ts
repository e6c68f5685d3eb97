/** Snapshot schemas: the status of a ProtectedVM, and the task and the reports in its GuestPair. */
import { z } from "zod";
import { SNAPSHOTS_MAX } from "../lib/snapshot-names.ts";
import { atomicList, counter, objectName, oneOf, struct, text, time } from "./fields.ts";
import { GRANT_LENGTH_MAX } from "./restore-grant.ts";

export const SNAPSHOT_MESSAGE_LENGTH_MAX = 1_024;

const items = atomicList(
  struct({
    name: text(63).describe("The name of the snapshot."),
    point: counter().describe("The number of its recovery point."),
    at: time().describe("The time of the recovery point."),
    kind: oneOf(["Crash", "Application"]).describe("Application: the VM's file systems were frozen."),
    damaged: z.boolean("true or false").optional().describe("Whether the vault has found damage in the point."),
  }),
  { max: SNAPSHOTS_MAX },
).describe("The snapshots as the vault last listed them, the newest first.");

const requestFields = {
  id: text(64).describe("The ID that the requester chose."),
  action: oneOf(["Take", "Delete", "Restore"]).describe("The requested action."),
  target: text(63).describe("The name of a snapshot. For Restore it can also be the number of a recovery point."),
};
/** Copy is the operator's alone, and is never a task of the agents. Earlier operators reject it, and so restore nothing in place. */
const operationFields = {
  ...requestFields,
  action: oneOf(["Take", "Delete", "Restore", "Copy"]).describe(
    "The requested action. Copy restores one disk into a new claim.",
  ),
  target: text(63).describe(
    "The name of a snapshot. For Restore and Copy it can also be the number of a recovery point.",
  ),
  claim: objectName().optional().describe("For Copy: the name of the new PersistentVolumeClaim."),
  disk: text(253).optional().describe("For Copy: the name of the disk."),
};
const point = counter().optional().describe("The number of the target's recovery point, once it is known.");
const savedAs = text(63).optional().describe("The snapshot that stores the disks as they were before the restore.");
const isLastResort = z
  .boolean("true or false")
  .optional()
  .describe(
    "True if no replica had a complete copy when the restore was requested. It may then overwrite lost volumes.",
  );
const message = text(SNAPSHOT_MESSAGE_LENGTH_MAX).describe("The progress, result or error.");
const taskId = text(128).describe("The ID of the task.");
const step = oneOf(["Vault", "Disks"]).describe(
  "Vault: a request to the vault. Disks: the owner copies its disks, and does not boot the VM.",
);

export const restoredTask = text(128)
  .optional()
  .describe("The task of a restore that the standby has not received yet. A replica without it does not boot.");

const requester = text(1_024).optional();

const operation = struct({
  ...operationFields,
  requestedBy: requester.describe("The user who made the request. Absent if the request named nobody."),
  phase: oneOf(["Pending", "Stopping", "Copying", "Finishing", "Starting", "Succeeded", "Failed"]).describe(
    "Pending: the vault is being asked, or a claim is filled. From Stopping to Starting: the VM is not available.",
  ),
  since: time().describe("When the phase began."),
  task: taskId,
  result: struct({ hasFailed: z.boolean("true or false").describe("Whether the copy has failed."), message })
    .optional()
    .describe("The result of the copy, while the VM is being started again."),
  message,
  point,
  savedAs,
  isLastResort,
}).describe("The latest request.");

export const snapshotsStatus = struct({
  items: items.optional(),
  request: operation.optional(),
  restoredTask,
}).describe("Named recovery points, and the latest request to take, delete or restore one.");

export const snapshotTask = struct({
  ...requestFields,
  id: taskId,
  step,
  point,
  savedAs,
  isLastResort,
  grant: text(GRANT_LENGTH_MAX)
    .optional()
    .describe("For Restore: the operator's signed permission to read the point, which expires within an hour."),
}).describe("The snapshot operation in progress.");

export const sideSnapshots = struct({
  listedAt: time().optional().describe("When the vault listed the snapshots, by its own clock."),
  items: items.optional(),
  task: struct({
    id: taskId,
    step,
    state: oneOf(["Working", "Done", "Failed"]).describe("Failed: the task has not written to the VM's disks."),
    message,
    point,
    savedAs,
  })
    .optional()
    .describe("This replica's progress with the task."),
  isIncomplete: z.boolean("true or false").optional().describe("Whether a restore has left these disks unusable."),
}).describe("The VM's snapshots as seen from this node.");

export const snapshotRequestSchema = struct({ ...operationFields, basis: text(256), who: requester });

export type SnapshotsStatus = z.output<typeof snapshotsStatus>;
export type SnapshotOperation = z.output<typeof operation>;
export type ListedSnapshot = z.output<typeof items>[number];
export type SideSnapshots = z.output<typeof sideSnapshots>;
