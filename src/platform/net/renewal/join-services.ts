/** `twinrun join --service`: installs the systemd units of config/systemd for the roles that have joined. */
import { execFile } from "node:child_process";
import { existsSync } from "node:fs";
import { mkdir, readFile, writeFile } from "node:fs/promises";
import { basename, dirname, join, resolve } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";
import { FlagFailure } from "../../../lib/flag-failure.ts";
import { hasBusyThread } from "../../linux/linux-process.ts";
import { isPeerName, type PeerService } from "../peer-identity.ts";

export type SystemdService = {
  readonly unit: string;
  /** The file without which it cannot start. */
  readonly configPath?: string;
};

export type SystemdHost = {
  /** The directory that takes the place of `/`. */
  readonly root: string;
  /** False for an image, whose services start when it boots. */
  readonly isRunning: boolean;
  /** Resolves with its output. */
  readonly runSystemctl: (...args: string[]) => Promise<string>;
};

const SERVICES: Readonly<Partial<Record<PeerService, SystemdService>>> = {
  node: { unit: "twinrun-agent.service", configPath: "/etc/twinrun/agent.yaml" },
  // No store is assumed: two hosts that each started a file store would both decide.
  quorum: { unit: "twinrun-quorum.service", configPath: "/etc/twinrun/quorum.env" },
  witness: { unit: "twinrun-witness.service" },
  vault: { unit: "twinrun-vault.service", configPath: "/etc/twinrun/vault.yaml" },
  watchdog: { unit: "twinrun-watchdog.service", configPath: "/etc/twinrun/watchdog.yaml" },
};

/** The paths that the shipped units name. */
const SHIPPED_PROGRAM = "/opt/twinrun/node_modules/.bin/twinrun";
const WITNESS_DIRECTORY = "/var/lib/twinrun/witness";
const CONFIG_DIRECTORY = "/etc/twinrun";

const POLL_MS = 100;
const IDLE_POLLS = 20;
const POLLS_MAX = 300;

const UNIT_DIRECTORY = "/etc/systemd/system";
const packageRoot = resolve(import.meta.dirname, "../../../..");

/** Throws a {@link FlagFailure} if a role has no service, or if its service could not use certificates in `directory`. */
export function listSystemdServices(roles: readonly PeerService[], directory: string): readonly SystemdService[] {
  const path = resolve(directory);
  return [...new Set(roles)].map((role) => {
    const service = SERVICES[role];
    if (service === undefined) {
      throw new FlagFailure(`--service: a ${role} has no service of its own; omit the flag`);
    }
    if (role === "witness" && (dirname(path) !== WITNESS_DIRECTORY || !isPeerName(basename(path)))) {
      const name = `a name for this installation, of a-z, 0-9, "-" and "."`;
      throw new FlagFailure(`--dir must be ${WITNESS_DIRECTORY}/NAME for the witness's service, with ${name}`);
    }
    if (role !== "witness" && !path.startsWith(`${CONFIG_DIRECTORY}/`)) {
      throw new FlagFailure(`--dir must be below ${CONFIG_DIRECTORY}, where ${service.unit} may renew certificates`);
    }
    return service;
  });
}

/** Throws a {@link FlagFailure} if `root` is undefined and this host does not run systemd. */
export function openSystemdHost(root: string | undefined): SystemdHost {
  if (root === undefined && !existsSync("/run/systemd/system")) {
    throw new FlagFailure("--service needs a host that runs systemd: omit the flag, and start the process yourself");
  }
  const options = root === undefined ? [] : [`--root=${resolve(root)}`];
  return {
    root: root ?? "/",
    isRunning: root === undefined,
    runSystemctl: async (...args) => (await promisify(execFile)("systemctl", [...options, ...args])).stdout,
  };
}

/**
 * Returns a message for the user, or throws a {@link FlagFailure} if the service exits. An existing unit is not changed, and a
 * running service is not restarted.
 */
export async function installSystemdService({ unit, configPath }: SystemdService, host: SystemdHost): Promise<string> {
  const path = join(host.root, UNIT_DIRECTORY, unit);
  if (!existsSync(path)) {
    const shipped = await readFile(join(packageRoot, "config/systemd", unit), "utf8");
    await mkdir(dirname(path), { recursive: true });
    await writeFile(path, shipped.replace(SHIPPED_PROGRAM, formatProgram), { mode: 0o644 });
  }
  // On a running host this also reloads the units.
  await host.runSystemctl("enable", unit);
  if (configPath !== undefined && !existsSync(join(host.root, configPath))) {
    return `${unit} is enabled, but not started: create ${configPath}, then run: systemctl start ${unit}`;
  }
  if (!host.isRunning) {
    return `${unit} is enabled`;
  }
  await host.runSystemctl("start", unit);
  if (!(await keepsRunning(unit, host))) {
    const remedy = `correct what journalctl --unit ${unit} reports, then run: systemctl restart ${unit}`;
    throw new FlagFailure(`${unit} is enabled, but has exited: ${remedy}`);
  }
  return `${unit} is enabled and started; its log: journalctl --unit ${unit}`;
}

/** systemd reports a start before the program has read its configuration. A program that has become idle is past that. */
async function keepsRunning(unit: string, host: SystemdHost): Promise<boolean> {
  const readPid = async (): Promise<number> =>
    Number(await host.runSystemctl("show", "--property=MainPID", "--value", unit));
  const pid = await readPid();
  for (let [count, idleCount] = [0, 0]; count < POLLS_MAX && idleCount < IDLE_POLLS; count += 1) {
    await sleep(POLL_MS);
    idleCount += hasBusyThread(pid) ? 0 : 1;
  }
  return pid !== 0 && pid === (await readPid());
}

/** The command of this installation, quoted for a unit, in which `%` begins a specifier. */
const formatProgram = (): string => JSON.stringify(join(packageRoot, "src/main/twinrun.sh")).replaceAll("%", "%%");
