import { expect, test } from "@jest/globals";
import { failureWith, type Names } from "../../../test/fixtures/messages.ts";
import { planFailover } from "../../api/fault-tolerance.ts";
import type { GuestAssignment } from "../../replication/core/assignment.ts";
import { parseAssignments } from "./assignment-file.ts";
import { InputFailure } from "../../api/checked-input.ts";

const baseline = {
  guest: "web",
  peerNode: "host-b",
  firstPrimary: "host-a",
  port: 7100,
  links: [{ name: "direct", localHost: "10.0.0.1", peerHost: "10.0.0.2" }],
  disks: [{ id: "disk0", path: "/var/lib/web.raw" }],
  qemu: { binary: "/usr/bin/qemu-system-x86_64", args: ["-machine", "q35"] },
};

test("defaults are filled in, and the result is what the agent hands to engines", () => {
  const [guest] = parseAssignments({ guests: [baseline] }, "file");
  expect(guest satisfies Omit<GuestAssignment, "qemu" | "recovery" | "failover"> | undefined).toBeDefined();
  expect(guest).toEqual({
    ...baseline,
    mode: "FaultTolerant",
    checkpoint: { maxAddedLatencyMs: 50, maxIntervalMs: 1_000 },
    failover: {},
    tracker: "auto",
  });
});

const recovery = {
  vault: "vault.example.org:7443",
  tls: { certPath: "/etc/site.crt", keyPath: "/etc/site.key", caPath: "/etc/vault-ca.crt" },
  directory: "/var/lib/twinrun/recovery",
};

test("the default RPO is one minute, and parsing is idempotent", () => {
  const hours = [{ from: "22:00", to: "06:00", mibPerSecond: 0.5 }];
  const guests = parseAssignments(
    { guests: [{ ...baseline, recovery: { ...recovery, bandwidth: { hours } } }] },
    "file",
  );
  expect(guests[0]?.recovery).toEqual({ ...recovery, objectiveSeconds: 60, bandwidth: { hours } });
  expect(parseAssignments({ guests }, "file")).toEqual(guests);
});

test.each([
  { when: "it is FaultTolerant", guest: {}, ms: 500 },
  { when: "a mistake would cost it its memory", guest: { mode: "HighAvailability" }, ms: 2_000 },
  { when: "the user says so", guest: { mode: "HighAvailability", failover: { detectionTimeoutMs: 300 } }, ms: 300 },
])("the other side counts as lost after $ms ms of silence when $when", ({ guest, ms }) => {
  const [parsed] = parseAssignments({ guests: [{ ...baseline, ...guest }] }, "file");
  expect(parsed && planFailover(parsed).detectionTimeoutMs).toBe(ms);
});

test.each<{ when: string; guest?: object; file?: unknown; message: Names }>([
  {
    when: "a field is missing",
    guest: { port: undefined },
    message: ["guests[0].port", "1", "65535"],
  },
  { when: "a port is too great", guest: { port: 70_000 }, message: ["guests[0].port", "70000"] },
  { when: "a field is misspelt", guest: { disk: [] }, message: "guests[0].disk" },
  {
    when: "a list is a text",
    guest: { links: "direct" },
    message: "guests[0].links",
  },
  { when: "there is no link", guest: { links: [] }, message: "guests[0].links" },
  {
    when: "a link lacks its host",
    guest: { links: [{ name: "a", localHost: "x" }] },
    message: "links[0].peerHost",
  },
  { when: "a name is bad", guest: { guest: "Web/1" }, message: ["guests[0].guest", '"Web/1"'] },
  {
    when: "a disk path is relative",
    guest: { disks: [{ id: "a", path: "x.raw" }] },
    message: "disks[0].path",
  },
  {
    when: "the args hold -incoming",
    guest: { qemu: { ...baseline.qemu, args: ["-incoming", "defer"] } },
    message: ["qemu.args[0]", "-incoming"],
  },
  {
    when: "the args hold --daemonize",
    guest: { qemu: { ...baseline.qemu, args: ["-m", "1", "--daemonize"] } },
    message: /qemu\.args\[2\]: remove --daemonize/,
  },
  {
    when: "a field of the contract is misspelt",
    guest: { checkpoint: { maxLatencyMs: 9 } },
    message: "checkpoint.maxLatencyMs",
  },
  {
    when: "the intervals cross",
    guest: { checkpoint: { minIntervalMs: 9, maxIntervalMs: 8 } },
    message: "checkpoint.minIntervalMs",
  },
  {
    when: "two disks are one",
    guest: { disks: [1, 2].map((n) => ({ id: `d${n}`, path: "/d" })) },
    message: ["disks[1].path", "/d"],
  },
  {
    when: "two guests share a port",
    file: { guests: [baseline, { ...baseline, guest: "mail" }] },
    message: ["guests[1].port", "7100"],
  },
  {
    when: "a guest is named like a socket",
    guest: { guest: "agent.sock" },
    message: "guests[0].guest",
  },
  {
    when: "the mode is unknown",
    guest: { mode: "Fast" },
    message: ["guests[0].mode", "FaultTolerant", "HighAvailability", '"Fast"'],
  },
  {
    when: "the vault has no port",
    guest: { recovery: { ...recovery, vault: "vault.example.org" } },
    message: ["recovery.vault", "HOST:PORT"],
  },
  {
    when: "there is no certificate for the vault",
    guest: { recovery: { ...recovery, tls: undefined } },
    message: ["recovery.tls", "certPath", "keyPath", "caPath"],
  },
  {
    when: "the objective is a duration",
    guest: { recovery: { ...recovery, objectiveSeconds: "1m" } },
    message: ["recovery.objectiveSeconds", "5", "86400", '"1m"'],
  },
  {
    when: "an hour is none",
    guest: { recovery: { ...recovery, bandwidth: { hours: [{ from: "8:00", to: "24:00", mibPerSecond: 1 }] } } },
    message: ["bandwidth.hours[0].from", '"08:00"'],
  },
  {
    when: "there is nothing to recover",
    guest: { disks: [], recovery },
    message: "recovery",
  },
  {
    when: "the file is empty",
    file: null,
    message: ["guests", "null"],
  },
])("$when => a line that names it", ({ guest, file, message }) => {
  const parse = (): unknown =>
    parseAssignments(file === undefined ? { guests: [{ ...baseline, ...guest }] } : file, "a.yaml");
  expect(parse).toThrow(InputFailure);
  expect(parse).toThrow(failureWith("InputInvalid", message));
});

test("all errors are reported together", () => {
  const parse = (): unknown =>
    parseAssignments({ guests: [{ ...baseline, port: 0, tracker: "magic" }], more: 1 }, "a.yaml");
  expect(parse).toThrow(failureWith("InputInvalid", "a.yaml", "3"));
});
