/**
 * Records runs. Each has a healthy period, a period with one cause at one strength, and a pause until the shop has recovered.
 */
import { withLab } from "../../lab/hosts.ts";
import { provideImage } from "../../lab/images.ts";
import type { Cause } from "./causes.ts";
import { TIMEOUT_MS } from "./pairs.ts";
import { LimitedGroup, startBusyNeighbours } from "./cpu-contention.ts";
import { Recorder } from "./recorder.ts";
import type { Machine, RecordedRound, Strength } from "./recording.ts";
import { openShop, type Shop, USERS_PORT } from "./shop.ts";

export type InjectionPlan = {
  readonly path: string;
  readonly machine: Machine;
  readonly causes: readonly Cause[];
  readonly strengths: readonly Strength[];
  /** Number of injections of each cause at each strength. */
  readonly runsCount: number;
  /** Gets a line for each run, with its users' latency. */
  readonly log: (line: string) => void;
};

type Run = { readonly cause: Cause; readonly strength: Strength };

const HEALTHY_MS = 15_000;
const INJECTED_MS = 17_000;
/** Emulation and the engines' compiler make the first requests slow. */
const WARM_UP_MS = 10_000;
/** Time for a cause's preparation to become the baseline. */
const SETTLE_MS = 3_000;
const REST_STEP_MS = 2_000;
/** A busy machine may have become slower meanwhile, so that the healthy time of before does not come back. */
const REST_STEPS_MAX = 5;
const RECOVERED_FACTOR = 1.4;

export async function recordInjections(plan: InjectionPlan): Promise<void> {
  const { path, machine, log } = plan;
  const image = await provideImage("busybox", log);
  const groups = { qemu: new LimitedGroup("qemu"), engine: new LimitedGroup("engine") };
  await withLab({ log, controlGroups: [groups.qemu.name, groups.engine.name] }, async (lab) => {
    const shop = await openShop(lab, image, groups);
    if (machine === "busy") {
      startBusyNeighbours(lab);
    }
    const users = { host: shop.shop.address, port: USERS_PORT };
    const recorder = new Recorder({ path, machine, cluster: shop.cluster, guests: shop.guests, everyMs: 1_000, users });
    try {
      await recorder.watch(WARM_UP_MS);
      const runs = plan.causes.flatMap((cause) => plan.strengths.map((strength) => ({ cause, strength })));
      for (const run of Array.from({ length: plan.runsCount }, () => runs).flat()) {
        log(await recordRun(shop, recorder, run));
      }
    } finally {
      await recorder.close();
      await shop.cluster.stop();
    }
  });
}

/** Returns a line with the users' latency. */
async function recordRun(shop: Shop, recorder: Recorder, { cause, strength }: Run): Promise<string> {
  const mark = { guest: shop.shop.name, cause: cause.name, strength, expected: cause.expected };
  const amount = cause.amounts[strength];
  const undoPreparation = await cause.prepare?.(shop, amount);
  await recorder.watch(undoPreparation === undefined ? 0 : SETTLE_MS);
  recorder.mark({ phase: "healthy", ...mark });
  const healthyMs = averageUsers(await recorder.watch(HEALTHY_MS));
  const undo = await cause.inject(shop, amount);
  recorder.mark({ phase: "injected", ...mark });
  const injected = await recorder.watch(INJECTED_MS);
  recorder.mark({ phase: "over", ...mark });
  await undo();
  await undoPreparation?.();
  await awaitRecovery(shop, recorder, healthyMs);
  const latencies = `${healthyMs.toFixed(0)} ms healthy, ${averageUsers(injected).toFixed(0)} ms injected`;
  const wasInSync = injected.every(({ guests }) => guests[mark.guest]?.isInSync === true);
  return `${cause.name}, ${strength}: ${latencies}${wasInSync ? "" : "; the shop was not in sync all the time"}`;
}

async function awaitRecovery({ cluster }: Shop, recorder: Recorder, healthyMs: number): Promise<void> {
  await cluster.waitUntilProtected(TIMEOUT_MS);
  for (let step = 0; step < REST_STEPS_MAX; step += 1) {
    // The first round has requests from before this step.
    const rounds = (await recorder.watch(REST_STEP_MS)).slice(1);
    if (averageUsers(rounds) < RECOVERED_FACTOR * healthyMs) {
      return;
    }
  }
}

/** The mean time of the users' requests; NaN if none succeeded. */
function averageUsers(rounds: readonly RecordedRound[]): number {
  const times = rounds.flatMap(({ guests }) => Object.values(guests).flatMap(({ usersMs }) => usersMs));
  return times.reduce((sum, ms) => sum + ms, 0) / times.length;
}
