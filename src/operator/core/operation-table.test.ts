/** The holds of the table. Few scenarios have two operations in one pass, so each pass is planned again under a hold. */
import { expect, test } from "@jest/globals";
import type { Setup } from "../../../test/scenario/random/cases.ts";
import { World } from "../../../test/scenario/random/world.ts";
import { viewPair } from "../../cluster/core/guest/pair-view.ts";
import type { Observed, Plan } from "../../cluster/core/guest/plan-types.ts";
import type { Hold, Outcome, PairPass } from "../../cluster/core/operation.ts";
import { findAnyContext } from "../../cluster/core/sides/pinned-context.ts";
import { PROTECTION } from "./operation-table.ts";
import { planProtectedVm, runPairOperations } from "./protected-vm.ts";

type Case = {
  readonly what: string;
  readonly setup: Setup;
  readonly steps: string;
  /** What a deletion, or an operation that the same holds stop, would have decided. */
  readonly given?: Outcome;
  readonly acts: (pass: PairPass) => boolean;
  readonly holds: readonly Hold[];
};

const NO_MOVES: readonly Hold[] = ["deletion", "shutdown", "override", "doubt"];
const template: Setup = { source: "template", nodesCount: 3 };
const OTHER_CLASS = 'spec db {"storage":{"second":{"storageClassName":"nvme"}}}; wait 1';
const OVERRIDE = "power S off; wait 6; power P off; power S on; wait 8; override S; wait 10; power P on; wait 10";
const step = { tag: "switchover", reason: "a test" } as const;

const CASES: readonly Case[] = [
  {
    what: "a move to other volumes",
    setup: template,
    steps: OTHER_CLASS,
    acts: ({ move }) => move.successor !== undefined,
    holds: NO_MOVES,
  },
  {
    what: "a turn",
    setup: template,
    steps: "move S; wait 1",
    acts: ({ notes }) => notes.turnAt !== undefined,
    holds: NO_MOVES,
  },
  {
    what: "a planned switchover",
    setup: template,
    steps: "move P; wait 4",
    given: { step },
    acts: ({ switchover }) => switchover !== undefined,
    holds: NO_MOVES,
  },
  {
    what: "a lost standby's replacement",
    setup: template,
    steps: "power S off; wait 5; skip 120; wait 5",
    acts: ({ replacement }) => replacement !== undefined,
    holds: NO_MOVES,
  },
  {
    what: "a user's switchover",
    setup: template,
    steps: "annotate db twinrun.dev/switchover-to S; wait 1",
    acts: ({ rolePlan, view }) => rolePlan.roles.term > view.pair.spec.roles.term,
    holds: ["stop", "override"],
  },
  {
    what: "an override",
    setup: { source: "template" },
    steps: OVERRIDE,
    acts: ({ rolePlan }) => rolePlan.override !== undefined,
    holds: ["stop"],
  },
  {
    what: "the exchange of an override's loser",
    setup: { source: "template" },
    steps: OVERRIDE,
    acts: ({ move }) => move.isStandIn === true,
    holds: ["stop", "override"],
  },
  {
    what: "a handover of claims",
    setup: { source: "adopted", nodesCount: 3 },
    steps: 'spec db {"placement":{"nodeSelector":null,"nodes":["node-b","node-c"]}}; wait 25',
    given: { holds: ["deletion"], handBack: { node: "node-c" } },
    acts: ({ move }) => move.retiredNode === "node-c",
    holds: ["stop", "override"],
  },
];

test.each(CASES)("$what waits for each of $holds", async ({ setup, steps, given = {}, acts, holds }) => {
  const world = await World.create(setup);
  const heldBy: (readonly Hold[])[] = [];
  const plan = (observed: Observed): Plan => {
    const view = observed.pair && viewPair(observed, observed.pair);
    const context = view && findAnyContext(observed, view);
    const actsDespite = (...more: readonly Hold[]): boolean =>
      view !== undefined &&
      context !== undefined &&
      acts(runPairOperations(PROTECTION, context, view, { ...given, holds: [...(given.holds ?? []), ...more] }));
    if (actsDespite()) {
      heldBy.push(holds.filter((hold) => !actsDespite(hold)));
    }
    return planProtectedVm(observed);
  };
  world.scenario.plan = plan;
  await world.play(`operator on; ${steps}`);
  expect(new Set(heldBy.map(String))).toEqual(new Set([String(holds)]));
});
