/**
 * Faults that are expected to reboot a VM. It loses its memory, and boots on the host with the latest disks, with all
 * acknowledged writes intact. Until then it runs nowhere, and the status reports what to do.
 */
import { type Problem } from "../lab/cluster.ts";
import { nodeName } from "../lab/lab-certificates.ts";
import { otherHost, type PairHost } from "../lab/placement.ts";
import { type FaultName, label, type Situation, type Struck } from "./fault.ts";
import { plainFaults, type PlainFaultName } from "./faults.ts";

export type Restart = {
  readonly weight: number;
  readonly level: "FaultTolerant" | "HighAvailability";
  /** The constituent faults, in order. */
  readonly faults: readonly FaultName[];
  readonly says: (primary: PairHost) => string;
  readonly strike: (situation: Situation) => Promise<Struck>;
  /** The problem that must be reported before the fault is healed. */
  readonly told?: { readonly by: (primary: PairHost) => PairHost; readonly problem: (primary: PairHost) => Problem };
  /** The host that runs the VM afterwards. Omitted if the quorum decides, in which case the VM may not reboot at all. */
  readonly returnsTo?: (primary: PairHost) => PairHost;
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
const self = (primary: PairHost): PairHost => primary;
/** The problem that the side with an incomplete copy reports. */
const ownerIsAway = (owner: PairHost): Problem => ({ type: "InSync", reason: "Unprotected", names: [nodeName(owner)] });

async function powerOffBoth({ cluster, disks }: Situation, isPeerFirst: boolean, primary: PairHost): Promise<Struck> {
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

/** Takes the standby out of sync, waits for `state`, and then fails the primary. */
async function strikeTwice(
  situation: Situation,
  state: "syncing" | "alone",
  [first, second]: readonly [PlainFaultName, PlainFaultName],
): Promise<Struck> {
  const { cluster, guest, primary } = situation;
  const before = await plainFaults[first].strike(situation);
  await cluster.waitFor(
    `${guest} is ${state} on ${primary}`,
    (views) => views.some(({ name, sides }) => name === guest && sides[primary]?.report?.state === state),
    COPY_MS,
  );
  const then = await plainFaults[second].strike(situation);
  const heal = async (): Promise<void> => {
    await before.heal?.();
    await then.heal?.();
  };
  return { atMs: then.atMs, heal };
}

function leased(fault: PlainFaultName, returnsTo?: (primary: PairHost) => PairHost): Restart {
  return {
    weight: 1,
    level: "HighAvailability",
    faults: [fault],
    says: (primary) => `in HighAvailability mode: ${plainFaults[fault].says(primary)}`,
    strike: plainFaults[fault].strike,
    ...(returnsTo === undefined ? {} : { returnsTo }),
  };
}

export const restarts: Readonly<Record<RestartName, Restart>> = {
  powerOffBoth: {
    weight: 2,
    level: "FaultTolerant",
    faults: ["powerOffPrimary", "powerOffStandby"],
    says: () => "power off of both hosts",
    strike: (situation) => powerOffBoth(situation, false, situation.primary),
    returnsTo: self,
  },
  powerOffBothPeerFirst: {
    weight: 1,
    level: "FaultTolerant",
    faults: ["powerOffPrimary", "powerOffStandby"],
    says: (primary) => `power off of both hosts, ${label(otherHost(primary))} comes back first`,
    strike: (situation) => powerOffBoth(situation, true, situation.primary),
    told: { by: otherHost, problem: ownerIsAway },
    returnsTo: self,
  },
  powerOffPrimaryDuringCopy: {
    weight: 1,
    level: "FaultTolerant",
    faults: ["killStandbyEngine", "powerOffPrimary"],
    says: (primary) => `power off of ${label(primary)} during a resync`,
    strike: (situation) => strikeTwice(situation, "syncing", ["killStandbyEngine", "powerOffPrimary"]),
    told: { by: otherHost, problem: ownerIsAway },
    returnsTo: self,
  },
  powerOffPrimaryAlone: {
    weight: 1,
    level: "FaultTolerant",
    faults: ["cutBothLinks", "powerOffPrimary"],
    says: (primary) =>
      `both replication links cut, then power off of ${label(primary)}, which had continued unprotected`,
    strike: (situation) => strikeTwice(situation, "alone", ["cutBothLinks", "powerOffPrimary"]),
    told: { by: otherHost, problem: ownerIsAway },
    returnsTo: self,
  },
  killPrimaryQemuDuringCopy: {
    weight: 1,
    level: "FaultTolerant",
    faults: ["killStandbyQemu", "killPrimaryQemu"],
    says: (primary) => `kill -9 of the primary's QEMU on ${label(primary)} during a resync`,
    strike: (situation) => strikeTwice(situation, "syncing", ["killStandbyQemu", "killPrimaryQemu"]),
    returnsTo: self,
  },
  leasedKillPrimaryQemu: leased("killPrimaryQemu", otherHost),
  leasedKillPrimaryEngine: leased("killPrimaryEngine", otherHost),
  leasedPowerOffPrimary: leased("powerOffPrimary", otherHost),
  leasedFailPrimaryWrites: leased("failPrimaryWrites", otherHost),
  leasedIsolatePrimary: leased("isolatePrimary", otherHost),
  leasedCutBothLinks: leased("cutBothLinks"),
};
