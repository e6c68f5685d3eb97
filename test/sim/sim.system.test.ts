/** Simulator tests: the protocol passes a few seeds (main.ts runs thousands), and the mutants fail. */
import { describe, expect, test } from "@jest/globals";
import { bootWithoutProof, leaseAtDeclaration, releaseBeforeAck } from "../fixtures/replication/durable-mutants.ts";
import { blackoutCases, planBlackout } from "./blackout.ts";
import { cleanStopCases, planCleanStop } from "./clean-stop.ts";
import { lostContents, planLostContent } from "./lost-content.ts";
import { highAvailabilityMutants, highAvailabilityPlans, mutants, planLossAtDeclaration, plans } from "./mutants.ts";
import { planQuorumLoss, quorumLosses } from "./quorum-loss.ts";
import { type Outcome, PRODUCTION, type Rules, World, type WorldOptions } from "./world.ts";

const SMOKE_SEEDS = 100;
const MUTANT_SEEDS_MAX = 300;
const TIMEOUT_MS = 300_000;

async function findViolation(options: WorldOptions, seeds: number): Promise<Outcome | undefined> {
  for (let seed = 1; seed <= seeds; seed += 1) {
    const outcome = await new World(seed, options).run();
    if (outcome.violation !== undefined) {
      return outcome;
    }
  }
  return undefined;
}

describe("the simulated pair", () => {
  test(
    `everything holds for ${SMOKE_SEEDS} seeds`,
    async () => {
      expect(await findViolation({}, SMOKE_SEEDS)).toBeUndefined();
    },
    TIMEOUT_MS,
  );

  test("the runs cover takeovers, switchovers, both kinds of resync and replies", async () => {
    const seeds = Array.from({ length: SMOKE_SEEDS }, (_, index) => index + 1);
    const outcomes = await Promise.all(seeds.map((seed) => new World(seed).run()));
    const sum = (key: "takeovers" | "switchovers" | "deltas" | "fullCopies" | "replies" | "faults"): number =>
      outcomes.reduce((total, outcome) => total + outcome[key], 0);
    expect(sum("takeovers")).toBeGreaterThan(10);
    expect(sum("switchovers")).toBeGreaterThan(2);
    expect(sum("deltas")).toBeGreaterThan(5);
    expect(sum("fullCopies")).toBeGreaterThan(SMOKE_SEEDS);
    expect(sum("faults")).toBeGreaterThan(2 * SMOKE_SEEDS);
    expect(sum("replies")).toBeGreaterThan(10 * SMOKE_SEEDS);
  });

  test("a seed gives the same run every time", async () => {
    const run = async (): Promise<readonly string[]> => {
      const lines: string[] = [];
      const outcome = await new World(7, { log: (line) => lines.push(line), recordsTraces: true }).run();
      return [...lines, JSON.stringify(outcome)];
    };
    expect(await run()).toEqual(await run());
  });
});

describe("a HighAvailability pair", () => {
  const mode = "HighAvailability";

  test.each([{ changesMode: false }, { changesMode: true }])(
    "all invariants hold, with mode changes: $changesMode",
    async ({ changesMode }) => {
      expect(await findViolation({ mode, changesMode }, SMOKE_SEEDS)).toBeUndefined();
    },
    TIMEOUT_MS,
  );

  test.each(Object.entries(highAvailabilityMutants))(
    "a broken rule is found: %s",
    async (name, rules) => {
      const plan = highAvailabilityPlans[name];
      const options = { mode, rules, ...(plan === undefined ? {} : { plan }) } as const;
      expect((await findViolation(options, MUTANT_SEEDS_MAX))?.violation).toMatch(/SimViolation/);
    },
    TIMEOUT_MS,
  );

  test.each(Object.entries(highAvailabilityPlans))(
    "the production rules pass the same plan: %s",
    async (_, plan) => {
      expect(await findViolation({ mode, plan }, MUTANT_SEEDS_MAX)).toBeUndefined();
    },
    TIMEOUT_MS,
  );
});

describe("the quorum's store", () => {
  test.each(quorumLosses)("is $store ($moment), and no acknowledged write is lost", async (loss) => {
    for (const mode of ["FaultTolerant", "HighAvailability"] as const) {
      expect(await findViolation({ mode, ...planQuorumLoss(loss) }, 2)).toBeUndefined();
    }
  });

  test.each(["lost", "restored"] as const)(
    "is %s, and without generations the newer replica is overwritten",
    async (store) => {
      const step: typeof PRODUCTION.step = (side, event) =>
        PRODUCTION.step(side, event.tag === "started" ? { ...event, generation: undefined } : event);
      const options = { rules: { ...PRODUCTION, step }, ...planQuorumLoss({ store, moment: "bothOff" }) };
      expect((await findViolation(options, 1))?.violation).toMatch(/newer replica on b is overwritten/);
    },
  );
});

test.each(cleanStopCases)("after a clean stop the standby is told to start the VM, and its owner %s", async (owner) => {
  for (const mode of ["FaultTolerant", "HighAvailability"] as const) {
    expect(await findViolation({ mode, ...planCleanStop(owner) }, owner === "races" ? 6 : 2)).toBeUndefined();
  }
});

describe.each(["FaultTolerant", "HighAvailability"] as const)("%s with durable commits", (mode) => {
  test(
    "turned off, all invariants hold",
    async () => {
      expect(await findViolation({ mode, durableCommits: false }, SMOKE_SEEDS)).toBeUndefined();
    },
    TIMEOUT_MS,
  );

  test.each(blackoutCases)(
    "[blackout-simulated] no confirmed commit is lost in a blackout: %s",
    async (blackoutCase) => {
      expect(await findViolation({ mode, ...planBlackout(blackoutCase) }, 4)).toBeUndefined();
    },
  );

  test("[blackout-standby-waits] turned off, the standby waits for the owner after a blackout", async () => {
    expect(await findViolation({ mode, ...planBlackout("isLost", false) }, 2)).toBeUndefined();
  });
});

test.each<[string, Partial<Rules>, WorldOptions, RegExp]>([
  ["an epoch is acknowledged before its sync", { afterSync: ["resumed"] }, {}, /has not synced/],
  [
    "resumed acknowledges epochs that are not synced",
    { afterSync: ["ack"] },
    planBlackout("afterFault"),
    /has not synced/,
  ],
  [
    "a packet passes before the acknowledgement",
    { step: releaseBeforeAck },
    { mode: "HighAvailability" },
    /has not synced/,
  ],
  [
    "the lease begins only at the declaration",
    { step: leaseAtDeclaration },
    { mode: "HighAvailability", plan: planLossAtDeclaration },
    /lacks answered requests/,
  ],
  [
    "a standby boots without durable commits",
    { step: bootWithoutProof },
    planBlackout("isLost", false),
    /boots from a disk that/,
  ],
])(
  "with durable commits a broken rule is found: %s",
  async (_, broken, options, expected) => {
    const rules = { ...PRODUCTION, ...broken };
    const outcome = await findViolation({ ...options, rules }, MUTANT_SEEDS_MAX);
    expect(outcome?.violation).toMatch(expected);
    expect((await new World(outcome?.seed ?? 0, options).run()).violation).toBeUndefined();
  },
  TIMEOUT_MS,
);

describe.each(lostContents)("an owner whose volumes are %s", (content) => {
  test("does not boot, and the VM continues from the other replica", async () => {
    for (const mode of ["FaultTolerant", "HighAvailability"] as const) {
      expect(await findViolation({ mode, ...planLostContent(content) }, 3)).toBeUndefined();
    }
  });

  test("boots if the check is ignored", async () => {
    const step: typeof PRODUCTION.step = (side, event) =>
      PRODUCTION.step(side, event.tag === "volumesChecked" ? { ...event, isUnbootable: false } : event);
    const outcome = await findViolation({ rules: { ...PRODUCTION, step }, ...planLostContent(content) }, 1);
    expect(outcome?.violation).toContain(`runs the guest on volumes that are ${content}`);
  });
});

describe("a broken rule is found", () => {
  test.each(Object.entries(mutants))(
    "%s",
    async (name, rules) => {
      const plan = plans[name];
      const options = plan === undefined ? { rules } : { rules, plan };
      expect((await findViolation(options, MUTANT_SEEDS_MAX))?.violation).toMatch(/SimViolation/);
    },
    TIMEOUT_MS,
  );

  test.each(Object.entries(plans))(
    "the production rules pass the same plan: %s",
    async (_, plan) => {
      expect(await findViolation({ plan }, SMOKE_SEEDS)).toBeUndefined();
    },
    TIMEOUT_MS,
  );

  test("the production rules pass", async () => {
    expect((await new World(1, { rules: PRODUCTION }).run()).violation).toBeUndefined();
  });
});
