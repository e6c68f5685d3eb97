/** Remote vault on the lab's third host, and the settings that send a guest's recovery points to it. */
import { mkdirSync, readFileSync, renameSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { AssignmentFile } from "../../src/agent/api/assignment-file.ts";
import { issueCertificate } from "../../src/platform/net/pki.ts";
import type { TlsFiles } from "../../src/lib/endpoint.ts";
import type { PointKind, PointSummary, StoredGuest } from "../../src/replication/core/journal/recovery-spec.ts";
import type { ReadPointsOptions } from "../fixtures/recovery/point-reader.ts";
import { restoreKeys } from "../fixtures/recovery/restore-grant.ts";
import { accelerator } from "./accelerator.ts";
import type { Cluster } from "./cluster.ts";
import { guestPorts, listGuestArguments } from "./guests.ts";
import { addressOf, type Lab } from "./hosts.ts";
import { pairHosts, type PlacedGuest } from "./placement.ts";
import { Supervised } from "./supervised.ts";

export const vaultPort = 7443;
const remoteTap = "tap-far";
const siteName = "here";
const twinrun = new URL("../../src/main/twinrun.sh", import.meta.url).pathname;

export type RemoteVault = {
  readonly process: Supervised;
  readonly logPath: string;
  /** The source site's credentials. */
  readonly site: TlsFiles;
  /** Runs `twinrun vault` on the vault's host and returns its output. */
  readonly runCommand: (...args: readonly string[]) => Promise<string>;
  /** The points of a guest, and a directory with the first `bytes` of each; see {@link ReadPointsOptions}. */
  readonly read: (
    guest: string,
    bytes: number,
  ) => Promise<{ readonly points: readonly PointSummary[]; readonly directory: string }>;
};

/** `guests` is the vault's per-guest configuration, by name. */
export async function startRemoteVault(
  lab: Lab,
  guests: Readonly<Record<string, unknown>> = {},
  settings: object = {},
): Promise<RemoteVault> {
  const disk = lab.diskDirectory("q");
  const issue = (service: "vault" | "site" | "operator", name: string): Promise<TlsFiles> =>
    issueCertificate(join(disk, "pki"), { identity: { service, name } });
  const tls = await issue("vault", "far");
  const [site, operator] = [await issue("site", siteName), await issue("operator", "admin")];
  const listen = { host: addressOf("q", "management"), port: vaultPort };
  const config = {
    listen,
    directory: join(disk, "points"),
    runDirectory: join(lab.runDirectory("q"), "vault"),
    tls,
    sites: { [siteName]: { guests, memory: true, restoreKeys } },
    operators: ["admin"],
    retention: { recent: "2h", recentMax: 60, hourly: "1h", daily: "1d" },
    tests: { everyDays: 0 },
    verify: { everyDays: 0 },
    accelerator: accelerator.name,
    ...settings,
  };
  const [configPath, logPath] = [join(disk, "vault.json"), join(lab.logDirectory, "vault.log")];
  writeFileSync(configPath, JSON.stringify(config));
  mkdirSync(config.runDirectory, { recursive: true });
  const command = (...args: readonly string[]): readonly string[] => [
    ...["sh", twinrun, "vault", ...args],
    ...["--config", configPath],
  ];
  const vault = new Supervised({ lab, host: "q", command: command(), logPath });
  vault.start();
  return {
    process: vault,
    logPath,
    site,
    runCommand: (...args) => lab.execute("q", command(...args)),
    read: async (guest, bytes) => {
      const directory = join(disk, "read");
      mkdirSync(directory, { recursive: true });
      const reading: ReadPointsOptions = { vault: listen, tls: operator, guest, bytes, directory };
      const reader = new URL("../fixtures/recovery/point-reader.ts", import.meta.url).pathname;
      const output = await lab.execute("q", [process.execPath, reader, JSON.stringify(reading)]);
      const { points } = JSON.parse(output) as StoredGuest;
      return { points, directory };
    },
  };
}

/** Starts a vault on host Q with its own client network, where the guest can be recovered. */
export async function openSecondSite(
  lab: Lab,
  { name, kind, address, specs }: PlacedGuest,
  settings: object = {},
): Promise<RemoteVault> {
  lab.run("q", ["ip", "tuntap", "add", remoteTap, "mode", "tap"]);
  lab.run("q", ["ip", "address", "add", "10.77.0.200/24", "dev", remoteTap]);
  lab.run("q", ["ip", "link", "set", remoteTap, "up"]);
  const { kernel, initrd } = specs.a.image;
  const args = listGuestArguments(specs.a);
  return startRemoteVault(
    lab,
    {
      [name]: {
        ...(args.includes("-append") ? { kernel, initrd, append: args[args.indexOf("-append") + 1] } : {}),
        networks: [{ tap: remoteTap }],
        ...(kind === "debian" ? { proof: { port: guestPorts.postgres, address } } : {}),
      },
    },
    settings,
  );
}

export type RecoveryOptions = {
  readonly vault: RemoteVault;
  readonly objectiveSeconds: number;
  /** Interval of recovery points that include memory. Default: never. */
  readonly memory?: { readonly everyMinutes: number } | undefined;
  readonly consistency?: PointKind | undefined;
  readonly group?: string | undefined;
  /** Port of a relay in front of the vault. Default: the vault's port. */
  readonly port?: number | undefined;
};

/** Edits both hosts' assignments while the guest runs. Undefined disables recovery points. */
export function configureRecovery(lab: Lab, guest: string, options: RecoveryOptions | undefined): void {
  for (const host of pairHosts) {
    const path = join(lab.diskDirectory(host), "etc/assignments.json");
    const { guests } = JSON.parse(readFileSync(path, "utf8")) as AssignmentFile;
    const recovery = options && {
      vault: `${addressOf("q", "management")}:${options.port ?? vaultPort}`,
      tls: options.vault.site,
      directory: join(lab.diskDirectory(host), "recovery"),
      objectiveSeconds: options.objectiveSeconds,
      consistency: options.consistency,
      group: options.group,
      memory: options.memory,
    };
    const changed = guests.map((each) => (each.guest === guest ? { ...each, recovery } : each));
    writeFileSync(`${path}.new`, JSON.stringify({ guests: changed }));
    renameSync(`${path}.new`, path);
  }
}

/** Waits until the vault has `count` points of the guest that were taken after this call. */
export async function waitForNewPoints(
  cluster: Cluster,
  guest: string,
  count: number,
  timeoutMs: number,
): Promise<void> {
  const sinceMs = Date.now();
  const hasEnough = (points: readonly PointSummary[] = []): boolean =>
    points.filter(({ at }) => Date.parse(at) > sinceMs).length >= count;
  await cluster.waitFor(
    `${count} new recovery points of ${guest}`,
    (views) =>
      views.some(
        ({ name, sides }) => name === guest && pairHosts.some((host) => hasEnough(sides[host]?.recovery?.points)),
      ),
    timeoutMs,
  );
}
