/**
 * Faults of the pair store and its witness. The witness takes the quorum's place on Q, so the quorum's faults hit it.
 *
 * Unless a round is a standstill, the VMs have to serve their clients while its faults last.
 */
import { rmSync } from "node:fs";
import { join } from "node:path";
import { present } from "../../src/lib/assert.ts";
import type { Cluster } from "../lab/cluster.ts";
import type { LabPairStore } from "../lab/pair-store.ts";
import { otherHost, pairHosts, type PairHost } from "../lab/placement.ts";
import { type FaultContext, type InjectedFault, label, type SoakFault } from "./fault.ts";
import { plainFaults, quorumVolumeOf } from "./faults.ts";
import type { FaultPair, PausingPair } from "./pairs.ts";
import type { Restart } from "./restarts.ts";

const TIMEOUT_MS = 120_000;
/** Reaches beyond the silence after which a server claims without a request. */
const DURATION_MS = [200, 6_000] as const;

const storeOf = ({ pairStore }: Cluster): LabPairStore => present(pairStore, "a pair store");

type InjectOnHost = (store: LabPairStore, host: PairHost) => Promise<InjectedFault["heal"]>;

const defineFault = (describe: SoakFault["describe"], inject: SoakFault["inject"]): SoakFault => ({
  weight: 1,
  duringCopy: false,
  mustServe: true,
  durationMs: DURATION_MS,
  describe,
  inject,
});

function onServer(role: "primary" | "standby", what: string, inject: InjectOnHost): SoakFault {
  const hostOf = (primary: PairHost): PairHost => (role === "primary" ? primary : otherHost(primary));
  return defineFault(
    (primary) => `the store's server on ${label(hostOf(primary))}, the ${role}'s host, ${what}`,
    async ({ cluster, primary }) => {
      const atMs = Date.now();
      const heal = await inject(storeOf(cluster), hostOf(primary));
      return heal === undefined ? { atMs } : { atMs, heal };
    },
  );
}

const kill: InjectOnHost = ({ servers }, host) => {
  servers[host].kill();
  return Promise.resolve(undefined);
};

const stopWith =
  (signal: NodeJS.Signals): InjectOnHost =>
  async ({ servers }, host) => {
    await servers[host].stop(signal);
    return () => servers[host].start();
  };

const freeze: InjectOnHost = ({ servers }, host) => {
  const pid = present(servers[host].pid, "a running server");
  process.kill(pid, "SIGSTOP");
  return Promise.resolve(() => void process.kill(pid, "SIGCONT"));
};

const wipe: InjectOnHost = async (store, host) => {
  const heal = await stopWith("SIGKILL")(store, host);
  rmSync(store.directoryOf(host), { recursive: true });
  return heal;
};

function separateHosts({ cluster: { lab } }: FaultContext): Promise<InjectedFault> {
  const atMs = Date.now();
  lab.separateHosts(true);
  return Promise.resolve({ atMs, heal: () => lab.separateHosts(false) });
}

async function loseWitnessClaims(context: FaultContext): Promise<InjectedFault> {
  const injected = await plainFaults.stopQuorum.inject(context);
  rmSync(join(quorumVolumeOf(context.cluster), "lab.claims"));
  return injected;
}

/** Waits until a server decides alone, and returns its host. */
async function waitForSole(cluster: Cluster): Promise<PairHost> {
  let sole: PairHost | undefined;
  const isFound = async (): Promise<boolean> => {
    const reports = await Promise.all(pairHosts.map((host) => storeOf(cluster).readReport(host)));
    sole = pairHosts.find(
      (_, index) => reports[index]?.standing === "Sole" && reports[index].leader === reports[index].node,
    );
    return sole !== undefined;
  };
  await cluster.waitFor("a server of the store decides alone", isFound, TIMEOUT_MS);
  return present(sole, "a sole server");
}

async function loseWitnessThenHost(context: FaultContext): Promise<InjectedFault> {
  const { cluster, disks } = context;
  const witness = await plainFaults.stopQuorum.inject(context);
  const host = otherHost(await waitForSole(cluster));
  await cluster.waitUntilProtected(TIMEOUT_MS);
  const atMs = await cluster.powerOff(host);
  const heal = async (): Promise<void> => {
    await disks.powerOn(cluster, host);
    await witness.heal?.();
  };
  return { atMs, heal };
}

function cutWitness({ cluster: { lab } }: FaultContext): Promise<InjectedFault> {
  const atMs = Date.now();
  lab.cutLink("management", "q");
  return Promise.resolve({ atMs, heal: () => lab.restoreLink("management", "q") });
}

/** Faults that also occur by themselves. */
export const singleStoreFaults = {
  killPrimaryStore: onServer("primary", "is killed", kill),
  stopStandbyStore: onServer("standby", "is down temporarily", stopWith("SIGKILL")),
  restartPrimaryStore: onServer("primary", "is stopped cleanly", stopWith("SIGTERM")),
  freezePrimaryStore: onServer("primary", "hangs", freeze),
  wipePrimaryStore: onServer("primary", "loses its directory", wipe),
  loseWitnessClaims: defineFault(() => "the witness returns without its claims", loseWitnessClaims),
  separateHosts: defineFault(() => "all links between the hosts cut", separateHosts),
  loseWitnessThenHost: defineFault(
    () => "the witness is down, and later the host that does not decide loses power",
    loseWitnessThenHost,
  ),
} as const;

export const storeFaults = {
  ...singleStoreFaults,
  killStandbyStore: onServer("standby", "is killed", kill),
  stopPrimaryStore: onServer("primary", "is down temporarily", stopWith("SIGKILL")),
  freezeStandbyStore: onServer("standby", "hangs", freeze),
  killWitness: defineFault(() => "kill -9 of the witness", plainFaults.killQuorum.inject),
  stopWitness: defineFault(() => "the witness is down", plainFaults.stopQuorum.inject),
  powerOffWitness: defineFault(() => "power off of the witness's host", plainFaults.powerOffQuorum.inject),
  fillWitnessVolume: defineFault(() => "the witness's volume is full", plainFaults.fillQuorumVolume.inject),
  cutWitness: defineFault(() => "the witness is cut off", cutWitness),
} as const;

export type StoreFaultName = keyof typeof storeFaults;

export const survivedStorePairs: readonly FaultPair[] = (
  [
    ["stopWitness", "killPrimaryQemu"],
    ["stopWitness", "killPrimaryEngine"],
    ["stopWitness", "failPrimaryWrites"],
    ["stopWitness", "restartPrimaryStore"],
    ["powerOffWitness", "killStandbyQemu"],
    ["cutWitness", "killPrimaryQemu"],
    ["cutWitness", "switchOver"],
    ["killWitness", "killStandbyEngine"],
    ["killWitness", "powerOffPrimary"],
    ["stopPrimaryStore", "killPrimaryQemu"],
    ["stopStandbyStore", "killPrimaryQemu"],
    ["freezeStandbyStore", "killStandbyQemu"],
    ["switchOver", "killStandbyStore"],
  ] as const
).map(([first, second]) => ({ first, second, mustServe: true }));

const problem = { type: "QuorumReachable", reason: "Unreachable" } as const;
const self = (primary: PairHost): PairHost => primary;

export const pausingStorePairs: readonly PausingPair[] = [
  { first: "stopWitness", second: "powerOffPrimary", reportedBy: otherHost, problem },
  { first: "cutWitness", second: "separateHosts", reportedBy: self, problem },
  { first: "fillWitnessVolume", second: "powerOffStandby", reportedBy: self, problem },
];

/** The witness stays off until every VM runs on these hosts, or, with both hosts, is protected. */
async function rebootWithoutWitness(context: FaultContext, hosts: readonly PairHost[]): Promise<InjectedFault> {
  const { cluster, disks } = context;
  const witness = await plainFaults.powerOffQuorum.inject(context);
  await Promise.all(hosts.map((host) => cluster.powerOff(host)));
  await Promise.all(hosts.map((host) => disks.powerOn(cluster, host)));
  await cluster.waitFor(
    "every VM boots while the witness is down",
    (views) => views.every(({ isProtected, report }) => (hosts.length > 1 ? isProtected : report?.state === "alone")),
    TIMEOUT_MS,
  );
  return witness;
}

async function rebootLastServer(context: FaultContext): Promise<InjectedFault> {
  const { cluster, primary } = context;
  const standby = await plainFaults.powerOffStandby.inject(context);
  await cluster.waitFor(
    `every VM runs alone on ${primary}`,
    (views) => views.every(({ sides }) => sides[primary]?.report?.state === "alone"),
    TIMEOUT_MS,
  );
  const witness = await rebootWithoutWitness(context, [primary]);
  const heal = async (): Promise<void> => {
    await standby.heal?.();
    await witness.heal?.();
  };
  return { atMs: witness.atMs, heal };
}

export const storeRestarts: Readonly<Record<string, Restart>> = {
  blackoutWithoutWitness: {
    weight: 1,
    faults: ["powerOffWitness", "powerOffPrimary", "powerOffStandby"],
    describe: () => "power off of both hosts and the witness, which does not return with them",
    inject: (context) => rebootWithoutWitness(context, pairHosts),
    bootsOn: self,
  },
  rebootLastServer: {
    weight: 1,
    faults: ["powerOffStandby", "powerOffWitness", "powerOffPrimary"],
    describe: (primary) =>
      `${label(otherHost(primary))} is lost, and ${label(primary)} reboots while the witness is down`,
    inject: rebootLastServer,
    bootsOn: self,
  },
};
