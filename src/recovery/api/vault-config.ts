/**
 * The configuration file of a vault (YAML or JSON). Sources cannot change any of it.
 *
 *   listen: { host: 0.0.0.0, port: 7443 }      # over mutual TLS; sources and readers connect to it
 *   directory: /var/lib/twinrun-vault          # the recovery points
 *   runDirectory: /run/twinrun-vault           # sockets; short, and only for the vault's user
 *   tls: { certPath: /etc/twinrun/vault.crt, keyPath: /etc/twinrun/vault.key, caPath: /etc/twinrun/ca.crt }
 *   sites:                                     # who may send: the names in the certificates of sites
 *     hamburg:
 *       guestsMax: 100
 *       gibMax: 2000                           # of this computer's disk; left out: all of it
 *       guestsPerNamespaceMax: 50              # left out: half of guestsMax, but at least 10
 *       gibPerNamespaceMax: 500                # left out: all of the site's
 *       memory: true                           # points may have the memory of their guest; left out: false, see below
 *       objectiveMax: 15m                      # a point is late after this time, whatever objective the site has told
 *       guests:                                # left out: each guest starts from its first disk, on `network`
 *         shop/web:
 *           kernel: /srv/web/vmlinuz           # for a guest that is started from outside its disks
 *           initrd: /srv/web/initrd.img
 *           append: console=ttyS0 root=/dev/vda
 *           proof: { port: 5432 }              # in place of the one in `tests`
 *           networks: [{ bridge: br1 }]        # one for each of its NICs, in place of `network`
 *           isWatched: false                   # left out: true; false: nobody minds that its points get old
 *   operators: [admin]                         # certificates that may read all guests and start them elsewhere
 *   retention: { recent: 30m, recentMax: 30, hourly: 24h, daily: 10d, weekly: 0d, monthly: 0d }      # these are the defaults
 *   lockedFor: 10d                             # daily points are locked, and so kept, this long; left out: as `daily`, up to 10d
 *   timeZone: Europe/Berlin                    # of `tests.at`, `verify.at`, weeks and months; left out: that of this host
 *   encryptionKeyPath: /etc/twinrun/points.key # left out: points are not encrypted
 *   previousEncryptionKeyPath: /etc/twinrun/old.key       # at its start the vault replaces this key with the one above
 *   copies:                                    # of points, in an S3 store with Object Lock; left out: none
 *     endpoint: https://s3.example.org
 *     bucket: twinrun-copies                   # made with Object Lock
 *     accessKeyIdPath: /etc/twinrun/s3/accessKeyId          # files with one line each, read anew when they change
 *     secretAccessKeyPath: /etc/twinrun/s3/secretAccessKey
 *     caPath: /etc/twinrun/s3/ca.crt           # left out: the authorities that Node knows
 *     region: us-east-1                        # this default and those below are for most stores
 *     pathStyle: true                          # false: the bucket is part of the host name
 *     mode: Compliance                         # nobody unlocks a copy early; Governance: who has a special right does
 *     lockedFor: 30d                           # from when a point was copied
 *     every: 4h                                # how often a point of each guest is copied
 *     wholeEvery: 7d                           # how often whole disks are copied, and not only what has changed
 *     mibPerSecond: 10                         # left out: as fast as the line is
 *   tests: { everyDays: 7, at: "03:00", patienceSeconds: 300, proof: { text: "login:" } }   # everyDays: 0 turns the schedule off
 *   verify: { everyDays: 7, at: "01:00" }      # when all points are read to find damage; everyDays: 0 turns it off
 *   network: { bridge: br0 }                   # of guests that are started here; or { tap: tap0 }
 *   accelerator: kvm                           # left out: kvm where this computer has it, else tcg
 *   qemu: /usr/libexec/qemu-kvm                # left out: qemu-system-x86_64
 *   sandbox: { enabled: true, firstUid: 1879048192, uidsCount: 16777216 }   # QEMU's chroot and users, if the vault runs as root
 *   firmware: { code: /usr/share/OVMF/OVMF_CODE_4M.fd, variables: /usr/share/OVMF/OVMF_VARS_4M.fd }      # left out: looked for
 *   metrics: { host: 0.0.0.0, port: 9443 }     # over mutual TLS; left out: none
 *   logLevel: info
 *
 * QEMU trusts the state of a machine that it is to go on with. With `memory` a site that was taken over could therefore take
 * over that QEMU, and without `sandbox` this host as well.
 *
 * `proof` is what shows that a guest has started: something answers on its TCP port `port` (`address` is needed only for a guest
 * that never says its own), or its serial console says `text`; with both, both. Left out: the guest agent answers, or a login
 * prompt stands on the serial console.
 */
import { z } from "zod";
import { parseDuration } from "../../lib/duration.ts";
import { parseInput } from "../../api/checked-input.ts";
import { isTimeZone, TIME_ZONE_HINT, TIME_ZONE_PATTERN } from "../../lib/time-zone.ts";
import { countRetainedPoints, defaultLockMs, PERIOD_MS, RETAINED_POINTS_MAX } from "./retention-policy.ts";

const path = (what: string): z.ZodString => {
  const says = `${what}, an absolute path`;
  return z.string(says).regex(/^\/[^\0]*$/, says);
};

const wholeNumber = (what: string, low: number, high: number): z.ZodNumber => {
  const says = `${what}, a whole number from ${low} to ${high}`;
  return z.int(says).min(low, says).max(high, says);
};

/** A schema that parses a duration into milliseconds. */
const duration = (what: string) => {
  const says = `${what}, a time such as 30m, 24h or 10d`;
  return z
    .string(says)
    .regex(/^([0-9]{1,9}(s|m|h|d))+$/, says)
    .transform((text) => parseDuration(text) ?? 0);
};

const object = <Shape extends z.core.$ZodLooseShape>(what: string, shape: Shape): z.ZodObject<Shape, z.core.$strict> =>
  z.strictObject(shape, { error: (issue) => (issue.code === "unrecognized_keys" ? undefined : what) });

/** The form that names have in certificates; see platform/net/peer-identity.ts. */
const PEER_NAME = /^[a-z0-9]([-a-z0-9.]{0,251}[a-z0-9])?$/;
const peerName = (what: string): z.ZodString => z.string(what).regex(PEER_NAME, what);

const endpoint = (portElse: number) =>
  object("an object with host and port", {
    host: z.string("a host name or address").min(1, "a host name or address"),
    port: wholeNumber("a TCP port", 0, 65_535).default(portElse),
  });

const tlsFiles = object("an object with certPath, keyPath and caPath", {
  certPath: path("the vault's certificate (PEM)"),
  keyPath: path("the vault's private key (PEM)"),
  caPath: path("the authority's certificate (PEM)"),
});

const INTERFACE = /^[^/\s,=]{1,15}$/;
const network = object("an object with bridge or tap", {
  bridge: z.string("the name of a bridge").regex(INTERFACE, "the name of a bridge").optional(),
  tap: z.string("the name of a tap").regex(INTERFACE, "the name of a tap").optional(),
}).refine(({ bridge, tap }) => (bridge === undefined) !== (tap === undefined), "must have either bridge or tap");

const proof = object("an object with port or text", {
  port: wholeNumber("a TCP port of the guest", 1, 65_535).optional(),
  address: z.ipv4("the guest's IPv4 address").optional(),
  text: z.string("a text").min(1, "a text of the guest's serial console").max(256, "a text of up to 256").optional(),
}).refine(({ port, text }) => port !== undefined || text !== undefined, "must have port or text");

const guest = object("an object such as { proof: { port: 5432 } }", {
  kernel: path("the guest's kernel").optional(),
  initrd: path("the guest's initial RAM disk").optional(),
  append: z.string("the kernel's command line").max(4_096, "the kernel's command line").optional(),
  proof: proof.optional(),
  networks: z.array(network, "a list of networks, one for each NIC").max(64, "a list of up to 64").optional(),
  isWatched: z.boolean("true or false").default(true),
}).refine(({ kernel, initrd, append }) => kernel !== undefined || (initrd === undefined && append === undefined), {
  path: ["kernel"],
  message: "must be there where initrd or append is",
});

const site = object("an object such as { guestsMax: 100 }", {
  guestsMax: wholeNumber("the greatest number of guests", 1, 1_000).default(100),
  gibMax: wholeNumber("the room for this site's points in GiB", 1, 1_000_000_000).optional(),
  guestsPerNamespaceMax: wholeNumber("the greatest number of VMs of one namespace", 1, 1_000).optional(),
  gibPerNamespaceMax: wholeNumber("the storage for one namespace's points in GiB", 1, 1_000_000_000).optional(),
  memory: z.boolean("true or false").default(false),
  objectiveMax: duration("how old the newest point may be").optional(),
  guests: z.record(z.string(), guest, "guests by their names, such as shop/web").default({}),
});

const hasPeerNames = (named: object): boolean => Object.keys(named).every((name) => PEER_NAME.test(name));

const retention = object("an object with recent, recentMax, hourly, daily, weekly and monthly", {
  recent: duration("for how long every point is kept").default(30 * 60_000),
  recentMax: wholeNumber("how many of them are kept at most", 2, 62).default(30),
  hourly: duration("for how long a point an hour is kept").default(24 * 3_600_000),
  daily: duration("for how long a point a day is kept").default(10 * 86_400_000),
  weekly: duration("for how long a point a week is kept").default(0),
  monthly: duration("for how long a point a month is kept").default(0),
}).superRefine((schedule, context) => {
  for (const period of ["weekly", "monthly"] as const) {
    if (schedule[period] > 0 && schedule[period] < PERIOD_MS[period]) {
      const message = `must be 0d or at least ${PERIOD_MS[period] / PERIOD_MS.daily}d; the unit m means minutes`;
      context.addIssue({ code: "custom", path: [period], message });
    }
  }
  const points = countRetainedPoints(schedule);
  if (points > RETAINED_POINTS_MAX) {
    const message = `keeps ${points} points of a VM, and the limit is ${RETAINED_POINTS_MAX}: shorten hourly or daily, and use weekly or monthly for older points`;
    context.addIssue({ code: "custom", message });
  }
});

const timeOfDay = z
  .string("a time of the day such as 03:00, between quotes")
  .regex(/^([01][0-9]|2[0-3]):[0-5][0-9]$/, "a time of the day such as 03:00");

const verify = object("an object such as { everyDays: 7 }", {
  everyDays: wholeNumber("the days from one verification of a guest's points to the next", 0, 365).default(7),
  at: timeOfDay.default("01:00"),
});

const tests = object("an object such as { everyDays: 7 }", {
  everyDays: wholeNumber("the days from one test of a guest to the next", 0, 365).default(7),
  at: timeOfDay.default("03:00"),
  patienceSeconds: wholeNumber("how long a guest may take to start, in seconds", 10, 7_200).default(300),
  proof: proof.optional(),
});

/** The default range begins above the uids that useradd and systemd give to users and containers. */
const sandbox = object("an object such as { enabled: true }", {
  enabled: z.boolean("true or false").default(true),
  firstUid: wholeNumber("the first uid for QEMU", 1, 2_000_000_000).default(0x7000_0000),
  uidsCount: wholeNumber("the number of uids for QEMU", 1, 2 ** 24).default(2 ** 24),
});

/** Each copied point is one more layer to read through. */
const COPIES_MAX = 64;
const MINUTE_MS = 60_000;
const copies = object("an object with endpoint, bucket, accessKeyIdPath and secretAccessKeyPath", {
  endpoint: z
    .string("the address of an S3 store, such as https://s3.example.org")
    .regex(/^https?:\/\/[^/?#@\s]+\/?$/, "the address of an S3 store, such as https://s3.example.org"),
  bucket: z.string("the name of a bucket").regex(/^[a-z0-9][-a-z0-9.]{1,61}[a-z0-9]$/, "the name of a bucket"),
  region: z
    .string("a region such as us-east-1")
    .regex(/^[-A-Za-z0-9]{1,64}$/, "a region such as us-east-1")
    .default("us-east-1"),
  pathStyle: z.boolean("true or false").default(true),
  accessKeyIdPath: path("a file with the id of an access key"),
  secretAccessKeyPath: path("a file with the secret of the access key"),
  caPath: path("the authority's certificate (PEM)").optional(),
  mode: z.enum(["Compliance", "Governance"], "Compliance or Governance").default("Compliance"),
  lockedFor: duration("for how long copies are locked").default(30 * 86_400_000),
  every: duration("how often a point is copied").default(4 * 3_600_000),
  wholeEvery: duration("how often whole disks are copied").default(7 * 86_400_000),
  mibPerSecond: z.number("a number of MiB").min(0.1, "0.1 or more").max(100_000, "100000 or less").optional(),
}).superRefine(({ lockedFor, every, wholeEvery }, context) => {
  const refuse = (field: string, message: string): void => {
    context.addIssue({ code: "custom", path: [field], message });
  };
  if (lockedFor < MINUTE_MS) {
    refuse("lockedFor", "must be a minute or more");
  }
  if (every < MINUTE_MS) {
    refuse("every", "must be a minute or more");
  } else if (wholeEvery < every || wholeEvery / every > COPIES_MAX) {
    refuse("wholeEvery", `must be \`every\`, or up to ${COPIES_MAX} times as long`);
  }
});

/** The chart's schema is generated from this. Repeat each refinement in charts/twinrun/templates/validation.yaml. */
export const vaultConfig = object("an object", {
  listen: endpoint(7443),
  directory: path("the directory of the recovery points"),
  // 107 characters is all that a unix socket's path may have.
  runDirectory: path("a directory for sockets")
    .max(60, "a directory for sockets, a path of up to 60 characters")
    .default("/run/twinrun-vault"),
  tls: tlsFiles,
  sites: z
    .record(z.string(), site, "the sites that may send, by the names in their certificates")
    .refine(hasPeerNames, 'must be named as in their certificates: lower-case letters, digits, "-" and "."'),
  operators: z
    .array(peerName("the name in an operator's certificate"), "a list of names")
    .max(100, "a list of up to 100 names")
    .default([]),
  retention: retention.prefault({}),
  lockedFor: duration("for how long hourly and daily points are locked").optional(),
  timeZone: z
    .string(TIME_ZONE_HINT)
    .regex(TIME_ZONE_PATTERN, { error: TIME_ZONE_HINT, abort: true })
    .refine(isTimeZone, `must be ${TIME_ZONE_HINT}`)
    .optional(),
  encryptionKeyPath: path("the file with the key").optional(),
  previousEncryptionKeyPath: path("the file with the previous key").optional(),
  copies: copies.optional(),
  tests: tests.prefault({}),
  verify: verify.prefault({}),
  network: network.optional(),
  accelerator: z.enum(["kvm", "tcg"], "kvm or tcg").optional(),
  qemu: path("QEMU").default("/usr/bin/qemu-system-x86_64"),
  sandbox: sandbox.prefault({}),
  firmware: object("an object with code and variables", {
    code: path("the code of a UEFI"),
    variables: path("the variables that a new machine begins with"),
  }).optional(),
  metrics: endpoint(9443).optional(),
  logLevel: z.enum(["debug", "info", "warn", "error", "silent"], "debug, info, warn, error or silent").default("info"),
}).transform((config) => ({ ...config, lockedFor: config.lockedFor ?? defaultLockMs(config.retention) }));

/** What it takes to read copies on a computer that is no vault. */
const copiesReader = z.object({ copies, encryptionKeyPath: path("the file with the key").optional() }, "an object");

export type VaultConfig = z.output<typeof vaultConfig>;
export type CopiesConfig = z.output<typeof copies>;
export type CopiesReaderConfig = z.output<typeof copiesReader>;
export type SiteConfig = VaultConfig["sites"][string];
export type RecoveredGuestConfig = SiteConfig["guests"][string];
export type StartProof = z.output<typeof proof>;
export type GuestNetwork = z.output<typeof network>;

/** Throws an InputFailure that names every mistake. */
export function parseVaultConfig(value: unknown, subject: string): VaultConfig {
  return parseInput(vaultConfig, value, subject);
}

/** Parses a configuration in which only `copies` is required. Throws an InputFailure that names every mistake there. */
export function parseCopiesReaderConfig(value: unknown, subject: string): CopiesReaderConfig {
  return parseInput(copiesReader, value, subject);
}
