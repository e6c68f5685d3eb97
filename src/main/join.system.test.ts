/** `twinrun join --service`, in a temporary root directory, and the units that it installs. */
import { afterEach, beforeEach, expect, test } from "@jest/globals";
import { spawnSync } from "node:child_process";
import { existsSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { failureWith } from "../../test/fixtures/messages.ts";
import { present } from "../lib/assert.ts";
import { installSystemdService, listSystemdServices } from "../platform/net/renewal/join-services.ts";
import { parseQuorumFlags } from "../replication/quorum/quorum-flags.ts";

const config = join(import.meta.dirname, "../../config");
let directory: string;
let root: string;

beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), "twinrun-join-"));
  root = join(directory, "root");
  mkdirSync(root);
});
afterEach(() => rmSync(directory, { recursive: true }));

function run(program: string, ...args: string[]): { status: number | null; stdout: string; stderr: string } {
  const { status, stdout, stderr } = spawnSync(program, args, { encoding: "utf8" });
  return { status, stdout, stderr };
}

const twinrun = (...args: string[]) => run(join(import.meta.dirname, "twinrun.sh"), ...args);
const pathOf = (unit: string): string => join(root, "etc/systemd/system", unit);

function invite(...roles: string[]): string {
  const names = roles.flatMap((role) => [`--${role}`, "third"]);
  return twinrun("pki", "--dir", join(directory, "ca"), "--invite", ...names).stdout;
}

const joinAs = (dir: string, invitation: string) =>
  twinrun("join", "--dir", dir, "--service", "--root", root, invitation);

const readWords = (text: string, pattern: RegExp): string[] =>
  present(pattern.exec(text)?.[1], String(pattern)).split(/[\s\\]+/);

test("every shipped unit is installed and enabled, and systemd-analyze accepts it", () => {
  const others = joinAs("/etc/twinrun/pki", invite("node", "quorum", "vault", "watchdog"));
  expect(others).toMatchObject({ status: 0, stderr: expect.stringContaining("create /etc/twinrun/quorum.env") });
  const witness = joinAs("/var/lib/twinrun/witness/plant", invite("witness"));
  expect(witness).toMatchObject({ status: 0, stderr: "twinrun-witness.service is enabled\n" });
  expect(existsSync(join(root, "var/lib/twinrun/witness/plant/witness-third.key"))).toBe(true);

  const units = readdirSync(join(config, "systemd"));
  expect(units).toHaveLength(5);
  expect(readdirSync(pathOf("multi-user.target.wants"))).toEqual(units);
  // An unknown setting is only a warning, and other warnings are about the host's own units.
  const { status, stderr } = run("systemd-analyze", "verify", "--man=no", ...units.map(pathOf));
  expect([status, stderr.split("\n").filter((line) => line.includes("twinrun"))]).toEqual([0, []]);
});

test.each(["agent", "vault"])("a stop of the %s's unit ends no VM, and removes none of its files", (name) => {
  const settings = readFileSync(join(config, `systemd/twinrun-${name}.service`), "utf8").split("\n");
  expect(settings).toEqual(expect.arrayContaining(["KillMode=process", "OOMPolicy=continue", "Restart=always"]));
  expect(settings.filter((line) => /^(RuntimeDirectory|PrivateTmp)=/.test(line))).toEqual([]);
});

test("the quorum accepts the flags of the witness's unit, and those of the sample", () => {
  const unit = readFileSync(join(config, "systemd/twinrun-witness.service"), "utf8");
  expect(parseQuorumFlags(readWords(unit, /^ExecStart=\S+ quorum (.*)/m)).store.tag).toBe("witness");
  const sample = readFileSync(join(config, "samples/quorum.env"), "utf8");
  expect(parseQuorumFlags(readWords(sample, /^QUORUM_FLAGS="([^"]*)"/m)).store.tag).toBe("file");
});

test("a second join leaves an edited unit as it is", () => {
  const invitation = invite("witness");
  joinAs("/var/lib/twinrun/witness/plant", invitation);
  const path = pathOf("twinrun-witness.service");
  const edited = readFileSync(path, "utf8").replace(":7400", ":7500");
  writeFileSync(path, edited);
  expect(joinAs("/var/lib/twinrun/witness/plant", invitation).status).toBe(0);
  expect(readFileSync(path, "utf8")).toBe(edited);
});

test.each([
  ["witness", "/etc/twinrun/pki", "/var/lib/twinrun/witness/NAME"],
  ["node", "/etc/pki/twinrun", "below /etc/twinrun"],
  ["site", "/etc/twinrun/vault", "no service"],
])("a %s in %s is refused before anything is written", (role, dir, remedy) => {
  expect(joinAs(dir, invite(role))).toMatchObject({ status: 2, stderr: expect.stringContaining(remedy) });
  expect(readdirSync(root)).toEqual([]);
});

test("a running host starts a service only once it has its configuration", async () => {
  const calls: string[] = [];
  const runSystemctl = (...args: string[]): Promise<string> => {
    calls.push(...(args[0] === "show" ? [] : [args.join(" ")]));
    return Promise.resolve(`${process.ppid}\n`);
  };
  const service = present(listSystemdServices(["node"], "/etc/twinrun/pki")[0], "the agent's service");
  await installSystemdService(service, { root, isRunning: true, runSystemctl });
  expect(calls.splice(0)).toEqual(["enable twinrun-agent.service"]);
  mkdirSync(join(root, "etc/twinrun"));
  writeFileSync(join(root, "etc/twinrun/agent.yaml"), "");
  await installSystemdService(service, { root, isRunning: true, runSystemctl });
  expect(calls).toEqual(["enable twinrun-agent.service", "start twinrun-agent.service"]);
});

test.each([
  ["has exited", [0, 0]],
  ["exits after its start", [process.ppid, 0]],
  ["is restarted after a crash", [process.ppid, 1]],
])("a service that %s is reported", async (_, pids) => {
  const runSystemctl = (verb: string): Promise<string> => Promise.resolve(verb === "show" ? `${pids.shift()}\n` : "");
  const service = present(listSystemdServices(["witness"], "/var/lib/twinrun/witness/plant")[0], "a service");
  await expect(installSystemdService(service, { root, isRunning: true, runSystemctl })).rejects.toEqual(
    failureWith("BadFlag", "twinrun-witness.service", "exited"),
  );
});
