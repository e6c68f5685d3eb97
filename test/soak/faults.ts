/**
 * Single faults, and the states in which a pair must survive them.
 *
 * A pair in sync survives any single fault. During a resync the VM exists on one host only. Its QEMU and that host must
 * not fail then, but the standby may, and so may the primary's engine and agent.
 */
import { readdirSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { present } from "../../src/lib/assert.ts";
import type { AvailabilityMode } from "../../src/replication/core/messages.ts";
import { type Cluster, type GuestView, hasProblem } from "../lab/cluster.ts";
import type { DiskErrno } from "../lab/faulty-disk.ts";
import { formatDial } from "../lab/guest-commands.ts";
import { guestPorts } from "../lab/guests.ts";
import { otherHost, pairHosts, type PairHost } from "../lab/placement.ts";
import { type SoakFault, label, TargetGoneError, type FaultContext, type InjectedFault } from "./fault.ts";
import { faultyOn, type PlacedDisk } from "./faulty-disks.ts";

export type PlainFaultName =
  | "killPrimaryQemu"
  | "killStandbyQemu"
  | "killPrimaryEngine"
  | "killStandbyEngine"
  | "killPrimaryAgent"
  | "killStandbyAgent"
  | "powerOffPrimary"
  | "powerOffStandby"
  | "cutOneLink"
  | "cutBothLinks"
  | "cutBothLinksShortly"
  | "isolatePrimary"
  | "isolateStandby"
  | "killQuorum"
  | "stopQuorum"
  | "powerOffQuorum"
  | "fillQuorumVolume"
  | "cutQuorumFromPrimary"
  | "cutQuorumFromStandby"
  | "switchOver"
  | "failPrimaryWrites"
  | "failPrimaryReads"
  | "fillPrimaryVolume"
  | "slowPrimaryDisk"
  | "hangPrimaryDisk"
  | "failStandbyWrites"
  | "failStandbyReads"
  | "fillStandbyVolume"
  | "slowStandbyDisk"
  | "hangStandbyDisk"
  | "pullPrimaryUplink"
  | "pullStandbyUplink"
  | "askFullResync"
  | "lowerLevel";

const DETECTION_TIMEOUT_MS = 30_000;
const MODE_MS = 60_000;
const READ_MS = 90_000;

type Cut = readonly [network: "replication1" | "replication2" | "management", host?: PairHost];

function cutLinks({ cluster }: FaultContext, cuts: readonly Cut[]): Promise<InjectedFault> {
  const atMs = Date.now();
  for (const [network, host] of cuts) {
    cluster.lab.cutLink(network, host);
  }
  const heal = (): void => {
    for (const [network, host] of cuts) {
      cluster.lab.restoreLink(network, host);
    }
  };
  return Promise.resolve({ atMs, heal });
}

const isolate = (context: FaultContext, host: PairHost): Promise<InjectedFault> =>
  cutLinks(context, [
    ["replication1", host],
    ["replication2", host],
    ["management", host],
  ]);

async function powerOff({ cluster, disks }: FaultContext, host: PairHost): Promise<InjectedFault> {
  const atMs = await cluster.powerOff(host);
  return { atMs, heal: () => disks.powerOn(cluster, host) };
}

/** Kills a process, which a concurrent fault may already have ended. */
async function kill(inject: () => Promise<number>): Promise<InjectedFault> {
  try {
    return { atMs: await inject() };
  } catch (cause) {
    throw new TargetGoneError(cause instanceof Error ? cause.message : String(cause), { cause });
  }
}

/** Waits until a replica reacts to a disk fault or reports it. */
async function waitForDetection(cluster: Cluster, guest: string, sinceMs: number): Promise<void> {
  const reportsFault = ({ name, sides }: GuestView): boolean =>
    name === guest &&
    pairHosts.some((host) =>
      ["DiskFailed", "VolumeFull"].some((reason) => hasProblem(sides[host], { type: "DisksHealthy", reason })),
    );
  await cluster.waitFor(
    `a disk fault of ${guest} is detected`,
    (views) => views.some(reportsFault) || cluster.listTransitions(guest, sinceMs).length > 0,
    DETECTION_TIMEOUT_MS,
  );
}

type DiskFault = { readonly operation: "read" | "write"; readonly errno: DiskErrno; readonly on: PairHost };

/** The guest's clients write all the time. */
async function failWrites(context: FaultContext, on: PairHost, errno: DiskErrno): Promise<InjectedFault> {
  const { cluster, disks, guest, random } = context;
  const injected = await failDisk(disks.choose(guest, random), { operation: "write", errno, on });
  await waitForDetection(cluster, guest, injected.atMs);
  return injected;
}

async function failDisk(disk: PlacedDisk, { operation, errno, on }: DiskFault): Promise<InjectedFault> {
  const faulty = faultyOn(disk, on);
  const atMs = Date.now();
  await faulty.fail(operation, errno);
  return { atMs, heal: () => faulty.repair() };
}

/** A direct read in the guest during the fault must eventually succeed: the guest never sees the error. */
async function failPrimaryReads(context: FaultContext): Promise<InjectedFault> {
  const { cluster, disks, guest, primary, random } = context;
  const disk = disks.choose(guest, random);
  const { atMs, heal } = await failDisk(disk, { operation: "read", errno: "EIO", on: primary });
  const reading = readSectors(context, disk.device);
  await waitForDetection(cluster, guest, atMs);
  const healAndRead = async (): Promise<void> => {
    await heal?.();
    const bytes = await Promise.race([reading, sleep(READ_MS, "nothing", { ref: false })]);
    if (bytes !== "4096") {
      throw new Error(`a read of 4096 bytes that met an error returned ${bytes}`);
    }
  };
  return { atMs, heal: healAndRead };
}

async function readSectors({ cluster, guest }: FaultContext, device: string): Promise<string> {
  const { address } = present(
    cluster.guests.find(({ name }) => name === guest),
    guest,
  );
  const script = `${formatDial(address, guestPorts.sectors)}; echo '${device} 0 8' >&3; wc -c <&3`;
  return (await cluster.lab.execute("c", ["bash", "-c", script])).trim();
}

/** Requests per second: slow, but far from a timeout. */
const SLOW_IOPS = 5;

async function slowDown({ disks, guest, random }: FaultContext, on: PairHost): Promise<InjectedFault> {
  const faulty = faultyOn(disks.choose(guest, random), on);
  const atMs = Date.now();
  await faulty.limitIops(SLOW_IOPS);
  return { atMs, heal: () => faulty.limitIops(0) };
}

function hang({ disks, guest, random }: FaultContext, on: PairHost): Promise<InjectedFault> {
  const faulty = faultyOn(disks.choose(guest, random), on);
  const atMs = Date.now();
  faulty.freeze();
  const heal = (): void => {
    faulty.resume();
  };
  return Promise.resolve({ atMs, heal });
}

function pullUplink({ cluster }: FaultContext, host: PairHost): Promise<InjectedFault> {
  const atMs = Date.now();
  cluster.lab.pullCable("guest", host);
  const heal = (): void => {
    cluster.lab.plugCable("guest", host);
  };
  return Promise.resolve({ atMs, heal });
}

async function stopQuorum({ cluster }: FaultContext): Promise<InjectedFault> {
  const atMs = Date.now();
  await cluster.quorum.stop("SIGKILL");
  const heal = (): void => {
    cluster.startQuorum();
  };
  return { atMs, heal };
}

async function powerOffQuorum({ cluster }: FaultContext): Promise<InjectedFault> {
  cluster.quorum.disableRestart();
  const atMs = Date.now();
  await cluster.lab.powerOff("q");
  const heal = (): void => {
    cluster.lab.powerOn("q");
    cluster.startQuorum();
  };
  return { atMs, heal };
}

export const quorumVolumeBytes = 256 * 1024;
export const quorumVolumeOf = (cluster: Pick<Cluster, "lab">): string => join(cluster.lab.diskDirectory("q"), "quorum");

/** Leaves the quorum's records readable but not writable. */
function fillQuorumVolume({ cluster }: FaultContext): Promise<InjectedFault> {
  const volume = quorumVolumeOf(cluster);
  const isFiller = (name: string): boolean => name.startsWith("filler-");
  const atMs = Date.now();
  for (let bytes = quorumVolumeBytes; bytes >= 4096;) {
    try {
      writeFileSync(join(volume, `filler-${readdirSync(volume).length}`), Buffer.alloc(bytes, 1));
    } catch {
      bytes /= 2;
    }
  }
  const heal = (): void => {
    for (const name of readdirSync(volume).filter(isFiller)) {
      rmSync(join(volume, name));
    }
  };
  return Promise.resolve({ atMs, heal });
}

async function switchOver({ cluster, guest, primary }: FaultContext): Promise<InjectedFault> {
  const atMs = Date.now();
  const respond = await cluster.switchOver(primary, guest);
  if (!respond.accepted) {
    throw new TargetGoneError(`switchover of ${guest} refused: ${respond.message}`);
  }
  return { atMs };
}

let fullResyncsCount = 0;

/** Resolves once the resync has started. */
async function requestFullResync({ cluster, guest }: FaultContext): Promise<InjectedFault> {
  fullResyncsCount += 1;
  const atMs = Date.now();
  cluster.reassign(guest, { checkpoint: {}, fullResync: `soak-${fullResyncsCount}` });
  await cluster.waitFor(
    `a full resync of ${guest} has started`,
    () => cluster.listTransitions(guest, atMs).some(({ to }) => to === "syncing"),
    DETECTION_TIMEOUT_MS,
  );
  return { atMs };
}

/** Resolves when every VM is protected, and this one in `mode`. */
export async function changeMode(cluster: Cluster, guest: string, mode: AvailabilityMode): Promise<void> {
  if (cluster.modeOf(guest) === mode) {
    return;
  }
  cluster.setMode(mode, guest);
  const outputMode = mode === "FaultTolerant" ? "held" : "leased";
  await cluster.waitFor(
    `every VM is protected, ${guest} in ${mode} mode`,
    (views) =>
      views.every(
        ({ name, isProtected, report }) => isProtected && (name !== guest || report?.outputMode === outputMode),
      ),
    MODE_MS,
  );
}

/** The setting is fixed for a session, so the change is complete when a later one protects the VM. */
export async function changeDurableCommits(cluster: Cluster, guest: string, isOn: boolean): Promise<void> {
  if (cluster.hasDurableCommits(guest) === isOn) {
    return;
  }
  const sinceMs = Date.now();
  cluster.setDurableCommits(isOn, guest);
  await cluster.waitFor(
    `every VM is protected, ${guest} ${isOn ? "with" : "without"} durable commits`,
    (views) =>
      views.every(({ isProtected }) => isProtected) &&
      cluster.listTransitions(guest, sinceMs).some(({ to }) => to === "protected"),
    MODE_MS,
  );
}

/** Switches to HighAvailability mode until healed. */
async function lowerLevel({ cluster, guest }: FaultContext): Promise<InjectedFault> {
  const atMs = Date.now();
  await changeMode(cluster, guest, "HighAvailability");
  return { atMs, heal: () => changeMode(cluster, guest, "FaultTolerant"), isHealedLast: true };
}

export const plainFaults: Readonly<Record<PlainFaultName, SoakFault>> = {
  killPrimaryQemu: {
    weight: 6,
    duringCopy: false,
    describe: (primary) => `kill -9 of the primary's QEMU on ${label(primary)}`,
    inject: ({ cluster, guest, primary }) => kill(() => cluster.killQemu(primary, guest)),
  },
  killStandbyQemu: {
    weight: 3,
    duringCopy: true,
    describe: (primary) => `kill -9 of the standby's QEMU on ${label(otherHost(primary))}`,
    inject: ({ cluster, guest, primary }) => kill(() => cluster.killQemu(otherHost(primary), guest)),
  },
  killPrimaryEngine: {
    weight: 5,
    duringCopy: true,
    describe: (primary) => `kill -9 of the primary's engine on ${label(primary)}`,
    inject: ({ cluster, guest, primary }) => kill(() => cluster.killEngine(primary, guest)),
  },
  killStandbyEngine: {
    weight: 3,
    duringCopy: true,
    describe: (primary) => `kill -9 of the standby's engine on ${label(otherHost(primary))}`,
    inject: ({ cluster, guest, primary }) => kill(() => cluster.killEngine(otherHost(primary), guest)),
  },
  killPrimaryAgent: {
    weight: 4,
    duringCopy: true,
    describe: (primary) => `kill -9 of the agent on ${label(primary)}, the primary's`,
    inject: ({ cluster, primary }) => Promise.resolve({ atMs: cluster.killAgent(primary) }),
  },
  killStandbyAgent: {
    weight: 2,
    duringCopy: true,
    describe: (primary) => `kill -9 of the agent on ${label(otherHost(primary))}, the standby's`,
    inject: ({ cluster, primary }) => Promise.resolve({ atMs: cluster.killAgent(otherHost(primary)) }),
  },
  powerOffPrimary: {
    weight: 5,
    duringCopy: false,
    powersOff: (primary) => primary,
    describe: (primary) => `power off of ${label(primary)}, the primary's host`,
    inject: (context) => powerOff(context, context.primary),
  },
  powerOffStandby: {
    weight: 3,
    duringCopy: true,
    powersOff: otherHost,
    describe: (primary) => `power off of ${label(otherHost(primary))}, the standby's host`,
    inject: (context) => powerOff(context, otherHost(context.primary)),
  },
  cutOneLink: {
    weight: 2,
    duringCopy: true,
    describe: () => "one replication link cut",
    inject: (context) => cutLinks(context, [[context.random.chance(0.5) ? "replication1" : "replication2"]]),
  },
  cutBothLinks: {
    weight: 4,
    duringCopy: true,
    describe: () => "both replication links cut",
    inject: (context) => cutLinks(context, [["replication1"], ["replication2"]]),
  },
  cutBothLinksShortly: {
    weight: 2,
    duringCopy: true,
    durationMs: [20, 600],
    describe: () => "both replication links cut for a moment",
    inject: (context) => cutLinks(context, [["replication1"], ["replication2"]]),
  },
  isolatePrimary: {
    weight: 4,
    duringCopy: true,
    describe: (primary) => `${label(primary)}, the primary's host, cut off from its peer and the quorum`,
    inject: (context) => isolate(context, context.primary),
  },
  isolateStandby: {
    weight: 2,
    duringCopy: true,
    describe: (primary) => `${label(otherHost(primary))}, the standby's host, cut off from its peer and the quorum`,
    inject: (context) => isolate(context, otherHost(context.primary)),
  },
  killQuorum: {
    weight: 1,
    duringCopy: true,
    describe: () => "kill -9 of the quorum",
    inject: ({ cluster }) => Promise.resolve({ atMs: cluster.killQuorum() }),
  },
  stopQuorum: {
    weight: 1,
    duringCopy: true,
    describe: () => "the quorum is down temporarily",
    inject: stopQuorum,
  },
  powerOffQuorum: {
    weight: 1,
    duringCopy: true,
    describe: () => "power off of the quorum's host",
    inject: powerOffQuorum,
  },
  fillQuorumVolume: {
    weight: 1,
    duringCopy: true,
    describe: () => "the quorum's volume is full",
    inject: fillQuorumVolume,
  },
  cutQuorumFromPrimary: {
    weight: 1,
    duringCopy: true,
    describe: (primary) => `${label(primary)}, the primary's host, cut off from the quorum`,
    inject: (context) => cutLinks(context, [["management", context.primary]]),
  },
  cutQuorumFromStandby: {
    weight: 1,
    duringCopy: true,
    describe: (primary) => `${label(otherHost(primary))}, the standby's host, cut off from the quorum`,
    inject: (context) => cutLinks(context, [["management", otherHost(context.primary)]]),
  },
  switchOver: {
    weight: 3,
    duringCopy: false,
    describe: (primary) => `planned switchover away from ${label(primary)}`,
    inject: switchOver,
  },
  failPrimaryWrites: {
    disk: "faulty",
    weight: 3,
    duringCopy: false,
    describe: (primary) => `a disk of the primary on ${label(primary)} fails writes`,
    inject: (context) => failWrites(context, context.primary, "EIO"),
  },
  failPrimaryReads: {
    disk: "faulty",
    weight: 2,
    duringCopy: false,
    describe: (primary) => `a disk of the primary on ${label(primary)} fails reads`,
    inject: failPrimaryReads,
  },
  fillPrimaryVolume: {
    disk: "faulty",
    weight: 1,
    duringCopy: false,
    describe: (primary) => `a volume of the primary on ${label(primary)} is full`,
    inject: (context) => failWrites(context, context.primary, "ENOSPC"),
  },
  slowPrimaryDisk: {
    disk: "faulty",
    weight: 2,
    duringCopy: true,
    describe: (primary) => `a disk of the primary on ${label(primary)} is slow`,
    inject: (context) => slowDown(context, context.primary),
  },
  hangPrimaryDisk: {
    disk: "faulty",
    weight: 1,
    duringCopy: true,
    durationMs: [1000, 10_000],
    describe: (primary) => `a disk of the primary on ${label(primary)} hangs`,
    inject: (context) => hang(context, context.primary),
  },
  failStandbyWrites: {
    disk: "faulty",
    weight: 3,
    duringCopy: true,
    describe: (primary) => `a disk of the standby on ${label(otherHost(primary))} fails writes`,
    inject: (context) => failWrites(context, otherHost(context.primary), "EIO"),
  },
  failStandbyReads: {
    disk: "faulty",
    weight: 1,
    duringCopy: true,
    // Seen only while hashes are compared.
    describe: (primary) => `a disk of the standby on ${label(otherHost(primary))} fails reads`,
    inject: ({ disks, guest, primary, random }) =>
      failDisk(disks.choose(guest, random), { operation: "read", errno: "EIO", on: otherHost(primary) }),
  },
  fillStandbyVolume: {
    disk: "faulty",
    weight: 2,
    duringCopy: true,
    describe: (primary) => `a volume of the standby on ${label(otherHost(primary))} is full`,
    inject: (context) => failWrites(context, otherHost(context.primary), "ENOSPC"),
  },
  slowStandbyDisk: {
    disk: "faulty",
    weight: 2,
    duringCopy: true,
    describe: (primary) => `a disk of the standby on ${label(otherHost(primary))} is slow`,
    inject: (context) => slowDown(context, otherHost(context.primary)),
  },
  hangStandbyDisk: {
    disk: "faulty",
    weight: 1,
    duringCopy: true,
    durationMs: [1000, 10_000],
    describe: (primary) => `a disk of the standby on ${label(otherHost(primary))} hangs`,
    inject: (context) => hang(context, otherHost(context.primary)),
  },
  pullPrimaryUplink: {
    weight: 2,
    duringCopy: true,
    durationMs: [500, 8000],
    describe: (primary) => `uplink unplugged on ${label(primary)}, the primary's host`,
    inject: (context) => pullUplink(context, context.primary),
  },
  pullStandbyUplink: {
    weight: 1,
    duringCopy: true,
    describe: (primary) => `uplink unplugged on ${label(otherHost(primary))}, the standby's host`,
    inject: (context) => pullUplink(context, otherHost(context.primary)),
  },
  askFullResync: {
    weight: 2,
    duringCopy: false,
    describe: () => "full resync requested",
    inject: requestFullResync,
  },
  lowerLevel: {
    mode: "FaultTolerant",
    weight: 2,
    duringCopy: false,
    describe: () => "mode changed to HighAvailability and back",
    inject: lowerLevel,
  },
};
