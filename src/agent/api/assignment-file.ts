/**
 * The assignment file: which guests this node runs and with whom, for hosts without Kubernetes. YAML or JSON:
 *
 *   guests:
 *     - guest: web
 *       peerNode: host-b
 *       firstPrimary: host-a
 *       port: 7100
 *       links:
 *         - { name: direct, localHost: 10.0.0.1, peerHost: 10.0.0.2 }
 *       disks:
 *         - { id: disk0, path: /var/lib/twinrun/web.raw }
 *       qemu:
 *         binary: /usr/bin/qemu-system-x86_64
 *         args: ["-machine", "q35", ...]          # without -S, -incoming and -qmp
 *       checkpoint: { maxAddedLatencyMs: 50, minIntervalMs: 5, maxIntervalMs: 1000 }     # these are the defaults
 *       failover: { detectionTimeoutMs: 500 }     # 2000 in HighAvailability
 *       tracker: auto
 *       linkCapacity: { ownMiBPerSecond: 1000, peerMiBPerSecond: 1000 }   # left out; what all links of this host carry together,
 *                                               # and all of the peer's: guests that want more than their share are slowed down
 *       fullResync: "2026-11-27"                # left out; another word than before: copy everything once more
 *       verify: "2026-11-27"                    # left out; another word than before: compare the standby with the guest
 *       recovery:                               # left out: no recovery points far away; the same on both hosts
 *         vault: vault.example.org:7443
 *         tls: { certPath: /etc/twinrun/site.crt, keyPath: /etc/twinrun/site.key, caPath: /etc/twinrun/vault-ca.crt }
 *         directory: /var/lib/twinrun/recovery  # on a disk, for what the vault lacks: a GiB, or a tenth of what is free there
 *         objectiveSeconds: 60                  # the newest point is never to be older than this
 *         consistency: Crash                    # or Application: the guest's agent freezes its file systems for one point an hour
 *         group: shop                           # left out; guests with the same word have points of one instant
 *         bandwidth:                            # of all guests of this host that send to this vault; left out: no limit
 *           mibPerSecond: 10
 *           hours: [{ from: "08:00", to: "18:00", mibPerSecond: 2 }]
 *         timeZone: Europe/Berlin               # of these hours; left out: that of the host
 *         memory: { everyMinutes: 15 }          # points from which the guest goes on instead of booting; left out: none
 *         whenSuperseded: Stop                  # or Alert: the guest runs on here while another site runs it, too
 *         uid: web                              # default: the guest's name; another word for another guest of the same name
 *
 * Every field that is not listed with a default is required; a field that is not listed is a mistake. The result is a
 * GuestAssignment of replication/core/assignment.ts (the compiler checks it where the agent takes it).
 */
import { z } from "zod";
import { parseHostPort } from "../../lib/host-port.ts";
import { parseInput } from "../../api/checked-input.ts";
import { checkpointContract, decideDetectionMs, detectionTimeoutMs } from "../../api/fault-tolerance.ts";
import { NAME_LENGTH_MAX, NAME_PATTERN } from "../../api/fields.ts";
import { isTimeZone, TIME_ZONE_HINT } from "../../lib/time-zone.ts";
import { consistency, recoveryMemory, recoveryObjectiveSeconds, whenSuperseded } from "../../api/recovery-schemas.ts";

const name = (what: string): z.ZodString =>
  z
    .string(`${what} of lower-case letters, digits, "-" and ".", at most ${NAME_LENGTH_MAX}`)
    .regex(NAME_PATTERN, `${what} of lower-case letters, digits, "-" and "."`)
    .max(NAME_LENGTH_MAX, `${what} of at most ${NAME_LENGTH_MAX} characters`);

const host = (what: string): z.ZodString => z.string(what).min(1, what).max(253, what);
const path = (what: string): z.ZodString =>
  z.string(`${what}, an absolute path`).regex(/^\/[^\0]*$/, `${what}, an absolute path`);

const wholeNumber = (what: string, low: number, high: number): z.ZodNumber => {
  const says = `${what}, a whole number from ${low} to ${high}`;
  return z.int(says).min(low, says).max(high, says);
};

const capacity = (what: string): z.ZodNumber => {
  const says = `${what}, in MiB a second`;
  return z.number(says).positive(says);
};

const object = <Shape extends z.core.$ZodLooseShape>(what: string, shape: Shape): z.ZodObject<Shape, z.core.$strict> =>
  z.strictObject(shape, { error: (issue) => sayObject(issue, what) });

function sayObject(issue: z.core.$ZodRawIssue, what: string): string | undefined {
  return issue.code === "unrecognized_keys" ? undefined : what;
}

const link = object("a link with name, localHost and peerHost", {
  name: name("the name of the link"),
  localHost: host("the address of this host on the link"),
  peerHost: host("the address of the peer on the link"),
});

const disk = object("a disk with id and path", {
  id: z.string("the id or node-name the disk has in qemu.args").min(1, "the id or node-name the disk has in qemu.args"),
  path: path("the raw image or block device of the disk on this host"),
});

/** QEMU arguments that the agent adds itself, or that would take control of QEMU away from it. */
const RESERVED_ARGS: Readonly<Record<string, string>> = {
  S: "the agent starts the guest when its role says so",
  incoming: "the agent adds it on the standby",
  qmp: "the agent adds its own; a further monitor can be had with -chardev and -mon",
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
      const why = Object.hasOwn(RESERVED_ARGS, option) ? RESERVED_ARGS[option] : undefined;
      if (why !== undefined) {
        context.addIssue({ code: "custom", path: [index], message: `remove ${arg}: ${why}` });
      }
    });
  });

const rate = (): z.ZodNumber => capacity("what may be sent to the vault");
const timeOfDay = (what: string): z.ZodString =>
  z.string(`${what}, such as "08:00"`).regex(/^([01][0-9]|2[0-3]):[0-5][0-9]$/, `${what}, such as "08:00"`);
const vaultPlace = "the vault's HOST:PORT, such as vault.example.org:7443";

const recovery = object("an object with vault, tls and directory", {
  vault: z.string(vaultPlace).refine((given) => (parseHostPort(given)?.port ?? 0) > 0, `must be ${vaultPlace}`),
  tls: object("an object with certPath, keyPath and caPath", {
    certPath: path("the certificate of this site (PEM)"),
    keyPath: path("its private key (PEM)"),
    caPath: path("the certificate of the vault's authority (PEM)"),
  }),
  directory: path("a directory on a disk, for what the vault lacks"),
  objectiveSeconds: recoveryObjectiveSeconds.default(60),
  // Accepts more than a DRPolicy does, such as fractions of a MiB and up to 24 periods.
  bandwidth: object("an object with mibPerSecond or hours", {
    mibPerSecond: rate().optional(),
    hours: z
      .array(
        object("an object with from, to and mibPerSecond", {
          from: timeOfDay("the time at which the limit begins"),
          to: timeOfDay("the time at which the limit ends"),
          mibPerSecond: rate(),
        }),
        "a list of hours with their limits",
      )
      .max(24, "a list of at most 24 hours with their limits")
      .optional(),
  }).optional(),
  timeZone: z.string(TIME_ZONE_HINT).refine(isTimeZone, `must be ${TIME_ZONE_HINT}`).optional(),
  consistency: consistency.optional(),
  group: name("the name of a group").optional(),
  memory: recoveryMemory.strict().optional(),
  whenSuperseded: whenSuperseded.optional(),
  uid: z
    .string("the guest's own id at the vault")
    .regex(/^[A-Za-z0-9][-\w.]{0,127}$/, 'an id of letters, digits, "-", "_" and "."')
    .optional(),
});

const anyGuest = object("a guest", {
  guest: name("the name of the guest").refine((given) => !given.endsWith(".sock"), {
    message: "must not end in .sock, for it names a directory beside the agent's socket",
  }),
  mode: z
    .enum(["FaultTolerant", "HighAvailability"], "the level of availability, FaultTolerant or HighAvailability")
    .default("FaultTolerant"),
  peerNode: name("the name of the node that holds the other side"),
  firstPrimary: name("the name of the node that runs the guest the first time"),
  port: wholeNumber("the port on which both engines of this guest listen", 1, 65_535),
  links: z
    .array(link, "the list of replication links to the peer, the first one preferred")
    .min(1, "a list of at least one replication link to the peer")
    .max(8, "a list of at most 8 replication links"),
  disks: z.array(disk, "the list of disks, [] for none").max(64, "a list of at most 64 disks"),
  qemu: object("an object with binary and args", {
    binary: z.string("the QEMU to run").min(1, "the QEMU to run, such as /usr/bin/qemu-system-x86_64"),
    args: qemuArgs,
  }),
  checkpoint: checkpointContract.strict().prefault({}),
  failover: object("an object with detectionTimeoutMs", {
    detectionTimeoutMs: detectionTimeoutMs.optional(),
  }).prefault({}),
  tracker: z
    .enum(
      ["auto", "dirtyLog", "userfaultfd", "softDirty", "comparison"],
      "auto, dirtyLog, userfaultfd, softDirty or comparison",
    )
    .default("auto"),
  linkCapacity: object("an object with ownMiBPerSecond and peerMiBPerSecond", {
    ownMiBPerSecond: capacity("what this host's replication links carry").optional(),
    peerMiBPerSecond: capacity("what the peer's replication links carry").optional(),
  }).optional(),
  fullResync: z.string("text").max(253, "at most 253 characters").optional(),
  verify: z.string("text").max(253, "at most 253 characters").optional(),
  recovery: recovery.optional(),
}).superRefine((assignment, context) => {
  if (assignment.recovery !== undefined && assignment.disks.length === 0) {
    const message = "has nothing to keep: the guest has no disks; name them, or remove recovery";
    context.addIssue({ code: "custom", path: ["recovery"], message });
  }
  refuseRepeated(context, "links", assignment.links, ["name", "peerHost"]);
  refuseRepeated(context, "disks", assignment.disks, ["id", "path"]);
});
const guest = anyGuest.transform((given) => ({
  ...given,
  failover: { detectionTimeoutMs: decideDetectionMs(given) },
}));

const assignmentFile = object("an object with the field guests", {
  guests: z.array(guest, "the list of guests, [] for none").superRefine((guests, context) => {
    refuseRepeated(context, undefined, guests, ["guest", "port"]);
  }),
});

export type AssignmentFile = z.output<typeof assignmentFile>;

/** The guests of a file that was read as YAML or JSON already; throws {@link InputFailure} with every mistake. */
export function parseAssignments(value: unknown, subject: string): AssignmentFile["guests"] {
  return parseInput(assignmentFile, value, subject).guests;
}

function refuseRepeated<Item extends object>(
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
        context.addIssue({ code: "custom", path, message: `${String(value)} stands here twice; each needs its own` });
      }
      seen.add(value);
    });
  }
}
