/**
 * The guest OS turns its disks' write caches off, and so sends no flushes. Every write must then be durable by itself, on both
 * replicas and after the VM has moved. A blackout shows whether it is. The reboot turns the caches on again.
 */
import { otherHost, type PairHost } from "../lab/placement.ts";
import { type FaultContext, type InjectedFault, label, runInGuest } from "./fault.ts";
import { plainFaults } from "./faults.ts";
import { powerOffBoth, type Restart, waitForOwner } from "./restarts.ts";

const TIMEOUT_MS = 120_000;
/** On each connection, between the move and the blackout. */
const WRITES_COUNT = 16;
const DISABLE_CACHES =
  "for disk in /sys/block/vd*; do echo write through >$disk/cache_type; done; ! grep -q back /sys/block/vd*/queue/write_cache";

/** Only FaultTolerant keeps the guest OS running in a failover. */
const moves = { switchOver: undefined, killPrimaryQemu: "FaultTolerant" } as const;

function plan(move: keyof typeof moves | undefined, returning: "both" | "standby"): Restart {
  const ownerOf = (primary: PairHost): PairHost => (move === undefined ? primary : otherHost(primary));
  const inject = async (context: FaultContext): Promise<InjectedFault> => {
    const { cluster, clients, primary } = context;
    const [atMs, owner] = [Date.now(), ownerOf(primary)];
    await runInGuest(context, DISABLE_CACHES);
    if (move !== undefined) {
      await plainFaults[move].inject(context);
      await waitForOwner(context, owner);
    }
    await cluster.waitUntilRedundant(TIMEOUT_MS);
    await clients.waitForProgress(TIMEOUT_MS, WRITES_COUNT);
    await cluster.waitUntilRedundant(TIMEOUT_MS);
    const blackout = await powerOffBoth(context, returning === "standby", owner);
    await (returning === "standby" ? waitForOwner(context, otherHost(owner)) : undefined);
    return { ...blackout, atMs };
  };
  return {
    weight: 1,
    mode: move === undefined ? undefined : moves[move],
    ...(returning === "standby" ? { durableCommits: true } : {}),
    faults: [...(move === undefined ? [] : [move]), "powerOffPrimary", "powerOffStandby"],
    describe: (primary) =>
      [
        "no write cache",
        ...(move === undefined ? [] : [plainFaults[move].describe(primary)]),
        "then power off of both hosts",
        ...(returning === "standby" ? [`only ${label(otherHost(ownerOf(primary)))} comes back`] : []),
      ].join(", "),
    inject,
  };
}

export const writeCacheRestarts: Readonly<Record<string, Restart>> = {
  "noWriteCache+switchOver+powerOffBoth": plan("switchOver", "both"),
  "noWriteCache+killPrimaryQemu+powerOffBoth": plan("killPrimaryQemu", "both"),
  "noWriteCache+switchOver+powerOffBothOnlyStandbyReturns": plan("switchOver", "standby"),
  "noWriteCache+powerOffBothOnlyStandbyReturns": plan(undefined, "standby"),
};
