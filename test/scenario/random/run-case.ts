/** Runs a test case. Afterwards all faults end, a person does what the status requests, and the VM has to settle as requested. */
import { messageOf } from "../../../src/lib/failure.ts";
import type { Volume } from "../volumes.ts";
import type { Setup, TestCase } from "./cases.ts";
import type { Violation } from "./oracle.ts";
import { World } from "./world.ts";

const ROUND_SECONDS = 5;
const ROUNDS_MAX = 32;
/** Stalled conditions that advise an override. */
const NEEDS_OVERRIDE = ["VolumeLost", "GenerationConflict"];

export async function runCase({ setup, steps }: TestCase): Promise<World> {
  const world = await World.create(setup);
  const { oracle } = world;
  const { bootsCount } = oracle;
  try {
    for (const step of steps) {
      await world.play(step);
    }
    await settle(world);
  } catch (error) {
    oracle.report("exception", messageOf(error));
  }
  if (setup.isOnline === true && oracle.bootsCount > bootsCount) {
    oracle.report("reboot", "an online operation has cost the VM its memory");
  }
  return world;
}

async function settle(world: World): Promise<void> {
  let calmRounds = 0;
  for (let round = 1; calmRounds < 3 && round <= ROUNDS_MAX && world.oracle.violations.length === 0; round += 1) {
    await world.play(
      `heal; ${round % 4 === 0 ? listRemedies(world, round).join(";") : "wait 0"}; wait ${ROUND_SECONDS}`,
    );
    calmRounds = findUnsettled(world) === undefined ? calmRounds + 1 : 0;
  }
  const violation = findUnsettled(world) ?? findWrongPower(world);
  const [machine] = world.scenario.cluster.listKind("VirtualMachine");
  if (machine !== undefined && world.vm === undefined) {
    world.oracle.checkReleased(machine);
  }
  if (violation !== undefined && world.oracle.violations.length === 0) {
    world.oracle.report(violation.kind, violation.message);
  }
}

function listRemedies(world: World, round: number): readonly string[] {
  const stalled = world.findCondition("Stalled");
  const [best] = listCopies(world);
  const progress = world.findCondition("Reconciling")?.message ?? "";
  const remedies = [
    [progress.includes("twinrun faults clear"), "annotate db twinrun.dev/clear-faults all"],
    [progress.includes("twinrun switchover"), "annotate db twinrun.dev/switchover-to S"],
    [world.vm?.spec.failover.reprotect === "Manual", 'spec db {"failover":{"reprotect":"Automatic"}}'],
    [
      stalled?.status === "True" && NEEDS_OVERRIDE.includes(stalled.reason) && best !== undefined,
      `override ${best ?? ""}`,
    ],
    [world.isDeleted && describeStatus(world).includes("retired release"), "release"],
    // Some retries come after minutes.
    [round > 12, "skip 200"],
  ] as const;
  return ["wait 0", ...remedies.flatMap(([isNeeded, command]) => (isNeeded ? [command] : []))];
}

/** The nodes and retired claims that have a complete copy which its engine would recognize, the newest first. */
function listCopies({ scenario: { agents, cluster }, pair, vm }: World): readonly string[] {
  const existing = cluster.volumes.list();
  const retired = (vm?.status?.retiredVolumes ?? []).filter(({ reason }) => reason !== "Detached");
  const copies = [
    ...(pair?.spec.sides ?? []).map(({ node, vmi }) => {
      const { volumes } = agents.replicaOf(pair?.spec.guest ?? "", node);
      const isReplaced = retired.some(({ uid, replica }) => replica !== vmi.name && uid === volumes[0]?.uid);
      return { target: node, node, volumes: isReplaced ? [] : volumes };
    }),
    ...retired.map(({ claim, replica, node }) => ({
      target: claim,
      node,
      volumes: existing.filter(({ uid }) => retired.some((each) => each.replica === replica && each.uid === uid)),
    })),
  ];
  const isUsable = (volume: Volume, node = ""): boolean =>
    existing.includes(volume) &&
    volume.content.mixedBy === undefined &&
    (volume.content.write?.number ?? 0) > 0 &&
    // A resync marks its target before the first write.
    volume.record?.stored.state === "Consistent" &&
    volume.record.stored.replica.endsWith(`@${node}`);
  const ageOf = ([first]: readonly Volume[]): number => -(first?.content.write?.number ?? 0);
  return copies
    .filter(({ volumes, node }) => volumes.length > 0 && volumes.every((volume) => isUsable(volume, node)))
    .toSorted((left, right) => ageOf(left.volumes) - ageOf(right.volumes))
    .map(({ target }) => target);
}

function describeStatus(world: World): string {
  const [ready, stalled] = [world.findCondition("Ready"), world.findCondition("Stalled")];
  const placement = world.findCondition("PlacementMet");
  const misplaced = placement?.status === "False" ? placement : undefined;
  return [ready?.status === "True" ? undefined : ready, stalled?.status === "True" ? stalled : undefined, misplaced]
    .flatMap((condition) => (condition === undefined ? [] : [`${condition.reason}: ${condition.message}`]))
    .join(" | ");
}

/** The faults have destroyed every copy, and the status says that a person has to act. */
const isLostForGood = (world: World): boolean =>
  world.oracle.running === undefined &&
  world.findCondition("Stalled")?.status === "True" &&
  (world.hasLostObjects || listCopies(world).length === 0);

function findUnsettled(world: World): Violation | undefined {
  const kind = world.vm === undefined || isLostForGood(world) ? undefined : findUnsettledKind(world);
  return kind === undefined ? undefined : { kind, message: describeStatus(world) };
}

function findUnsettledKind(world: World): string | undefined {
  if (world.isDeleted) {
    // These deletions wait for a person, and say so.
    return /run kubectl twinrun start|copy the disks yourself/.test(describeStatus(world))
      ? undefined
      : "deletion hangs";
  }
  return Object.entries({ ...checkRequests(world), ...checkRunState(world) }).find(([, holds]) => holds)?.[0];
}

function checkRequests({ vm }: World): Readonly<Record<string, boolean>> {
  const { hardware, snapshots, volumeRelease } = vm?.status ?? {};
  return {
    "snapshot request hangs": !["Succeeded", "Failed"].includes(snapshots?.request?.phase ?? "Succeeded"),
    "resize hangs": ["Restarting", "RollingBack"].includes(hardware?.phase ?? ""),
    "release hangs": volumeRelease?.phase === "Deleting",
  };
}

function checkRunState(world: World): Readonly<Record<string, boolean>> {
  const { power, hardware } = world.vm?.status ?? {};
  const [isRunning, isStopped] = [world.oracle.running !== undefined, power?.phase === "Stopped"];
  return {
    "runs while Stopped": isStopped && isRunning,
    "stop hangs": !isStopped && world.vm?.spec.runState === "Stopped",
    "stays down": !isStopped && !isRunning,
    "stays unprotected": !isStopped && !world.isReady,
    "move hangs": !isStopped && world.findCondition("PlacementMet")?.status === "False",
    "growth hangs": !isStopped && hardware?.phase === "Growing",
  };
}

function findWrongPower(world: World): Violation | undefined {
  const { intent, vm, setup, oracle } = world;
  const hasNoMachine = vm === undefined && ["template", "claim"].includes(setup.source);
  const isAsRequested = (intent === "running") === (oracle.running !== undefined);
  return intent === undefined || hasNoMachine || isAsRequested || isLostForGood(world)
    ? undefined
    : { kind: `is not ${intent} as requested`, message: vm?.status?.power?.message ?? describeStatus(world) };
}

/** Removes the steps and options that a violation of this kind does not need. */
export async function reduceCase(testCase: TestCase, kind: string): Promise<TestCase> {
  let reduced = testCase;
  const tryCase = async (candidate: TestCase): Promise<void> => {
    reduced = (await runCase(candidate)).oracle.violations[0]?.kind === kind ? candidate : reduced;
  };
  for (let index = testCase.steps.length - 1; index >= 0; index -= 1) {
    await tryCase({ ...reduced, steps: reduced.steps.toSpliced(index, 1) });
  }
  for (const option of Object.keys(testCase.setup).filter((each) => each !== "source")) {
    const { [option as keyof Setup]: value, ...setup } = reduced.setup;
    const isDefault = [false, 0, 2, "FaultTolerant"].includes(value ?? false);
    if (isDefault) {
      reduced = { ...reduced, setup: setup as Setup };
    } else {
      await tryCase({ ...reduced, setup: setup as Setup });
    }
  }
  return reduced;
}
