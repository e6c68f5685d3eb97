/**
 * Verifying clients (witnesses) that stay connected through all faults, and their combined results.
 *
 * Each checks every reply (see test/lab/clients) and pauses between requests, so that it adds little to the measured load.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { startClient, type Client } from "./clients/client-process.ts";
import type { ClientResult, FaultKind } from "./clients/client-session.ts";
import type { Lab } from "./hosts.ts";
import type { PlacedGuest } from "./placement.ts";

export type Witness = { readonly name: string; readonly guest: string; readonly client: Client };

export type WitnessResult = { readonly name: string; readonly guest: string; readonly result: ClientResult };

export type WitnessOptions = {
  readonly connectionsCount: number;
  /** First connection number of the synced service, in which each connection has its own sectors. Default 0. */
  readonly firstConnection?: number;
  readonly thinkMs: number;
  /** Reply timeout, longer than any survivable fault. */
  readonly stallMs: number;
  /** Waits of at least this length are listed individually. */
  readonly gapMs?: number;
};

/** Starts a client that never reconnects for each of the guest's services. */
export function startWitnesses(lab: Lab, guest: PlacedGuest, options: WitnessOptions): Witness[] {
  const base = { host: guest.address, ...options };
  const session = `witness-${Date.now()}`;
  const witness = (name: string, client: Client): Witness => ({ name, guest: guest.name, client });
  const synced = witness(
    "synced requests",
    startClient(lab, "counted", { ...base, disksCount: guest.specs.a.disks.length }),
  );
  return guest.kind === "busybox"
    ? [synced]
    : [
        synced,
        witness("redis increments", startClient(lab, "redis", { ...base, mode: "increment", session })),
        witness("postgres ledger", startClient(lab, "ledger", { ...base, firstConnection: 1000 })),
      ];
}

export async function stopWitnesses(witnesses: readonly Witness[]): Promise<WitnessResult[]> {
  return Promise.all(witnesses.map(async ({ name, guest, client }) => ({ name, guest, result: await client.stop() })));
}

export const countReplies = (witnesses: readonly Witness[]): number =>
  witnesses.reduce((sum, { client }) => sum + client.progress.repliesCount, 0);

/** Counts once replies have stopped. Clients report four times a second, so the count lags behind a guest's stop. */
export async function countLastReplies(witnesses: readonly Witness[]): Promise<number> {
  let count: number;
  do {
    count = countReplies(witnesses);
    await sleep(2_000);
  } while (count !== countReplies(witnesses));
  return count;
}

/** Waits for `count` more replies. */
export async function waitForReplies(witnesses: readonly Witness[], count: number, timeoutMs: number): Promise<void> {
  const expected = countReplies(witnesses) + count;
  const deadlineMs = Date.now() + timeoutMs;
  while (countReplies(witnesses) < expected) {
    if (Date.now() > deadlineMs) {
      throw new Error(`${countReplies(witnesses)} replies after ${timeoutMs} ms, ${expected} expected`);
    }
    await sleep(50);
  }
}

export const countFaults = (witnesses: readonly Witness[]): number =>
  witnesses.reduce((sum, { client }) => sum + client.progress.faultsCount, 0);

export type Verdicts = Readonly<Record<FaultKind, number>> & {
  readonly connections: number;
  readonly survived: number;
  readonly replies: number;
};

export function sumVerdicts(results: readonly WitnessResult[]): Verdicts {
  const sum = (pick: (result: ClientResult) => number): number =>
    results.reduce((total, { result }) => total + pick(result), 0);
  return {
    connections: sum(({ connectionsCount }) => connectionsCount),
    survived: sum(({ connectionsSurvived }) => connectionsSurvived),
    replies: sum(({ repliesCount }) => repliesCount),
    lost: sum(({ faultsCount }) => faultsCount.lost),
    duplicated: sum(({ faultsCount }) => faultsCount.duplicated),
    reordered: sum(({ faultsCount }) => faultsCount.reordered),
    broken: sum(({ faultsCount }) => faultsCount.broken),
    wrong: sum(({ faultsCount }) => faultsCount.wrong),
  };
}

export const isFlawless = ({ connections, survived }: Verdicts): boolean => connections === survived;

/** Finds the longest wait for a reply in the interval. */
export function findLongestWait(
  results: readonly WitnessResult[],
  guest: string,
  fromMs: number,
  toMs: number,
): number {
  const waits = results
    .filter((each) => each.guest === guest)
    .flatMap(({ result }) => result.gaps)
    .filter(({ startedAtMs, ms }) => startedAtMs + ms >= fromMs && startedAtMs <= toMs)
    .map(({ ms }) => ms);
  return Math.max(0, ...waits);
}
