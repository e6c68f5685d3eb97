/**
 * Disaster recovery schemas: the DRPolicy's settings, the agents' configuration, and the status. They mirror the types
 * of recovery-spec.ts; the compiler compares them where agents convert between the two.
 */
import { z } from "zod";
import { counter, measurement, oneOf, atomicList, shortName, struct, text, time, integerInRange } from "./fields.ts";
import { withRule } from "./structural.ts";
import { isTimeZone, TIME_ZONE_HINT, TIME_ZONE_PATTERN } from "../lib/time-zone.ts";
import { restoredTask, snapshotTask } from "./snapshot-schemas.ts";

/** Reasons for a missing recovery point. All but the last come from the courier. */
export const RECOVERY_ERROR_REASONS = [
  ...(["VaultUnreachable", "LinkTooSlow", "VaultFull", "Superseded", "Refused", "DiskReadFailed"] as const),
  /** The node has no space for more unsent writes, so blocks are copied from the guest's disks instead. */
  "LogFull",
] as const;

/** Maximum number of recovery points in a status. */
export const LISTED_POINTS_MAX = 64;
/** Maximum length of a vault's or courier's message in a status. */
export const RECOVERY_MESSAGE_LENGTH_MAX = 1_024;
/** Maximum length of the VirtualMachine manifest that is sent with the points. */
export const VM_MANIFEST_LENGTH_MAX = 128 * 1_024;

export const rpoSecondsSchema = integerInRange(5, 86_400);

const rate = integerInRange(1, 1_000_000);
const timeOfDay = text(5, "HH:MM").regex(/^([01][0-9]|2[0-3]):[0-5][0-9]$/, "a time from 00:00 to 23:59, as HH:MM");

const hours = withRule(
  struct({
    from: timeOfDay.describe("When the hours begin, such as 08:00, in timeZone."),
    to: timeOfDay.describe("When they end. If this is earlier than from, they last past midnight."),
    mibPerSecond: rate.describe("The limit in these hours, in MiB per second."),
  }),
  { rule: "self.from != self.to", message: "must end at another time than they begin", fieldPath: ".to" },
  ({ from, to }) => from !== to,
);

const recoveryBandwidth = withRule(
  struct({
    mibPerSecond: rate.optional().describe("The limit outside of hours, in MiB per second. Default: no limit."),
    hours: atomicList(hours, { min: 1, max: 16 })
      .optional()
      .describe("Time windows with their own limit. The first match applies."),
  }),
  { rule: "has(self.mibPerSecond) || has(self.hours)", message: "must hold mibPerSecond, hours or both" },
  ({ mibPerSecond, hours: given }) => mibPerSecond !== undefined || given !== undefined,
).describe("The bandwidth limit to the vault, shared by all VMs of a node. Default: no limit.");

export const recoveryMemory = struct({
  everyMinutes: integerInRange(1, 1_440).describe("How often a recovery point includes the VM's memory, in minutes."),
}).describe(
  "Recovery points from which a VM resumes instead of booting. Only FaultTolerant VMs have them, and only while " +
    "their standby is in sync. Default: no memory.",
);

const recoveryTests = struct({
  everyDays: integerInRange(1, 365).describe("The days from one test of a VM to the next."),
}).describe(
  "Asks the vault to boot a point of each VM more often than its own schedule requires. A vault whose scheduled tests are " +
    "turned off runs none.",
);

const machine = struct({
  processors: integerInRange(1, 65_536).describe("The number of vCPUs."),
  memoryMiB: integerInRange(1, 2_147_483_647).describe("The memory size."),
  firmware: oneOf(["BIOS", "UEFI"]).describe("The firmware type."),
  chipset: oneOf(["pc", "q35"]).describe("The QEMU machine type."),
  disks: atomicList(
    struct({
      id: text(253).describe("The ID of the disk."),
      bus: oneOf(["virtio", "sata", "scsi"]).describe("The bus of the disk."),
    }),
    { max: 64 },
  ).describe("The VM's disks."),
  nics: atomicList(
    struct({
      mac: text(64).describe("The MAC address."),
      model: oneOf(["virtio", "e1000", "e1000e", "rtl8139"]).describe("The device model."),
    }),
    { max: 64 },
  ).describe("The VM's network interfaces."),
}).describe("The hardware needed to start the VM from its disks elsewhere. The VM boots from the first disk.");

export const whenSuperseded = oneOf(["Stop", "Alert"]);

export const consistency = oneOf(["Crash", "Application"]);

const timeZone = withRule(
  text(64, "a time zone").regex(TIME_ZONE_PATTERN, TIME_ZONE_HINT),
  {
    // getHours fails for an unknown zone. Local and Factory are names that only Go knows.
    rule: "!(self in ['Local', 'Factory']) && timestamp('2026-01-01T00:00:00Z').getHours(self) >= 0",
    message: `must be ${TIME_ZONE_HINT}`,
  },
  isTimeZone,
);

/**
 * The settings that pass as a whole from a DRPolicy through the GuestPair to the RecoverySpec. That type is not inferred from this
 * schema, because engines and couriers must not depend on zod.
 */
export const recoverySettings = struct({
  consistency: consistency
    .default("Crash")
    .describe(
      "Application: for one recovery point an hour, the guest OS freezes its file systems. This needs qemu-guest-agent. If " +
        "the freeze fails, the point is still created, and status.disasterRecovery.notFrozen of the " +
        "ProtectedVM gives the reason. Crash: file systems are never frozen.",
    ),
  bandwidth: recoveryBandwidth.optional(),
  timeZone: timeZone
    .optional()
    .describe(
      "The IANA time zone of bandwidth.hours, such as Europe/Berlin. Default: that of the agent's pod, usually UTC.",
    ),
  memory: recoveryMemory.optional(),
  tests: recoveryTests.optional(),
  whenSuperseded: whenSuperseded
    .default("Stop")
    .describe(
      "What happens to a VM here after it was started from its recovery points at another site. Stop: it is " +
        "paused, to prevent split brain. Alert: it keeps running. Either way no more points are sent.",
    ),
});
type RecoverySettings = z.output<typeof recoverySettings>;

/** The settings in a DRPolicy's spec, without its other fields. */
export const pickRecoverySettings = (spec: RecoverySettings): RecoverySettings =>
  Object.fromEntries(Object.entries(spec).filter(([key]) => key in recoverySettings.shape)) as RecoverySettings;

/** The part of a GuestPair's spec from which agents build a RecoverySpec. */
export const pairRecovery = struct({
  policy: shortName().describe("The DRPolicy. The credentials for the vault have its name in the agent's files."),
  vault: struct({
    host: text(253).describe("The host name or IP address."),
    port: integerInRange(1, 65_535).describe("The TCP port."),
  }).describe("Where the vault listens."),
  objectiveSeconds: rpoSecondsSchema.describe("The RPO, in seconds."),
  bandwidth: recoverySettings.shape.bandwidth,
  // Unlike a DRPolicy, a GuestPair does not validate the time zone and has no default for the consistency.
  timeZone: text(64).optional().describe("The time zone of bandwidth.hours, from the DRPolicy."),
  consistency: consistency
    .optional()
    .describe("Application: file systems are frozen for one point per hour. From the DRPolicy. Default: Crash."),
  group: text(317)
    .optional()
    .describe("NAMESPACE/NAME of the failover group, whose VMs have recovery points of one instant."),
  ...recoverySettings.omit({ bandwidth: true, timeZone: true, consistency: true }).shape,
  whenSuperseded: recoverySettings.shape.whenSuperseded.describe(
    "What happens to the VM here while another site runs it, as set in the DRPolicy.",
  ),
  guest: struct({
    uid: text(63).describe("The VM's ID at the vault. It stays the same if protection ends and starts again."),
    name: text(317).describe("The display name, as NAMESPACE/NAME."),
    machine,
    manifest: text(VM_MANIFEST_LENGTH_MAX)
      .optional()
      .describe("The VirtualMachine as JSON, without anything secret. Absent if it is too long."),
  }).describe("The VM's identity and hardware."),
  snapshotTask: snapshotTask.optional(),
  restoredTask,
}).describe("The destination of the VM's recovery points, and the VM's metadata for the vault.");

const testResult = struct({
  at: time().describe("The time of the test."),
  passed: z.boolean("true or false").describe("Whether the test passed."),
  message: z
    .string("a text")
    .max(RECOVERY_MESSAGE_LENGTH_MAX, `a text of at most ${RECOVERY_MESSAGE_LENGTH_MAX} characters`)
    .describe("Details of the result."),
});

const vaultHealthFields = {
  lastTest: testResult.optional().describe("The vault's last test of a point of the VM; absent before the first one."),
  fullInDays: counter()
    .optional()
    .describe("Whole days until the vault is full, at the present growth; absent while that is a week or more."),
};

const point = struct({
  number: counter().describe("The number of the point; it counts up for each VM."),
  at: time().describe("The time of the recovery point."),
  kind: consistency.describe(
    "Crash: the disks are as after a loss of power. Application: the VM's file systems were frozen.",
  ),
  group: text(317)
    .optional()
    .describe(
      "Points of this group with the same time are consistent across its VMs. Absent for an independent point.",
    ),
  bytes: counter().describe("How much was sent for the point."),
  memory: z
    .boolean("true or false")
    .optional()
    .describe("Whether the point includes the VM's memory, so that the VM can resume from it."),
  lockedUntil: time().optional().describe("Nobody can remove the point before this time."),
  test: testResult.optional().describe("The last test of the point."),
});

const notFrozen = struct({
  at: time().describe("When the recovery point was created."),
  message: text(RECOVERY_MESSAGE_LENGTH_MAX).describe("A human-readable reason."),
}).describe(
  "Why the file systems were not frozen at the last attempt. Absent if they were, and with consistency Crash.",
);

const notTogether = struct({
  at: time().describe("When the recovery point was created."),
  message: text(RECOVERY_MESSAGE_LENGTH_MAX).describe("A human-readable reason."),
}).describe(
  "Why the last recovery point does not show the same moment as those of the other VMs in the failover group. Absent if " +
    "it does, and without a group.",
);

const points = atomicList(point, { max: LISTED_POINTS_MAX });
export type ListedPoint = z.output<typeof point>;

/** An agent's report about the courier that sends recovery points from its node. */
export const courierStatus = struct({
  state: oneOf(["connecting", "comparing", "copying", "current", "standsStill"]).describe(
    "The state of the DR sender. Comparing: it uses hashes to find the blocks that are missing at the vault.",
  ),
  fresh: z
    .boolean("true or false")
    .optional()
    .describe("Whether the latest point meets the RPO; absent while the vault has reported none."),
  ageSeconds: counter().optional().describe("The age of the newest point when the agent wrote this."),
  backlogBytes: counter().describe("The number of bytes not yet sent to the vault."),
  trouble: struct({
    reason: oneOf(RECOVERY_ERROR_REASONS).describe("The machine-readable cause."),
    message: z
      .string("a text")
      .max(RECOVERY_MESSAGE_LENGTH_MAX, `a text of at most ${RECOVERY_MESSAGE_LENGTH_MAX} characters`)
      .describe("A human-readable explanation."),
  })
    .optional()
    .describe("Why there is no newer point."),
  notFrozen: notFrozen.optional(),
  notTogether: notTogether.optional(),
  ...vaultHealthFields,
  neededMiBPerSecond: measurement().optional().describe("The WAN bandwidth needed to meet the RPO."),
  points: points.describe("Up to 64 points, the newest first, as the vault listed them last."),
}).describe("The DR sender that sends recovery points of the VM from this node; absent where none runs.");

export const disasterRecovery = struct({
  policyRef: struct({ name: shortName().describe("The name of the DRPolicy.") }).describe(
    "The DRPolicy that defines where recovery points of the VM go, and how often.",
  ),
}).describe("Recovery points at a remote site, from which the VM can be started after the loss of this site.");

/**
 * Limit for a {@link disasterRecoveryStatus}. Beyond it, the oldest violations are dropped and counting starts after them.
 */
export const RPO_VIOLATIONS_MAX = 32;

const rpoViolation = struct({
  from: time().describe("When the period began."),
  until: time().optional().describe("When it ended; absent while it lasts."),
  reason: text(64).describe("The reason that the condition RecoveryPointFresh had, or NotObserved: no operator ran."),
});
export type RpoViolation = z.output<typeof rpoViolation>;

export const disasterRecoveryStatus = struct({
  policy: shortName().describe("The DRPolicy."),
  objectiveSeconds: counter().describe("The RPO, in seconds."),
  newestPoint: time().optional().describe("The time of the latest recovery point; absent while there is none."),
  ageSeconds: counter()
    .optional()
    .describe("The age of the newest point when it was last reported, which is about once a minute."),
  backlogBytes: counter().optional().describe("The number of bytes not yet sent to the vault."),
  notFrozen: notFrozen.optional(),
  notTogether: notTogether.optional(),
  ...vaultHealthFields,
  points: points
    .optional()
    .describe("The points, the newest first. Of more than 64, the newest 32 and a sample of the older ones."),
  countedSince: time()
    .optional()
    .describe(
      "The start of the RPO history: the first recovery point, or the end of the violations that were dropped.",
    ),
  lapses: atomicList(rpoViolation, { max: RPO_VIOLATIONS_MAX })
    .optional()
    .describe(
      "RPO violations: periods in which the latest point was too old or its age unknown, the latest first. " +
        "A period with the reason NotRunning, NotReported, NotObserved or Superseded counts neither as met nor as missed.",
    ),
}).describe("The recovery points of the VM; absent without spec.disasterRecovery.");

export type DisasterRecoveryStatus = z.output<typeof disasterRecoveryStatus>;
