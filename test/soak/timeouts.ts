/**
 * The detection timeout changes while the VM runs. That alone must not reboot it. If the primary's agent then dies with its engines,
 * QEMU keeps running, and must confirm no write that the standby lacks.
 */
import { DETECTION_MS } from "../../src/api/fault-tolerance.ts";
import { otherHost, pairHosts } from "../lab/placement.ts";
import { type FaultContext, type InjectedFault, label, sleepRandom, type SoakFault } from "./fault.ts";
import { changeMode } from "./faults.ts";
import { type Restart, waitForOwner } from "./restarts.ts";

const TIMEOUT_MS = 120_000;
/** On each connection. They take longer than an agent needs to read its assignments. */
const WRITES_COUNT = 30;

/** The hosts get the change in any order, one after the other. `undefined` restores the mode's default. */
async function setTimeoutOnBoth(
  { cluster, guest, random }: FaultContext,
  timeoutMs: number | undefined,
): Promise<void> {
  for (const host of random.chance(0.5) ? pairHosts : pairHosts.toReversed()) {
    cluster.setDetectionTimeout(timeoutMs, guest, [host]);
    await sleepRandom(random, [20, 1_500]);
  }
}

async function waitUntilApplied({ cluster, clients }: FaultContext): Promise<void> {
  await clients.waitForProgress(TIMEOUT_MS, WRITES_COUNT);
  await cluster.waitUntilRedundant(TIMEOUT_MS);
}

/** A timeout below the default would cause failovers on a busy host. */
async function raiseTimeout(context: FaultContext): Promise<void> {
  const { cluster, guest, random } = context;
  await setTimeoutOnBoth(context, Math.round(DETECTION_MS[cluster.modeOf(guest)] * (3 + 2 * random.fraction())));
  await waitUntilApplied(context);
}

async function restoreTimeout(context: FaultContext): Promise<void> {
  await setTimeoutOnBoth(context, undefined);
  await waitUntilApplied(context);
}

export const timeoutFaults: Readonly<Record<string, SoakFault>> = {
  changeTimeout: {
    weight: 1,
    duringCopy: false,
    describe: () => "detection timeout raised and lowered",
    inject: async (context) => {
      const atMs = Date.now();
      await raiseTimeout(context);
      return { atMs, heal: () => restoreTimeout(context) };
    },
  },
};

/** Without durable commits, only the output lease and the mirrors' block keep such writes unconfirmed. */
function killAfter(name: string, text: string, change: (context: FaultContext) => Promise<void>): Restart {
  const inject = async (context: FaultContext): Promise<InjectedFault> => {
    const { cluster, guest, primary } = context;
    await change(context);
    const atMs = await cluster.killAgentAndEngines(primary);
    await waitForOwner(context, otherHost(primary));
    const heal = (): void => {
      cluster.setDetectionTimeout(undefined, guest);
      cluster.startAgent(primary);
    };
    return { atMs, heal };
  };
  return {
    weight: 1,
    mode: "HighAvailability",
    durableCommits: false,
    faults: [name, "killPrimaryAgent"],
    describe: (primary) => `${text}, then kill -9 of the agent and its engines on ${label(primary)}, the primary's`,
    inject,
    bootsOn: otherHost,
  };
}

export const timeoutRestarts: Readonly<Record<string, Restart>> = {
  "raiseTimeout+killAgentAndEngines": killAfter("changeTimeout", "detection timeout raised", raiseTimeout),
  "lowerTimeout+killAgentAndEngines": killAfter("changeTimeout", "detection timeout lowered", async (context) => {
    await raiseTimeout(context);
    await setTimeoutOnBoth(context, undefined);
    await context.cluster.waitUntilRedundant(TIMEOUT_MS);
  }),
  // The default timeout of the new mode is longer.
  "lowerLevel+killAgentAndEngines": {
    ...killAfter("lowerLevel", "mode changed to HighAvailability", async ({ cluster, guest }) => {
      await changeMode(cluster, guest, "HighAvailability");
      await cluster.waitUntilRedundant(TIMEOUT_MS);
    }),
    mode: "FaultTolerant",
  },
};
