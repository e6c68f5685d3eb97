/**
 * Faults for a live migration that is halted at a fail point, with the behavior expected during each. These need a cluster;
 * test/integration/long/migration-faults.test.ts kills processes at the other points.
 */
import { expect } from "@jest/globals";
import { setTimeout as sleep } from "node:timers/promises";
import type { MigrationAbortReason } from "../../src/lib/migration-abort-reasons.ts";
import { assert, present } from "../../src/lib/assert.ts";
import type { HaltPoint } from "./fail-points.ts";
import { twinrun } from "./kubectl.ts";
import type { MigrationWatch } from "./migration-watch.ts";
import { NodeProcess } from "./node-processes.ts";
import { type OrdinaryMachine, LONG_DETECTION_MS } from "./ordinary-machine.ts";
import { type Platform, tenantNamespace } from "./platform.ts";
import { waitUntil } from "./wait-until.ts";
import type { ClusterWitness } from "./witness.ts";

export type MigrationContext = {
  readonly platform: Platform;
  readonly machine: OrdinaryMachine;
  readonly witness: ClusterWitness;
  readonly watch: MigrationWatch;
  /** Resumes the halted migrator. */
  readonly release: () => void;
};

export type MigrationFault = {
  readonly what: string;
  readonly at: HaltPoint;
  /** Releases the halt, and resolves when the fault has been repaired. */
  readonly inject: (context: MigrationContext) => Promise<void>;
};

/** Longer than the detection timeout of either side. */
const SILENCE_MS = LONG_DETECTION_MS + 2_000;

export const listAgents = ({ lab }: Platform, node: string): NodeProcess[] =>
  NodeProcess.list(lab, node, /src\/main\/agent[.]ts$/);

export const listQuorumReplicas = ({ lab }: Platform): NodeProcess[] =>
  lab.nodeNames.flatMap((node) => NodeProcess.list(lab, node, /src\/main\/quorum[.]ts$/));

export const listEtcdMembers = ({ lab }: Platform): NodeProcess[] =>
  lab.nodeNames.flatMap((node) => NodeProcess.list(lab, node, /^--name=twinrun-etcd-/));

/** All replicas are frozen, so requests get no response, and may be carried out late. */
export async function withoutQuorum(platform: Platform, check: () => Promise<void>): Promise<void> {
  const replicas = listQuorumReplicas(platform);
  assert(replicas.length > 0, "the quorum has replicas");
  await Promise.all(replicas.map((each) => each.signal("STOP")));
  try {
    await check();
  } finally {
    await Promise.all(replicas.map((each) => each.signal("CONT")));
  }
}

export async function withoutPower(
  { platform, release }: MigrationContext,
  node: string,
  check: () => Promise<void>,
): Promise<void> {
  await platform.lab.powerOff(node);
  try {
    release();
    await check();
  } finally {
    await platform.lab.powerOn(node);
  }
}

/** The guest is unresponsive for longer than the target would need to take over. */
export async function expectSilence({ witness }: MigrationContext): Promise<void> {
  await witness.waitForSilence(1_000);
  const before = witness.repliesCount;
  await sleep(SILENCE_MS);
  expect(witness.repliesCount).toBe(before);
}

async function expectExplainedWait(context: MigrationContext, pattern: RegExp): Promise<void> {
  await expectSilence(context);
  await context.watch.waitForReport(
    `a wait with ${pattern.source}`,
    ({ phase, message = "" }) => phase === "Switch" && pattern.test(message),
  );
  expect(context.machine.qemu.state).toBe("frozen");
}

async function killTargetQemu({ machine, release }: MigrationContext): Promise<void> {
  const qemu = present(machine.findQemu(machine.target), "the target's QEMU");
  await qemu.signal("KILL");
  await waitUntil("the target's QEMU has ended", () => qemu.state === "ended");
  release();
}

/** The source cannot know whether the target's guest was seen. */
function decideForSource(context: MigrationContext): Promise<void> {
  const { platform, machine, witness } = context;
  return withoutPower(context, machine.target, async () => {
    await expectExplainedWait(context, /--force-owner/);
    const flags = [
      "--force-owner",
      machine.source,
      "--reason",
      "the node has no power",
      "--i-know-the-other-side-is-down",
    ];
    await twinrun(platform, "failover", machine.name, "--namespace", tenantNamespace, ...flags, "--yes");
    await witness.waitForReplies();
  });
}

/** Faults after which the guest continues in its ordinary VMI. `reason` is the source's report, if only one is valid. */
export const faultsEndingAtSource: readonly (MigrationFault & { readonly reason?: MigrationAbortReason })[] = [
  {
    what: "[live-target-qemu-granted] the target's QEMU dies after the hand-over",
    at: "granted",
    inject: killTargetQemu,
    reason: "TargetLost",
  },
  {
    what: "[live-target-power] the target's node loses power after the hand-over, and a user decides",
    at: "granted",
    inject: decideForSource,
  },
];

/** After these the guest is protected, and runs at the target. */
export const faultsEndingAtTarget: readonly MigrationFault[] = [
  {
    // Either side may win when the quorum is back. If the source does, the next attempt moves the guest.
    what: "[live-quorum-switch] the quorum is down during the switch",
    at: "declared",
    inject: (context) =>
      withoutQuorum(context.platform, async () => {
        context.release();
        await expectExplainedWait(context, /quorum/);
      }),
  },
  {
    what: "[live-source-power-late] the source's node loses power after the target was declared in sync",
    at: "declared",
    inject: (context) => withoutPower(context, context.machine.source, () => context.witness.waitForReplies()),
  },
];
