/** Interruptions after which a resync relies on change records, and volumes that come back empty. */
import { statSync, truncateSync } from "node:fs";
import { otherHost, type PairHost } from "../lab/placement.ts";
import { shutDownGuest, startGuest } from "../lab/resyncs.ts";
import { type FaultContext, type InjectedFault, label, placedOf, type SoakFault } from "./fault.ts";
import type { Restart } from "./restarts.ts";

const TIMEOUT_MS = 120_000;

/** An agent that is stopped hands its VMs over first. */
export async function reboot({ cluster, disks }: FaultContext, host: PairHost): Promise<InjectedFault> {
  const atMs = Date.now();
  await cluster.agents[host].stop();
  await cluster.pairStore?.servers[host].stop();
  cluster.lab.storageOf(host).sync();
  await cluster.powerOff(host);
  return { atMs, heal: () => disks.powerOn(cluster, host) };
}

async function replaceAgent({ cluster }: FaultContext, host: PairHost): Promise<InjectedFault> {
  const atMs = Date.now();
  await cluster.replaceAgent(host, () => new Promise((resolve) => setTimeout(resolve, 3_000)));
  return { atMs };
}

async function emptyVolume(context: FaultContext, host: PairHost): Promise<InjectedFault> {
  const { cluster, disks, guest, random } = context;
  const atMs = await cluster.powerOff(host);
  await cluster.waitFor(
    `every VM runs on ${otherHost(host)}`,
    (views) => views.every(({ primary }) => primary === otherHost(host)),
    TIMEOUT_MS,
  );
  const path = disks.choose(guest, random).images[host];
  const { size } = statSync(path);
  truncateSync(path, 0);
  truncateSync(path, size);
  return { atMs, heal: () => disks.powerOn(cluster, host) };
}

const onEither = (
  describe: (host: string) => string,
  inject: (context: FaultContext, host: PairHost) => Promise<InjectedFault>,
): readonly [SoakFault, SoakFault] => {
  const on = (role: string, hostOf: (primary: PairHost) => PairHost): SoakFault => ({
    weight: 1,
    duringCopy: false,
    describe: (primary) => describe(`${label(hostOf(primary))}, the ${role}'s host`),
    inject: (context) => inject(context, hostOf(context.primary)),
  });
  return [on("primary", (primary) => primary), on("standby", otherHost)];
};

const [rebootPrimary, rebootStandby] = onEither((host) => `clean reboot of ${host}`, reboot);
const [replacePrimaryAgent, replaceStandbyAgent] = onEither((host) => `new agent and engines on ${host}`, replaceAgent);
const [emptyPrimaryVolume, emptyStandbyVolume] = onEither(
  (host) => `power off of ${host}, which returns with an empty volume`,
  emptyVolume,
);

export const resyncFaults = {
  rebootPrimary,
  rebootStandby,
  replacePrimaryAgent,
  replaceStandbyAgent,
  emptyPrimaryVolume,
  emptyStandbyVolume,
};

export const resyncRestarts: Readonly<Record<string, Restart>> = {
  stopAndStart: {
    weight: 1,
    faults: ["stopAndStart"],
    describe: () => "clean stop and start",
    inject: async (context) => {
      const atMs = Date.now();
      await shutDownGuest(context.cluster, placedOf(context));
      return { atMs, heal: () => startGuest(context.cluster, placedOf(context)) };
    },
    bootsOn: (primary) => primary,
  },
};
