/** Soak fault definition: injection into a running pair, and healing. */
import { setTimeout as sleep } from "node:timers/promises";
import { assert, present } from "../../src/lib/assert.ts";
import type { Random } from "../../src/lib/random.ts";
import type { AvailabilityMode } from "../../src/replication/core/messages.ts";
import type { Cluster } from "../lab/cluster.ts";
import { queryGuest } from "../lab/guest-commands.ts";
import type { PairHost, PlacedGuest } from "../lab/placement.ts";
import type { SoakClients } from "./clients.ts";
import type { DiskKind, FaultyDisks } from "./faulty-disks.ts";

/** A key of one of the fault tables in this directory. */
export type FaultName = string;

export type FaultContext = {
  readonly cluster: Cluster;
  readonly disks: FaultyDisks;
  readonly clients: SoakClients;
  readonly guest: string;
  /** The host that currently runs `guest`. */
  readonly primary: PairHost;
  readonly random: Random;
};

export type InjectedFault = {
  readonly atMs: number;
  /** Undoes a fault that does not heal by itself. */
  readonly heal?: () => Promise<void> | void;
  /** Set if healing waits until all VMs are protected, which requires all other faults to be healed. */
  readonly isHealedLast?: true;
};

/** What a fault requires of its VM. */
export type Requirements = {
  readonly mode?: AvailabilityMode | undefined;
  readonly disk?: DiskKind | undefined;
  readonly durableCommits?: boolean;
};

export type SoakFault = Requirements & {
  /** Relative frequency within its table. */
  readonly weight: number;
  /** True if the pair survives it while the standby is not yet in sync. */
  readonly duringCopy: boolean;
  /** The host that it powers off, which kills the QEMU of every VM there. */
  readonly powersOff?: (primary: PairHost) => PairHost;
  /** The clients of every VM have to get replies before it is healed. */
  readonly mustServe?: true;
  /** Range of its duration before it is healed. */
  readonly durationMs?: readonly [number, number];
  readonly describe: (primary: PairHost) => string;
  /** Injects the fault. If it could go unnoticed, resolves only once it has taken effect. */
  readonly inject: (context: FaultContext) => Promise<InjectedFault>;
};

export const label = (host: PairHost): string => host.toUpperCase();

export const placedOf = ({ cluster, guest }: FaultContext): PlacedGuest =>
  present(
    cluster.guests.find(({ name }) => name === guest),
    guest,
  );

const COMMAND_TIMEOUT_MS = 60_000;

/** Runs a shell command in the VM. It must succeed, print nothing, and be repeatable. */
export async function runInGuest(context: FaultContext, command: string): Promise<void> {
  const status = await queryGuest(context.cluster.lab, placedOf(context), `${command}; echo $?`, COMMAND_TIMEOUT_MS);
  assert(status === "0", `"${command}" has failed in ${context.guest}: ${status}`);
}

/** Ranges from below every detection timeout to far above. */
const DEFAULT_DURATION_MS = [50, 3000] as const;

/** Sleeps for a log-uniformly distributed time. */
export function sleepRandom(
  random: Random,
  [minMs, maxMs]: readonly [number, number] = DEFAULT_DURATION_MS,
): Promise<void> {
  return sleep(minMs * (maxMs / minMs) ** random.fraction());
}

/** The target of a fault no longer exists, because of a concurrent fault. */
export class TargetGoneError extends Error {}
