/**
 * Faults that are expected to reboot a VM. It loses its memory, and boots on the host with the latest disks, with all
 * acknowledged writes intact. Until then it runs nowhere, and the status reports what to do.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { assert } from "../../src/lib/assert.ts";
import type { Problem } from "../lab/cluster.ts";
import { nodeName } from "../lab/lab-certificates.ts";
import { otherHost, type PairHost } from "../lab/placement.ts";
import { type FaultName, label, type FaultContext, type InjectedFault, type Requirements } from "./fault.ts";
import { plainFaults, type PlainFaultName } from "./faults.ts";

export type Restart = Requirements & {
  readonly weight: number;
  /** The constituent faults, in order. */
  readonly faults: readonly FaultName[];
  readonly describe: (primary: PairHost) => string;
  readonly inject: (context: FaultContext) => Promise<InjectedFault>;
  /** The problem that must be reported before the fault is healed. */
  readonly reported?: {
    readonly by: (primary: PairHost) => PairHost;
    readonly problem: (primary: PairHost) => Problem;
  };
  /** The host that runs the VM afterwards. Omitted if the quorum decides, in which case the VM may not reboot at all. */
  readonly bootsOn?: (primary: PairHost) => PairHost;
};

export type RestartName =
  | "powerOffBoth"
  | "powerOffBothPeerFirst"
  | "powerOffPrimaryDuringCopy"
  | "powerOffPrimaryAlone"
  | "killPrimaryQemuDuringCopy"
  | "leasedKillPrimaryQemu"
  | "leasedKillPrimaryEngine"
  | "leasedPowerOffPrimary"
  | "leasedFailPrimaryWrites"
  | "leasedIsolatePrimary"
  | "leasedCutBothLinks";

const COPY_MS = 60_000;
/** A waiting standby reads the quorum's record every second. */
const RECORD_READ_MS = 3_000;
const OWNER_MS = 60_000;
const self = (primary: PairHost): PairHost => primary;
/** The problem that the side with an incomplete copy reports. */
const ownerIsDown = (owner: PairHost): Problem => ({ type: "InSync", reason: "Unprotected", names: [nodeName(owner)] });

export async function powerOffBoth(
  { cluster, disks }: FaultContext,
  isPeerFirst: boolean,
  primary: PairHost,
): Promise<InjectedFault> {
  const peer = otherHost(primary);
  const atMs = Date.now();
  // One host fails slightly before the other, which must not become the owner in between.
  cluster.lab.cutLink("management", "q");
  await Promise.all([cluster.powerOff(primary), cluster.powerOff(peer)]);
  cluster.lab.restoreLink("management", "q");
  if (isPeerFirst) {
    await disks.powerOn(cluster, peer);
    return { atMs, heal: () => disks.powerOn(cluster, primary) };
  }
  const heal = async (): Promise<void> => {
    await Promise.all([disks.powerOn(cluster, primary), disks.powerOn(cluster, peer)]);
  };
  return { atMs, heal };
}

export async function waitForOwner({ cluster, guest }: FaultContext, host: PairHost): Promise<void> {
  await cluster.waitFor(
    `${guest} belongs to ${host}`,
    (views) => views.some(({ name, primary }) => name === guest && primary === host),
    OWNER_MS,
  );
}

/** Cuts the power within milliseconds of the end of a resync. Reports would arrive too late for that, so it follows the logs. */
async function powerOffBothOnceProtected(context: FaultContext): Promise<InjectedFault> {
  const { cluster, guest, primary } = context;
  const { atMs } = await plainFaults.killStandbyQemu.inject(context);
  const hasReached = (state: string): boolean => cluster.listTransitions(guest, atMs).some(({ to }) => to === state);
  while (!hasReached("protected") || !hasReached("holding")) {
    assert(Date.now() < atMs + COPY_MS, `${guest} is not protected again`);
    await sleep(2);
  }
  const injected = await powerOffBoth(context, true, primary);
  const standby = otherHost(primary);
  const readReport = async () =>
    (await cluster.readGuests()).find(({ name }) => name === guest)?.sides[standby]?.report;
  const isBootable = async (): Promise<boolean> => (await readReport())?.content?.state === "Consistent";
  await cluster.waitFor(`the replica of ${guest} on ${standby} is Consistent`, isBootable, OWNER_MS);
  await sleep(RECORD_READ_MS);
  // The standby hears of its declaration last. Until it has stored that, it does not claim to have all commits.
  if ((await readReport())?.content?.hasAllCommits === true) {
    await waitForOwner(context, standby);
  }
  return injected;
}

/** Takes the standby out of sync, waits for `state`, and then fails the primary. */
async function injectTwice(
  context: FaultContext,
  state: "syncing" | "alone",
  [first, second]: readonly [PlainFaultName, PlainFaultName],
): Promise<InjectedFault> {
  const { cluster, guest, primary } = context;
  const before = await plainFaults[first].inject(context);
  await cluster.waitFor(
    `${guest} is ${state} on ${primary}`,
    (views) => views.some(({ name, sides }) => name === guest && sides[primary]?.report?.state === state),
    COPY_MS,
  );
  const then = await plainFaults[second].inject(context);
  const heal = async (): Promise<void> => {
    await before.heal?.();
    await then.heal?.();
  };
  return { atMs: then.atMs, heal };
}

function leased(fault: PlainFaultName, bootsOn?: (primary: PairHost) => PairHost): Restart {
  return {
    weight: 1,
    mode: "HighAvailability",
    disk: plainFaults[fault].disk,
    faults: [fault],
    describe: plainFaults[fault].describe,
    inject: plainFaults[fault].inject,
    ...(bootsOn === undefined ? {} : { bootsOn }),
  };
}

/** The primary's host stays off until the standby has the VM. Its disks then overwrite the primary's. */
export const blackoutRestarts: Readonly<Record<string, Restart>> = {
  powerOffBothOnlyStandbyReturns: {
    weight: 2,
    durableCommits: true,
    faults: ["powerOffPrimary", "powerOffStandby"],
    describe: (primary) => `power off of both hosts, only ${label(otherHost(primary))}, the standby, comes back`,
    inject: (context) => powerOffBoth(context, true, context.primary),
    bootsOn: otherHost,
  },
};

/** A VM that is called protected has a bootable standby from that moment. One that has all commits needs no override. */
export const earlyBlackoutRestarts: Readonly<Record<string, Restart>> = {
  powerOffBothOnceProtected: {
    weight: 1,
    mode: "HighAvailability",
    durableCommits: true,
    faults: ["killStandbyQemu", "powerOffPrimary", "powerOffStandby"],
    describe: (primary) =>
      `power off of both hosts right after a resync, and ${label(otherHost(primary))} comes back first`,
    inject: powerOffBothOnceProtected,
  },
};

export const restarts: Readonly<Record<RestartName, Restart>> = {
  powerOffBoth: {
    weight: 2,
    faults: ["powerOffPrimary", "powerOffStandby"],
    describe: () => "power off of both hosts",
    inject: (context) => powerOffBoth(context, false, context.primary),
    bootsOn: self,
  },
  powerOffBothPeerFirst: {
    weight: 1,
    durableCommits: false,
    faults: ["powerOffPrimary", "powerOffStandby"],
    describe: (primary) => `power off of both hosts, ${label(otherHost(primary))} comes back first`,
    inject: (context) => powerOffBoth(context, true, context.primary),
    reported: { by: otherHost, problem: ownerIsDown },
    bootsOn: self,
  },
  powerOffPrimaryDuringCopy: {
    weight: 1,
    mode: "FaultTolerant",
    faults: ["killStandbyEngine", "powerOffPrimary"],
    describe: (primary) => `power off of ${label(primary)} during a resync`,
    inject: (context) => injectTwice(context, "syncing", ["killStandbyEngine", "powerOffPrimary"]),
    reported: { by: otherHost, problem: ownerIsDown },
    bootsOn: self,
  },
  powerOffPrimaryAlone: {
    weight: 1,
    mode: "FaultTolerant",
    faults: ["cutBothLinks", "powerOffPrimary"],
    describe: (primary) =>
      `both replication links cut, then power off of ${label(primary)}, which had continued unprotected`,
    inject: (context) => injectTwice(context, "alone", ["cutBothLinks", "powerOffPrimary"]),
    reported: { by: otherHost, problem: ownerIsDown },
    bootsOn: self,
  },
  killPrimaryQemuDuringCopy: {
    weight: 1,
    mode: "FaultTolerant",
    faults: ["killStandbyQemu", "killPrimaryQemu"],
    describe: (primary) => `kill -9 of the primary's QEMU on ${label(primary)} during a resync`,
    inject: (context) => injectTwice(context, "syncing", ["killStandbyQemu", "killPrimaryQemu"]),
    bootsOn: self,
  },
  leasedKillPrimaryQemu: leased("killPrimaryQemu", otherHost),
  leasedKillPrimaryEngine: leased("killPrimaryEngine", otherHost),
  leasedPowerOffPrimary: leased("powerOffPrimary", otherHost),
  leasedFailPrimaryWrites: leased("failPrimaryWrites", otherHost),
  leasedIsolatePrimary: leased("isolatePrimary", otherHost),
  leasedCutBothLinks: leased("cutBothLinks"),
};
