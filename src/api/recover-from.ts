/**
 * `ProtectedVM.spec.recoverFrom`: a guest that is made from a recovery point of the vault of this site, and what its status says
 * of that.
 *
 * A Test leaves no trace: whatever was made for it goes with the ProtectedVM. A Takeover makes a VirtualMachine of the
 * ProtectedVM's name, which is protected from then on like any other that exists, and stays when the ProtectedVM is deleted.
 */
import { counter, listByKey, objectName, oneOf, struct, text, time } from "./fields.ts";
import { returnStatus } from "./recovery-return.ts";
import { withRule, withTransitionRule } from "./structural.ts";
import { parseDateTime } from "../lib/past-time.ts";

/**
 * On a ProtectedVM: the name of the person who asks for a takeover or a return, for the vault's records; the API server refuses
 * any other (the chart's policies/recovery-starts.yaml). The operator takes it away when the vault has been told.
 */
export const RECOVERY_ASKED_BY_ANNOTATION = "twinrun.dev/recovery-asked-by";

/** Latest, the number of a point, or a time. */
const AT_PATTERN = /^(Latest|[1-9]\d{0,8}|\d{4}-\d\d-\d\dT\d\d:\d\d(:\d\d([.]\d{1,9})?)?(Z|[-+]\d\d:\d\d))$/;
export const AT_SAYS =
  'Latest, a time such as "2026-01-31T08:30:00Z", or the number of a point as a text, such as "17"';

/** The pattern alone accepts days that do not exist. The schema stays that lenient, so that stored objects remain valid. */
export const isValidAt = (at: string): boolean =>
  AT_PATTERN.test(at) && (!at.includes(":") || parseDateTime(at) !== undefined);

const request = struct({
  guest: text(253, "the name of a guest, such as shop/web")
    .regex(/^[a-z0-9]([-a-z0-9.]*[a-z0-9])?(\/[a-z0-9]([-a-z0-9.]*[a-z0-9])?)?$/, "NAMESPACE/NAME, such as shop/web")
    .describe("The guest as the vault knows it: NAMESPACE/NAME of its ProtectedVM."),
  uid: text(253)
    .optional()
    .describe("The uid by which the vault knows the guest; required if the vault has several of that name."),
  at: text(64, AT_SAYS)
    .regex(AT_PATTERN, AT_SAYS)
    .default("Latest")
    .describe(
      "Which recovery point: Latest, a time (the last point before it), or the number of a point. Latest passes over points " +
        "whose test has failed.",
    ),
  use: oneOf(["Test", "Takeover"]).describe(
    "Test: the guest boots in a network that leads nowhere, is not protected, and goes with the ProtectedVM. Takeover: the " +
      "guest runs here from now on and is protected; its former site stands still when it comes back.",
  ),
  source: oneOf(["Lost", "Running"])
    .optional()
    .describe(
      "How its former site is, for a takeover. Lost (default): what the guest wrote after the point is not in it. Running: the " +
        "disks are filled while the guest runs there; then it stands still, and what it has written meanwhile follows.",
    ),
  reason: text(1_024)
    .optional()
    .describe("Why it is done. The vault records the reason of a takeover. Another reason repeats a test."),
});

export const recoverFrom = withTransitionRule(
  withRule(
    request,
    {
      rule: "self.use != 'Takeover' || has(self.reason)",
      message: "must say why the guest is to run here",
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
    message: "cannot change after a takeover was asked for: delete the ProtectedVM and make another",
  },
).describe("A recovery point of the vault of this site, from which the guest is made.");

export const recoveryStatus = struct({
  request: text(2_048).describe(
    "What was asked for; if spec.recoverFrom says something else, the recovery begins anew.",
  ),
  use: oneOf(["Test", "Takeover"]).describe("What the point is used for."),
  guest: text(253).describe("The guest, as the vault knows it."),
  uid: text(253).describe("The uid of the guest."),
  site: text(253).describe("The site that the guest comes from."),
  point: counter().describe("The number of the recovery point."),
  at: time().describe("The moment that the point shows."),
  copiedPoint: counter()
    .optional()
    .describe("The point that the disks were filled from while the guest still ran at its former site."),
  generation: counter()
    .optional()
    .describe("How often the guest was taken over by another site, this takeover included. Absent for a test."),
  disks: listByKey(
    struct({
      name: text(253).describe("The disk, as the vault knows it."),
      claim: objectName().describe("The PersistentVolumeClaim that the disk is in."),
      bytes: counter().describe("The size of the disk."),
      filledBytes: counter().describe("How much of the disk is there."),
    }),
    "name",
    { max: 64 },
  ).describe("The guest's disks."),
  completedAt: time().optional().describe("When the disks were filled and the VirtualMachine was made."),
  test: struct({
    result: oneOf(["Passed", "Unproven", "Failed"]).describe(
      "Passed: the readiness probe or the agent in the guest has answered. Unproven: the guest runs, and has neither.",
    ),
    message: text(4_096).describe("What was seen."),
    at: time().describe("When it was seen."),
    durationSeconds: counter().optional().describe("How long the guest of the test had existed by then."),
  })
    .optional()
    .describe("How the test ended."),
  return: returnStatus.optional(),
}).describe("The recovery point that the guest was made from, and how far that is.");

type Sourced = {
  readonly metadata: { readonly name: string };
  readonly spec?:
    | {
        readonly virtualMachineRef?: { readonly name: string } | undefined;
        readonly recoverFrom?: { readonly use: string } | undefined;
      }
    | undefined;
};

/** The VirtualMachine that a ProtectedVM protects; undefined where it protects none. */
export const machineNameOf = ({ metadata, spec }: Sourced): string | undefined =>
  spec?.recoverFrom?.use === "Takeover" ? metadata.name : spec?.virtualMachineRef?.name;
