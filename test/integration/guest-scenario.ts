/** Setup, teardown and monitor helpers for scenarios with one guest on two hosts. */
import { expect } from "@jest/globals";
import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { present } from "../../src/lib/assert.ts";
import { QmpClient } from "../../src/platform/qemu/qmp-client.ts";
import { QmpFailure } from "../../src/platform/qemu/qmp-failure.ts";
import { accelerator } from "../lab/accelerator.ts";
import { type Cluster, type ClusterOptions, createCluster } from "../lab/cluster.ts";
import { queryGuest } from "../lab/guest-commands.ts";
import { waitForGuest } from "../lab/guest-health.ts";
import { secondMonitorOf, syncedLayout } from "../lab/guests.ts";
import { type Lab, type LabOptions, withLab } from "../lab/hosts.ts";
import { provideImage } from "../lab/images.ts";
import {
  startWitnesses,
  stopWitnesses,
  sumVerdicts,
  waitForReplies,
  type Witness,
  type WitnessOptions,
} from "../lab/load.ts";
import { pairHosts, placeGuest, type GuestRequest, type PairHost, type PlacedGuest } from "../lab/placement.ts";

/** The machine of `make kvm` is emulated itself, and many times slower. */
export const waitTimeoutMs = accelerator.name === "kvm" ? 900_000 : 180_000;

export type Scenario = { readonly lab: Lab; readonly cluster: Cluster; readonly guest: PlacedGuest };
export type ScenarioGuest = Partial<GuestRequest> &
  Pick<LabOptions, "volatileCaches"> &
  Pick<
    ClusterOptions,
    "mode" | "installation" | "checkpoint" | "failover" | "uplinks" | "environment" | "store" | "sourceTree" | "qemu"
  > & {
    /** Runs when disks and configuration exist, before any process starts. */
    readonly prepare?: (scenario: Scenario) => Promise<void> | void;
  };

/** Runs the scenario once the guest is protected on A. */
export async function runGuestScenario(
  {
    mode = "FaultTolerant",
    installation,
    sourceTree,
    qemu,
    checkpoint = {},
    failover = {},
    uplinks = [],
    environment = {},
    store = "file",
    prepare,
    volatileCaches,
    ...request
  }: ScenarioGuest,
  scenario: (scenario: Scenario) => Promise<void>,
): Promise<void> {
  await withLab({ volatileCaches }, async (lab) => {
    const image = await provideImage("busybox", () => undefined);
    const guest = placeGuest(lab, { name: "guest", kind: "busybox", image, index: 0, ...request }, "a");
    const cluster = await createCluster(lab, {
      guests: [guest],
      firstPrimary: "a",
      mode,
      checkpoint,
      failover,
      uplinks,
      environment,
      store,
      ...(installation === undefined ? {} : { installation }),
      ...(qemu === undefined ? {} : { qemu }),
      ...(sourceTree === undefined ? {} : { sourceTree }),
    });
    await prepare?.({ lab, cluster, guest });
    cluster.start();
    await waitForGuest(guest, waitTimeoutMs);
    await cluster.waitUntilProtected(waitTimeoutMs);
    await scenario({ lab, cluster, guest });
  });
}

/** The same, with clients that must notice nothing throughout. */
export function runWithClients(guest: ScenarioGuest, scenario: (scenario: Scenario) => Promise<void>): Promise<void> {
  return runGuestScenario(guest, (context) => expectUnnoticed(context, () => scenario(context)));
}

const nextConnections = new WeakMap<PlacedGuest, number>();

/** Rotates through the guest's connections: on reused sectors, the numbers of an earlier client would hide a lost write. */
export function startClients({ lab, guest }: Scenario, options: Partial<WitnessOptions> = {}): Witness[] {
  const { connectionsCount = 2 } = options;
  const next = nextConnections.get(guest) ?? 0;
  const firstConnection = next + connectionsCount > syncedLayout.connectionsMax ? 0 : next;
  nextConnections.set(guest, firstConnection + connectionsCount);
  return startWitnesses(lab, guest, { thinkMs: 20, stallMs: 60_000, ...options, connectionsCount, firstConnection });
}

export async function expectUnnoticed(
  scenario: Scenario,
  action: (witnesses: readonly Witness[]) => Promise<unknown>,
  options: Partial<WitnessOptions> = {},
): Promise<void> {
  const witnesses = startClients(scenario, options);
  await waitForReplies(witnesses, 20, waitTimeoutMs);
  await action(witnesses);
  await waitForReplies(witnesses, 20, waitTimeoutMs);
  const verdict = sumVerdicts(await stopWitnesses(witnesses));
  expect(verdict).toMatchObject({ lost: 0, duplicated: 0, reordered: 0, broken: 0, wrong: 0 });
  expect(verdict.survived).toBe(options.connectionsCount ?? 2);
}

export async function waitForPrimary({ cluster }: Scenario, host: PairHost): Promise<void> {
  await cluster.waitFor(`the guest runs on ${host}`, ([view]) => view?.primary === host, waitTimeoutMs);
}

/** Waits until the guest runs on `host` and is protected again. */
export async function waitUntilOn(scenario: Scenario, host: PairHost): Promise<void> {
  await waitForPrimary(scenario, host);
  await scenario.cluster.waitUntilProtected(waitTimeoutMs);
}

export const waitUntilOnB = (scenario: Scenario): Promise<void> => waitUntilOn(scenario, "b");

/** Opens a second QMP monitor, like that of libvirt or of a user who bypasses it. */
export async function withMonitor<Result>(
  { guest }: Scenario,
  host: PairHost,
  work: (monitor: QmpClient) => Promise<Result>,
): Promise<Result> {
  const monitor = await QmpClient.connect(secondMonitorOf(guest.specs[host]));
  try {
    return await work(monitor);
  } finally {
    monitor.close();
  }
}

export async function pressPowerButton(guest: PlacedGuest, host: PairHost): Promise<void> {
  const monitor = await QmpClient.connect(secondMonitorOf(guest.specs[host]));
  // If a standby takes over, this QEMU is killed at once, possibly before it responds.
  await monitor.execute("system_powerdown", {}).catch((error: unknown) => {
    if (!(error instanceof QmpFailure) || error.detail.code !== "QmpClosed") {
      throw error;
    }
  });
  monitor.close();
}

export const runInGuest = ({ lab, guest }: Scenario, line: string): Promise<string> =>
  queryGuest(lab, guest, line, waitTimeoutMs);

export const runHmp = (scenario: Scenario, host: PairHost, line: string): Promise<string> =>
  withMonitor(scenario, host, (monitor) => monitor.execute("human-monitor-command", { "command-line": line }));

export async function waitForFault({ lab, guest }: Scenario, host: PairHost): Promise<void> {
  const path = join(lab.runDirectory(host), guest.name, "faults.json");
  const deadlineMs = Date.now() + waitTimeoutMs;
  while (!existsSync(path) || !readFileSync(path, "utf8").includes("DevicesChanged")) {
    expect(Date.now()).toBeLessThan(deadlineMs);
    await sleep(100);
  }
}

export async function plugDisk({ guest }: Scenario, monitor: QmpClient): Promise<void> {
  const filename = `${present(guest.specs.a.disks[0], "a disk").path}.plugged`;
  writeFileSync(filename, Buffer.alloc(2 ** 20));
  await monitor.execute("blockdev-add", { driver: "file", "node-name": "plugged", filename });
  const output = await monitor.execute("human-monitor-command", {
    "command-line": "device_add virtio-blk-pci,drive=plugged,id=plugged",
  });
  expect(output).toBe("");
}

/** Counts in the serial logs of both sides, because the output follows the guest. */
export const countBoots = ({ specs }: PlacedGuest): number =>
  pairHosts
    .map((host) => specs[host].serialLog)
    .flatMap((path) => (existsSync(path) ? (readFileSync(path, "latin1").match(/twinrun: guest ready/g) ?? []) : []))
    .length;

export async function waitForBoots(guest: PlacedGuest, count: number): Promise<void> {
  const deadlineMs = Date.now() + waitTimeoutMs;
  while (countBoots(guest) < count) {
    if (Date.now() > deadlineMs) {
      throw new Error(`the guest has come up ${countBoots(guest)} times, not ${count}`);
    }
    await sleep(100);
  }
  expect(countBoots(guest)).toBe(count);
}

/** Expects that the guest has shut down on both sides and is not restarted. */
export async function expectEnd({ cluster, guest }: Scenario, bootsCount = 1): Promise<void> {
  const [view] = await cluster.waitFor(
    "both sides have stopped",
    ([now]) => pairHosts.every((host) => now?.sides[host]?.supervision === "ended"),
    waitTimeoutMs,
  );
  expect(pairHosts.map((host) => view?.sides[host]?.qemu ?? null)).toEqual([null, null]);
  expect(countBoots(guest)).toBe(bootsCount);
}
