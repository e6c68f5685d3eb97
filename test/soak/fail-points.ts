/**
 * Crashes at a named protocol step (fail-point.ts). `trigger` provokes steps that do not occur in steady state. It is
 * chosen so that the pair must survive: the primary's QEMU is never killed while the standby is unavailable.
 */
import { setTimeout as sleep } from "node:timers/promises";
import type { Cluster, GuestView } from "../lab/cluster.ts";
import { otherHost, type PairHost } from "../lab/placement.ts";
import { type SoakFault, label, type FaultContext } from "./fault.ts";

type FailPoint = {
  readonly side: "primary" | "standby";
  readonly steps: readonly string[];
  readonly victims: readonly ("engine" | "guest" | "both")[];
  readonly trigger: Trigger;
};

type Trigger =
  "none" | "standbyLost" | "standbyStarts" | "standbyReturns" | "linksCut" | "switchOver" | "primaryEngineLost";

const failPoints: readonly FailPoint[] = [
  {
    side: "primary",
    steps: ["captured", "releaseOutput", "received"],
    victims: ["engine", "guest", "both"],
    trigger: "none",
  },
  {
    side: "standby",
    steps: ["epochHeld", "commitEpoch", "send"],
    victims: ["engine", "guest", "both"],
    trigger: "none",
  },
  {
    side: "primary",
    steps: ["linkDown", "askQuorum", "quorumAnswered", "openOutput", "beginSync", "copied", "startEpochs"],
    victims: ["engine"],
    trigger: "standbyLost",
  },
  // Every checkpoint passes this step. Arming it before the standby is killed could cause a double fault that is not
  // survivable.
  { side: "primary", steps: ["captured"], victims: ["engine"], trigger: "standbyReturns" },
  {
    side: "standby",
    steps: ["startGuest", "guestReady", "linkUp", "beginReceiving", "epochHeld", "commitEpoch"],
    victims: ["engine", "both"],
    trigger: "standbyStarts",
  },
  { side: "primary", steps: ["linkDown", "askQuorum", "quorumAnswered"], victims: ["engine"], trigger: "linksCut" },
  {
    side: "primary",
    steps: ["switchoverAsked", "captureFinal", "captured", "askQuorum", "quorumAnswered"],
    victims: ["engine", "guest", "both"],
    trigger: "switchOver",
  },
  { side: "standby", steps: ["linkDown", "askQuorum"], victims: ["engine", "both"], trigger: "primaryEngineLost" },
];

/** The steps that do not belong to a checkpoint or to a copy of memory. */
const STEPS_OF_BOTH_MODES: ReadonlySet<string> = new Set([
  ...["linkDown", "askQuorum", "quorumAnswered", "beginSync", "switchoverAsked"],
  ...["startGuest", "guestReady", "linkUp", "beginReceiving"],
]);

const triggerTimeoutMs = 20_000;

function planFailPoint(point: FailPoint, step: string, victim: string): SoakFault {
  return {
    weight: 1,
    mode: STEPS_OF_BOTH_MODES.has(step) ? undefined : "FaultTolerant",
    duringCopy: false,
    describe: (primary) => {
      const host = point.side === "primary" ? primary : otherHost(primary);
      const trigger = point.trigger === "none" ? "" : ` (${triggerDescriptions[point.trigger]})`;
      return `${victim === "both" ? "engine and guest die" : `${victim} dies`} at ${step} of the ${point.side} on ${label(host)}${trigger}`;
    },
    inject: async (context) => {
      const { cluster, guest, primary, random } = context;
      const host = point.side === "primary" ? primary : otherHost(primary);
      const before = await readProcessState(cluster, host, guest);
      const skip = point.trigger === "none" ? random.below(5) : 0;
      const arm = (): Promise<void> => cluster.armFailPoint(host, guest, `${step} ${victim} ${skip}`);
      const atMs = await triggers[point.trigger](context, arm);
      // An engine that was killed to let the victim start counts as well.
      const crashesCount = point.trigger === "standbyStarts" ? 2 : 1;
      const expected = { host, guest, before, victim, crashesCount };
      await waitForCrash(cluster, expected, `${step} of the ${point.side} never came`);
      for (const network of ["replication1", "replication2"] as const) {
        cluster.lab.restoreLink(network);
      }
      return { atMs };
    },
  };
}

const triggerDescriptions: Readonly<Record<Trigger, string>> = {
  none: "",
  standbyLost: "after its standby was killed",
  standbyStarts: "while it restarts",
  standbyReturns: "while its standby comes back",
  linksCut: "after both links were cut",
  switchOver: "during a switchover",
  primaryEngineLost: "after the primary's engine was killed",
};

/** Arms the fail point and provokes it, in reverse order if the victim has yet to start. Returns the time of the fault. */
const triggers: Readonly<Record<Trigger, (context: FaultContext, arm: () => Promise<void>) => Promise<number>>> = {
  none: async (_, arm) => {
    await arm();
    return Date.now();
  },
  standbyLost: async ({ cluster, guest, primary }, arm) => {
    await arm();
    return cluster.killEngine(otherHost(primary), guest);
  },
  standbyStarts: async ({ cluster, guest, primary }, arm) => {
    const atMs = await cluster.killEngine(otherHost(primary), guest);
    await arm();
    return atMs;
  },
  standbyReturns: async ({ cluster, guest, primary }, arm) => {
    const atMs = await cluster.killEngine(otherHost(primary), guest);
    const isAlone = (views: readonly GuestView[]): boolean =>
      views.some(({ name, isProtected }) => name === guest && !isProtected);
    await cluster.waitFor(`${guest} without its standby`, isAlone, triggerTimeoutMs);
    await arm();
    return atMs;
  },
  linksCut: async ({ cluster }, arm) => {
    await arm();
    const atMs = Date.now();
    cluster.lab.cutLink("replication1");
    cluster.lab.cutLink("replication2");
    return atMs;
  },
  switchOver: async ({ cluster, guest, primary }, arm) => {
    await arm();
    const atMs = Date.now();
    void requestSwitchover(cluster, primary, guest);
    return atMs;
  },
  primaryEngineLost: async ({ cluster, guest, primary }, arm) => {
    await arm();
    return cluster.killEngine(primary, guest);
  },
};

/** Retries while the quorum or the standby's uplink is unusable: it may still be returning from the previous fault. */
async function requestSwitchover(cluster: Cluster, host: PairHost, guest: string): Promise<void> {
  const deadlineMs = Date.now() + triggerTimeoutMs;
  const isTooEarly = async (): Promise<boolean> => {
    // The engine may crash before it responds.
    const respond = await cluster.switchOver(host, guest).catch(() => undefined);
    return respond?.accepted === false && /needs the quorum|clients could not reach/.test(respond.message);
  };
  while ((await isTooEarly()) && Date.now() < deadlineMs) {
    await sleep(100);
  }
}

/** Values that change when a process crashes. */
type ProcessState = { readonly engineRestarts: number; readonly qemu: number | null };

async function readProcessState(cluster: Cluster, host: PairHost, guest: string): Promise<ProcessState> {
  const side = (await cluster.readGuest(guest)).sides[host];
  return { engineRestarts: side?.engineRestartsCount ?? 0, qemu: side?.qemu?.pid ?? null };
}

type ExpectedCrash = {
  readonly host: PairHost;
  readonly guest: string;
  readonly before: ProcessState;
  readonly victim: string;
  readonly crashesCount: number;
};

/** A fail point that never fires would look like a pair that survives it. */
async function waitForCrash(cluster: Cluster, expected: ExpectedCrash, message: string): Promise<void> {
  const { host, guest, before, victim, crashesCount } = expected;
  const deadlineMs = Date.now() + triggerTimeoutMs;
  for (;;) {
    const now = await readProcessState(cluster, host, guest);
    const hasFired =
      victim === "guest" ? now.qemu !== before.qemu : now.engineRestarts >= before.engineRestarts + crashesCount;
    if (hasFired && !cluster.isFailPointArmed(host, guest)) {
      return;
    }
    if (Date.now() > deadlineMs) {
      throw new Error(`fail point not reached: ${message}`);
    }
    await sleep(50);
  }
}

export const failPointFaults: Readonly<Record<string, SoakFault>> = Object.fromEntries(
  failPoints.flatMap((point) =>
    point.steps.flatMap((step) =>
      point.victims.map((victim) => [
        ["at", point.side, step, victim, ...(point.trigger === "none" ? [] : [point.trigger])].join("-"),
        planFailPoint(point, step, victim),
      ]),
    ),
  ),
);
