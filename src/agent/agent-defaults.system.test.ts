import { afterEach, beforeEach, expect, test } from "@jest/globals";
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { parse } from "yaml";
import { silentLog } from "../platform/telemetry/log.ts";
import { readObjects } from "../lib/json-merge.ts";
import type { GuestAssignment } from "../replication/core/assignment.ts";
import { resolveHostDefaults } from "./agent-defaults.ts";
import type { AgentConfig } from "./api/agent-config.ts";
import { FileAssignmentSource } from "./assignments/file-assignment-source.ts";

const sample: unknown = parse(readFileSync(join(import.meta.dirname, "../../config/samples/assignments.yaml"), "utf8"));
const generation = { term: 1, recordVersion: 1, isOwner: true, termStartVersion: 1, syncedVersion: 1, overrideTerm: 0 };
let directory = "";
let assigned: object;

const at = (name: string): string => join(directory, name);

function write(name: string, content: object): void {
  mkdirSync(dirname(at(name)), { recursive: true });
  writeFileSync(at(name), JSON.stringify(content));
}

const buildHost = () => ({
  node: "a",
  assignments: at("assignments"),
  runDirectory: at("run"),
  stateDirectory: at("state"),
});

async function start(deriveUplinks?: boolean, assignments = at("assignments")): Promise<boolean> {
  return (await resolveHostDefaults({ ...buildHost(), assignments, deriveUplinks }, silentLog)).deriveUplinks;
}

/** Starts, and returns what the engines get. */
async function listAssignments(
  configured: Pick<AgentConfig, "limitSlowdown" | "probeHosts">,
): Promise<GuestAssignment[]> {
  const host = buildHost();
  const { limitSlowdown, probeHosts } = await resolveHostDefaults({ ...host, ...configured }, silentLog);
  const source = new FileAssignmentSource({
    ...host,
    node: "host-a",
    path: host.assignments,
    limitSlowdown,
    probeHosts,
    log: silentLog,
  });
  const assignments: GuestAssignment[] = [];
  source.watch({
    onAssignments: (guests) => assignments.push(...guests),
    onProblem: (problem) => expect(problem).toBeUndefined(),
  });
  source.close();
  return assignments;
}

const listSlowdownLimits = async (limitSlowdown?: boolean): Promise<readonly unknown[]> =>
  (await listAssignments({ limitSlowdown })).map(({ checkpoint }) => checkpoint.maxSlowdownPercent);

beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), "twinrun-defaults-"));
  const [guest] = readObjects(sample, "guests");
  const disks = readObjects(guest, "disks").map((disk) => ({ ...disk, path: at(`images/${String(disk["id"])}`) }));
  disks.forEach(({ path }) => write(path.slice(directory.length), {}));
  assigned = { guests: [{ ...guest, guest: "web", disks }] };
  write("assignments", assigned);
});
afterEach(() => rmSync(directory, { recursive: true }));

test("a new host derives uplinks, also after a restart", async () => {
  expect(await start()).toBe(true);
  write("run/.assignments.json", assigned);
  expect(await start()).toBe(true);
});

test("a host of 0.2.0 does not, even after a reboot, until its configuration decides", async () => {
  write("images/web@a.generation", { version: 1, generation });
  expect(await start()).toBe(false);
  write("state/generations/web@a.1.replica", {});
  expect([await start(), await start(true), await start(undefined, "kubernetes")]).toEqual([false, true, true]);
});

test("a host on which 0.1.0 runs VMs does not", async () => {
  write("run/.assignments.json", assigned);
  expect(await start()).toBe(false);
});

test.each(["state/generations/web@a.1.replica", "images/web@a.generation"])(
  "a host with %s of 0.3.0 does",
  async (name) => {
    write("run/.assignments.json", assigned);
    write(name, { version: 1, generation, volumeSet: "1" });
    expect([await start(), await start(false)]).toEqual([true, false]);
  },
);

test("a new host does not limit the slowdown, also after it has run VMs", async () => {
  await start(true);
  write("state/generations/web@a.1.replica", {});
  expect(await listSlowdownLimits()).toEqual([undefined]);
});

test("a host of 0.3.0 limits the slowdown to 50 %, until its configuration decides", async () => {
  write("state/generations/web@a.1.replica", {});
  expect([await listSlowdownLimits(), await listSlowdownLimits(false)]).toEqual([[50], [undefined]]);
});

test.each([
  ["0.3.0", { relaxConntrack: false, allowUserNetworking: true }],
  ["0.4.0", { relaxConntrack: true, allowUserNetworking: false }],
])("a host that began with %s has %j", async (version, expected) => {
  mkdirSync(at("state"));
  writeFileSync(at("state/agent-compatibility-version"), `${version}\n`);
  expect(await resolveHostDefaults(buildHost(), silentLog)).toMatchObject(expected);
});

test.each([
  ["a new host", undefined, undefined, {}, true],
  ["a host of 0.3.0", "0.3.0", undefined, {}, undefined],
  ["a host of 0.4.0", "0.4.0", undefined, {}, undefined],
  ["a host of 0.4.0 that has decided", "0.4.0", true, {}, true],
  ["a VM with a timeout", undefined, true, { failover: { detectionTimeoutMs: 500 } }, undefined],
  ["a HighAvailability VM", undefined, true, { mode: "HighAvailability" }, undefined],
] as const)("host probes of %s", async (...[, version, probeHosts, change, expected]) => {
  write("assignments", { guests: readObjects(assigned, "guests").map((guest) => ({ ...guest, ...change })) });
  if (version !== undefined) {
    mkdirSync(at("state"));
    writeFileSync(at("state/agent-compatibility-version"), `${version}\n`);
  }
  expect((await listAssignments({ probeHosts })).map(({ failover }) => failover.probeHosts)).toEqual([expected]);
});
