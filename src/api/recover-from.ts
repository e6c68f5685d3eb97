/**
 * `ProtectedVM.spec.recoverFrom` and its status: a guest created from a recovery point in this site's vault.
 *
 * Everything created for a Test is deleted with the ProtectedVM. A Takeover creates a VirtualMachine with the
 * ProtectedVM's name, which is then protected like any adopted VM and outlives the ProtectedVM.
 */
import { atomicList, counter, objectName, oneOf, struct, text, time } from "./fields.ts";
import { failbackStatus } from "./failback.ts";
import { withRule, withTransitionRule } from "./structural.ts";
import { parseDateTime } from "../lib/past-time.ts";

/**
 * ProtectedVM annotation: the user who requests a takeover or failback, for the vault's records. The API server rejects
 * any other name (the chart's policies/recovery-starts.yaml). The operator removes it once the vault is notified.
 */
export const RECOVERY_REQUESTER_ANNOTATION = "twinrun.dev/recovery-asked-by";

/** Latest, the number of a point, or a time. */
const AT_PATTERN = /^(Latest|[1-9]\d{0,8}|\d{4}-\d\d-\d\dT\d\d:\d\d(:\d\d([.]\d{1,9})?)?(Z|[-+]\d\d:\d\d))$/;
export const AT_HINT =
  'Latest, a time such as "2026-01-31T08:30:00Z", or the number of a point as a text, such as "17"';

/** The pattern alone accepts days that do not exist. The schema stays that lenient, so that stored objects remain valid. */
export const isValidAt = (at: string): boolean =>
  AT_PATTERN.test(at) && (!at.includes(":") || parseDateTime(at) !== undefined);

const request = struct({
  guest: text(253, "the name of a VM, such as shop/web")
    .regex(/^[a-z0-9]([-a-z0-9.]*[a-z0-9])?(\/[a-z0-9]([-a-z0-9.]*[a-z0-9])?)?$/, "NAMESPACE/NAME, such as shop/web")
    .describe("The VM as the vault knows it: NAMESPACE/NAME of its ProtectedVM."),
  uid: text(253)
    .optional()
    .describe("The uid by which the vault knows the VM; required if the vault has several of that name."),
  at: text(64, AT_HINT)
    .regex(AT_PATTERN, AT_HINT)
    .default("Latest")
    .describe(
      "Which recovery point: Latest, a time (the last point before it), or the number of a point. Latest skips points " +
        "whose test has failed.",
    ),
  use: oneOf(["Test", "Takeover"]).describe(
    "`Test`: the VM boots in an isolated network, is not protected, and is deleted with the ProtectedVM. `Takeover`: the " +
      "VM runs here from now on and is protected; it is paused at the source site when that site comes back.",
  ),
  source: oneOf(["Lost", "Running"])
    .optional()
    .describe(
      "The state of the source site, for `Takeover`. Lost (default): writes after the recovery point are lost. Running: the " +
        "disks are restored while the VM runs there; then it is paused, and its remaining changes are copied.",
    ),
  reason: text(1_024)
    .optional()
    .describe("The reason for the recovery. The vault records it for `Takeover`. Changing it repeats a test."),
});

export const recoverFrom = withTransitionRule(
  withRule(
    request,
    {
      rule: "self.use != 'Takeover' || has(self.reason)",
      message: "must say why the VM is to run here",
      fieldPath: ".reason",
    },
    ({ use, reason }) => use !== "Takeover" || reason !== undefined,
  ),
  {
    // A takeover that stalls between VMs of one name gets its uid afterwards.
    rule:
      "oldSelf.use != 'Takeover' || self == oldSelf || (!has(oldSelf.uid) && self.use == oldSelf.use && " +
      "self.guest == oldSelf.guest && self.at == oldSelf.at && has(self.reason) && self.reason == oldSelf.reason && " +
      "has(self.source) == has(oldSelf.source) && (!has(self.source) || self.source == oldSelf.source))",
    message: "cannot change after Takeover was requested: delete the ProtectedVM and create another",
  },
).describe("A recovery point of the vault of this site, from which the VM is created.");

export const recoveryStatus = struct({
  request: text(2_048).describe(
    "The request being processed; if spec.recoverFrom differs from it, the recovery restarts.",
  ),
  use: oneOf(["Test", "Takeover"]).describe("What the point is used for."),
  guest: text(253).describe("The VM, as the vault knows it."),
  uid: text(253).describe("The uid of the VM."),
  site: text(253).describe("The site that the VM comes from."),
  point: counter().describe("The number of the recovery point."),
  at: time().describe("The time of the recovery point."),
  firmwareUuid: text(36)
    .optional()
    .describe("The firmware UUID under which the VM's TPM state and UEFI variables are restored."),
  copiedPoint: counter()
    .optional()
    .describe("The recovery point from which the disks were restored while the VM still ran at the source site."),
  generation: counter()
    .optional()
    .describe("The number of the VM's site failovers, including this recovery. Absent for a test."),
  disks: atomicList(
    struct({
      name: text(253).describe("The disk, as the vault knows it."),
      claim: objectName().describe("The PersistentVolumeClaim that the disk is in."),
      bytes: counter().describe("The size of the disk."),
      filledBytes: counter().describe("The number of bytes restored."),
    }),
    { max: 64 },
  ).describe("The VM's disks."),
  completedAt: time().optional().describe("When the disks were restored and the VirtualMachine was created."),
  test: struct({
    result: oneOf(["Passed", "Unproven", "Failed"]).describe(
      "Passed: the readiness probe or the guest agent responded. Unproven: the VM runs, and has neither.",
    ),
    message: text(4_096).describe("Details of the result."),
    at: time().describe("The time of the result."),
    durationSeconds: counter().optional().describe("The age of the test VM at that time."),
  })
    .optional()
    .describe("The result of the test."),
  return: failbackStatus.optional(),
}).describe("The recovery point from which the VM is created, and the progress of the recovery.");

type WithVmSource = {
  readonly metadata: { readonly name: string };
  readonly spec?:
    | {
        readonly virtualMachineRef?: { readonly name: string } | undefined;
        readonly recoverFrom?: { readonly use: string } | undefined;
      }
    | undefined;
};

/** The VirtualMachine that a ProtectedVM protects; undefined where it protects none. */
export const virtualMachineNameOf = ({ metadata, spec }: WithVmSource): string | undefined =>
  spec?.recoverFrom?.use === "Takeover" ? metadata.name : spec?.virtualMachineRef?.name;
