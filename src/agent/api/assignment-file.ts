/** Schema of the assignment file for hosts without Kubernetes (YAML or JSON). docs/reference/config-files.md is generated from it. */
import { z } from "zod";
import { parseHostPort } from "../../lib/host-port.ts";
import { parseInput } from "../../api/checked-input.ts";
import { checkpointContract, detectionTimeoutMs } from "../../api/fault-tolerance.ts";
import { NAME_LENGTH_MAX, NAME_PATTERN } from "../../api/fields.ts";
import { isTimeZone, TIME_ZONE_HINT } from "../../lib/time-zone.ts";
import { consistency, recoveryMemory, rpoSecondsSchema, whenSuperseded } from "../../api/recovery-schemas.ts";
import { diskSizes } from "../../api/hardware-spec.ts";

const name = (what: string): z.ZodString =>
  z
    .string(`${what} of lower-case letters, digits, "-" and ".", at most ${NAME_LENGTH_MAX}`)
    .regex(NAME_PATTERN, `${what} of lower-case letters, digits, "-" and "."`)
    .max(NAME_LENGTH_MAX, `${what} of at most ${NAME_LENGTH_MAX} characters`);

const host = (what: string): z.ZodString => z.string(what).min(1, what).max(253, what);
const path = (what: string): z.ZodString =>
  z.string(`${what}, an absolute path`).regex(/^\/[^\0]*$/, `${what}, an absolute path`);

const integer = (what: string, min: number, max: number): z.ZodNumber => {
  const message = `${what}, a whole number from ${min} to ${max}`;
  return z.int(message).min(min, message).max(max, message);
};

const capacity = (what: string): z.ZodNumber => {
  const message = `${what}, in MiB a second`;
  return z.number(message).positive(message);
};

const object = <Shape extends z.core.$ZodLooseShape>(what: string, shape: Shape): z.ZodObject<Shape, z.core.$strict> =>
  z.strictObject(shape, { error: (issue) => formatObjectIssue(issue, what) });

function formatObjectIssue(issue: z.core.$ZodRawIssue, what: string): string | undefined {
  return issue.code === "unrecognized_keys" ? undefined : what;
}

const link = object("a link with name, localHost and peerHost", {
  name: name("the name of the link").describe("The name of the link."),
  localHost: host("the address of this host on the link").describe("The address of this host on the link."),
  peerHost: host("the address of the peer on the link").describe("The address of the peer on the link."),
});

const disk = object("a disk with id and path", {
  id: z
    .string("the id or node-name the disk has in qemu.args")
    .min(1, "the id or node-name the disk has in qemu.args")
    .describe("The disk's id or node-name in the QEMU arguments."),
  path: path("the raw image or block device of the disk on this host").describe(
    "The raw image or block device on this host.",
  ),
});

/** QEMU arguments that the agent adds itself, or that would take control of QEMU away from it. */
const RESERVED_ARGS: Readonly<Record<string, string>> = {
  S: "the agent starts the VM according to its role",
  incoming: "the agent adds it on the standby",
  qmp: "the agent adds its own; use -chardev and -mon for another monitor",
  daemonize: "the agent has to know the process it started",
  pidfile: "the agent keeps its own state file",
  "run-with": "the agent has to know the process it started",
};

const qemuArgs = z
  .array(z.string("text"), "the list of QEMU's arguments")
  .min(1, "the list of QEMU's arguments")
  .superRefine((args, context) => {
    args.forEach((arg, index) => {
      const option = /^--?(.+)$/.exec(arg)?.[1] ?? "";
      const reason = Object.hasOwn(RESERVED_ARGS, option) ? RESERVED_ARGS[option] : undefined;
      if (reason !== undefined) {
        context.addIssue({ code: "custom", path: [index], message: `remove ${arg}: ${reason}` });
      }
    });
  });

const rate = (): z.ZodNumber => capacity("the bandwidth limit to the vault");
const timeOfDay = (what: string): z.ZodString =>
  z.string(`${what}, such as "08:00"`).regex(/^([01][0-9]|2[0-3]):[0-5][0-9]$/, `${what}, such as "08:00"`);
const vaultAddressHint = "the vault's HOST:PORT, such as vault.example.org:7443";

const recovery = object("an object with vault, tls and directory", {
  vault: z
    .string(vaultAddressHint)
    .refine((input) => (parseHostPort(input)?.port ?? 0) > 0, `must be ${vaultAddressHint}`)
    .describe("The vault's address, as HOST:PORT."),
  tls: object("an object with certPath, keyPath and caPath", {
    certPath: path("the certificate of this site (PEM)").describe("The certificate file (PEM)."),
    keyPath: path("its private key (PEM)").describe("The private key file (PEM)."),
    caPath: path("the vault's CA certificate (PEM)").describe("The CA certificate file (PEM)."),
  }).describe("This site's credentials for the vault."),
  directory: path("an on-disk directory for unsent writes").describe(
    "An on-disk directory for writes that are not yet sent. It uses up to 1 GiB, or a tenth of the free space.",
  ),
  objectiveSeconds: rpoSecondsSchema.default(60).describe("The RPO: the maximum age of the latest recovery point."),
  // Accepts more than a DRPolicy does, such as fractions of a MiB and up to 24 periods.
  bandwidth: object("an object with mibPerSecond or hours", {
    mibPerSecond: rate().optional().describe("The limit outside of `hours`. Default: unlimited."),
    hours: z
      .array(
        object("an object with from, to and mibPerSecond", {
          from: timeOfDay("the time at which the limit begins").describe("The start of the period, as HH:MM."),
          to: timeOfDay("the time at which the limit ends").describe("The end of the period, as HH:MM."),
          mibPerSecond: rate().describe("The limit during the period."),
        }),
        "a list of hours with their limits",
      )
      .max(24, "a list of at most 24 hours with their limits")
      .optional()
      .describe("Daily periods with their own limits."),
  })
    .optional()
    .describe("The limit for all VMs of this host that send to this vault. Default: unlimited."),
  timeZone: z
    .string(TIME_ZONE_HINT)
    .refine(isTimeZone, `must be ${TIME_ZONE_HINT}`)
    .optional()
    .describe("The IANA time zone of `hours`. Default: the host's time zone."),
  consistency: consistency
    .optional()
    .describe("With Application, the guest agent freezes the file systems for one point per hour. Default: Crash."),
  group: name("the name of a group")
    .optional()
    .describe("A consistency group: its VMs get recovery points of the same instant."),
  memory: recoveryMemory
    .strict()
    .optional()
    .describe("Adds memory to some points, so that the VM resumes instead of booting. Default: disks only."),
  whenSuperseded: whenSuperseded
    .optional()
    .describe("Whether the VM stops here or keeps running (Alert) when another site starts it. Default: Stop."),
  uid: z
    .string("the VM's ID in the vault")
    .regex(/^[A-Za-z0-9][-\w.]{0,127}$/, 'an id of letters, digits, "-", "_" and "."')
    .optional()
    .describe("The VM's ID in the vault. Change it for a different VM with the same name. Default: the VM's name."),
});

const guest = object("a VM", {
  guest: name("the name of the VM")
    .refine((input) => !input.endsWith(".sock"), {
      error: "must not end in .sock, because it names a directory beside the agent's socket",
    })
    .describe("The name of the VM."),
  mode: z
    .enum(["FaultTolerant", "HighAvailability"], "the protection mode, FaultTolerant or HighAvailability")
    .default("FaultTolerant")
    .describe("The protection mode."),
  peerNode: name("the name of the other replica's node").describe("The node of the other replica."),
  firstPrimary: name("the name of the node on which the VM first starts").describe(
    "The node on which the VM first starts.",
  ),
  port: integer("the port on which both engines of this VM listen", 1, 65_535).describe(
    "The replication port of this VM on both hosts.",
  ),
  links: z
    .array(link, "the list of replication links to the peer")
    .min(1, "a list of at least one replication link to the peer")
    .max(8, "a list of at most 8 replication links")
    .describe("The replication links to the peer. The first one that works carries the data."),
  disks: z
    .array(disk, "the list of disks, [] for none")
    .max(64, "a list of at most 64 disks")
    .describe("The disks to replicate; may be empty."),
  qemu: object("an object with binary and args", {
    binary: z
      .string("the QEMU to run")
      .min(1, "the QEMU to run, such as /usr/bin/qemu-system-x86_64")
      .describe("The QEMU executable."),
    args: qemuArgs.describe("QEMU's arguments, without -S, -incoming, -qmp, -daemonize, -pidfile and -run-with."),
    tpmDirectory: path("the directory of the TPM's state")
      .regex(/^[^,]*$/, "a path without a comma, which swtpm cannot parse")
      .optional()
      .describe(
        "A directory for this VM's TPM state. The agent runs swtpm there; add `-device tpm-crb,tpmdev=tpm0` to `args`. Default: no TPM.",
      ),
  }).describe("How to start QEMU."),
  checkpoint: checkpointContract.strict().prefault({}).describe("Checkpoint frequency and limits."),
  failover: object("an object with detectionTimeoutMs", {
    detectionTimeoutMs: detectionTimeoutMs.optional(),
  })
    .prefault({})
    .describe("Failure detection."),
  tracker: z
    .enum(["auto", "dirtyLog", "userfaultfd", "comparison"], "auto, dirtyLog, userfaultfd or comparison")
    .default("auto")
    .describe("The method of tracking dirty memory pages."),
  linkCapacity: object("an object with ownMiBPerSecond and peerMiBPerSecond", {
    ownMiBPerSecond: capacity("the bandwidth of this host's replication links")
      .optional()
      .describe("The bandwidth of this host's links."),
    peerMiBPerSecond: capacity("the bandwidth of the peer's replication links")
      .optional()
      .describe("The bandwidth of the peer's links."),
  })
    .optional()
    .describe("The total bandwidth of the replication links. If set, VMs that exceed their share are throttled."),
  diskSizes: diskSizes.optional(),
  fullResync: z
    .string("text")
    .max(253, "at most 253 characters")
    .optional()
    .describe("Set a new value, such as the date, to request a full resync."),
  verify: z
    .string("text")
    .max(253, "at most 253 characters")
    .optional()
    .describe("Set a new value to request a comparison of the standby with the primary."),
  recovery: recovery.optional().describe("Disaster recovery. Use the same settings on both hosts. Default: disabled."),
}).superRefine((assignment, context) => {
  if (assignment.recovery !== undefined && assignment.disks.length === 0) {
    const message = "has nothing to replicate: the VM has no disks; list them, or remove recovery";
    context.addIssue({ code: "custom", path: ["recovery"], message });
  }
  rejectDuplicates(context, "links", assignment.links, ["name", "peerHost"]);
  if (assignment.diskSizes?.some(({ id }) => !assignment.disks.some((each) => each.id === id)) === true) {
    context.addIssue({ code: "custom", path: ["diskSizes"], message: "must name only disks that are listed in disks" });
  }
  rejectDuplicates(context, "disks", assignment.disks, ["id", "path"]);
});

export const assignmentFile = object("an object with the field guests", {
  guests: z
    .array(guest, "the list of VMs, [] for none")
    .superRefine((guests, context) => rejectDuplicates(context, undefined, guests, ["guest", "port"]))
    .superRefine((guests, context) => {
      guests.forEach(({ qemu: { tpmDirectory } }, index) => {
        if (tpmDirectory !== undefined && guests.findIndex(({ qemu }) => qemu.tpmDirectory === tpmDirectory) < index) {
          const message = `${tpmDirectory} occurs twice; it must be unique`;
          context.addIssue({ code: "custom", path: [index, "qemu", "tpmDirectory"], message });
        }
      });
    })
    .describe("The VMs that have a replica on this host."),
});

export type AssignmentFile = z.output<typeof assignmentFile>;

/** Validates a decoded YAML or JSON file and returns its guests. Throws {@link InputFailure} with all errors. */
export function parseAssignments(value: unknown, subject: string): AssignmentFile["guests"] {
  return parseInput(assignmentFile, value, subject).guests;
}

function rejectDuplicates<Item extends object>(
  context: z.core.$RefinementCtx,
  list: string | undefined,
  items: readonly Item[],
  fields: readonly (keyof Item & string)[],
): void {
  for (const field of fields) {
    const seen = new Set<unknown>();
    items.forEach((item, index) => {
      const value = item[field];
      if (seen.has(value)) {
        const path = list === undefined ? [index, field] : [list, index, field];
        context.addIssue({ code: "custom", path, message: `${String(value)} occurs twice; it must be unique` });
      }
      seen.add(value);
    });
  }
}
