/** Schemas for resizing a protected VM: `spec.hardware` and `status.hardware` of a ProtectedVM, and the disk sizes for agents. */
import { z } from "zod";
import { encodeSize, parseSize, SIZE_HINT } from "../lib/size.ts";
import {
  atomicList,
  atomicStruct,
  counter,
  integerInRange,
  listByKey,
  objectName,
  oneOf,
  struct,
  text,
  time,
} from "./fields.ts";
import { DEVICE_NAME_PATTERN, DISK_BYTES_MAX, NETWORK_PATTERN, VM_CPUS_MAX } from "./hardware-limits.ts";
import { withRule, withTransitionRule } from "./structural.ts";

const SIZE_PATTERN = "^[0-9]{1,8}([.][0-9]+)?[MGT](i|iB)?$";
const SIZE_BYTES = "quantity(self.replace('B', '')).asApproximateFloat()";

const anySize = withRule(
  text(16, "a size"),
  { rule: `self.matches('${SIZE_PATTERN}') && ${SIZE_BYTES} >= 1e6`, message: `must be ${SIZE_HINT}` },
  (given) => new RegExp(SIZE_PATTERN).test(given) && parseSize(given) !== undefined,
);
/** The limit spares sizes that earlier releases have stored. The parser returns whole Mi, Gi or Ti. */
const size = withTransitionRule(anySize, {
  rule: `self == oldSelf.orValue('') || !self.matches('${SIZE_PATTERN}') || ${SIZE_BYTES} <= ${DISK_BYTES_MAX}.0`,
  optionalOldSelf: true,
  message: "must be at most 64Ti",
}).overwrite((given) => (/^[1-9]\d*[MGT]i$/.test(given) ? given : encodeSize(parseSize(given) ?? 0)));
const deviceName = text(63, "a name").regex(DEVICE_NAME_PATTERN, 'a name of lower-case letters, digits and "-"');
/** The format alone admits offsets such as +99:00. Only the API server checks this, so that stored times stay valid. */
const RFC_3339_TIME = /^[-0-9]{10}[Tt][:0-9]{8}([.,][0-9]+)?([Zz]|[-+]([01][0-9]|2[0-3]):[0-5][0-9])$/;
const state = oneOf(["Present", "Absent"]).optional();

const disk = struct({
  name: deviceName.describe(
    "The name of the disk in the VM's spec. A new name adds a disk, which is empty without claimName.",
  ),
  claimName: objectName()
    .optional()
    .describe(
      "An existing PersistentVolumeClaim in the VM's namespace with the new disk's data, of which the other replica gets a copy.",
    ),
  cdrom: z
    .boolean("true or false")
    .optional()
    .describe("Attaches claimName as a CD, which the VM cannot write to. Default: false."),
  size: size.optional().describe("The minimum size, as the guest OS sees it. A smaller disk grows without a restart."),
  state: state.describe("Absent detaches the disk, and leaves its volumes. Default: Present."),
});

const nic = struct({
  name: deviceName.describe("The name of the interface in the VM's spec. A new name adds an interface."),
  network: text(317)
    .regex(NETWORK_PATTERN, "pod, NAME or NAMESPACE/NAME")
    .optional()
    .describe("The NetworkAttachmentDefinition, or pod for the pod network."),
  state: state.describe("Absent removes the interface. Default: Present."),
});

const cdDrive = atomicStruct({
  claimName: objectName()
    .optional()
    .describe("A PersistentVolumeClaim in the VM's namespace with the ISO to insert. Default: the drive is empty."),
  state: state.describe("Absent removes the drive. Default: Present."),
});

export const hardwareSpec = withRule(
  struct({
    cpus: integerInRange(1, VM_CPUS_MAX).optional().describe("The number of virtual CPUs."),
    memory: size.optional().describe("The VM's memory."),
    instancetype: objectName().optional().describe("Another instance type of the same kind, for a VM that has one."),
    disks: listByKey(disk, "name", { max: 64 }).optional().describe("Disks to grow, add or detach."),
    interfaces: listByKey(nic, "name", { max: 32 }).optional().describe("Network interfaces to add, move or remove."),
    cdDrive: cdDrive
      .optional()
      .describe("The drive whose CD changes while the VM runs. Adding or removing the drive itself needs a restart."),
    restartAt: time()
      .meta({ pattern: RFC_3339_TIME.source })
      .optional()
      .describe(
        "When to restart the VM for the pending changes. Each value allows one restart, within an hour of that time. " +
          "Default: the changes wait until the VM is stopped or restarted.",
      ),
  }),
  {
    rule: "!has(self.instancetype) || (!has(self.cpus) && !has(self.memory))",
    message: "must not have cpus or memory together with instancetype, which sets both",
  },
  ({ instancetype, cpus, memory }) => instancetype === undefined || (cpus === undefined && memory === undefined),
).describe(
  "Overrides of the hardware in the template or VirtualMachine. Disks grow and CDs change online. Other changes need one " +
    "restart, and are rolled back if the VM does not start with them.",
);

export const hardwareStatus = struct({
  phase: oneOf([
    "Applied",
    "Growing",
    "RestartRequired",
    "Restarting",
    "RollingBack",
    "RolledBack",
    "Refused",
  ]).describe("The progress of spec.hardware. Growing also covers the change of a CD."),
  message: text(2_048).optional().describe("What is pending or has failed; absent in the phase Applied."),
  cpus: counter().describe("The number of virtual CPUs."),
  memory: text(64).optional().describe("The VM's memory."),
  instancetype: text(253).optional().describe("The VM's instance type."),
  disks: atomicList(
    struct({
      name: text(253).describe("The name of the disk."),
      claimName: objectName().optional().describe("The claim that spec.hardware has attached as this disk."),
      bytes: counter().optional().describe("The size as last reported; absent for a disk that cannot grow."),
      limit: struct({
        bytes: counter().describe("The largest size that fits the claims."),
        message: text(1_024).describe("Why a claim cannot be expanded, and the fix."),
      })
        .optional()
        .describe("The limit of the disk's growth; absent unless a storage class sets one."),
    }),
    { max: 256 },
  )
    .optional()
    .describe("The VM's disks."),
  interfaces: atomicList(
    struct({
      name: text(253).describe("The name of the interface."),
      network: text(317).describe("The NetworkAttachmentDefinition, or pod."),
    }),
    { max: 256 },
  )
    .optional()
    .describe("The VM's network interfaces."),
  cdDrive: atomicStruct({
    claimName: objectName()
      .optional()
      .describe(
        "The claim whose ISO is in the drive, or that a stopped VM gets after its start; absent if the drive is empty.",
      ),
  })
    .optional()
    .describe("The drive whose CD changes while the VM runs; absent if the VM has none."),
}).describe("The hardware that the VM has now, and the progress of a change.");

export const diskSizes = atomicList(
  struct({
    id: text(253).describe("The ID of the disk."),
    bytes: integerInRange(1, DISK_BYTES_MAX).describe("The minimum size. It is rounded up to whole MiB."),
  }),
  { max: 64 },
).describe("Disks to grow while the VM runs. Both replicas need the same sizes.");

export type HardwareSpec = z.output<typeof hardwareSpec>;
export type HardwareStatus = z.output<typeof hardwareStatus>;
