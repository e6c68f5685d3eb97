/** Faults for a live migration that is halted at a fail point, with the behavior expected during each. */
import { expect } from "@jest/globals";
import { setTimeout as sleep } from "node:timers/promises";
import { type StayReason } from "../../src/lib/stay-reasons.ts";
import { assert, present } from "../../src/lib/assert.ts";
import { type HaltPoint } from "./fail-points.ts";
import { twinrun } from "./kubectl.ts";
import { type MigrationWatch } from "./migration-watch.ts";
import { NodeProcess } from "./node-processes.ts";
import { type OrdinaryMachine, PATIENT_DETECTION_MS } from "./ordinary-machine.ts";
import { type Platform, tenantNamespace } from "./platform.ts";
import { waitUntil } from "./wait-until.ts";
import { type ClusterWitness } from "./witness.ts";

export type MigrationScene = {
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
  readonly strike: (scene: MigrationScene) => Promise<void>;
};

/** Longer than the detection timeout of either side. */
const SILENCE_MS = PATIENT_DETECTION_MS + 2_000;

export const listAgents = ({ lab }: Platform, node: string): NodeProcess[] =>
  NodeProcess.list(lab, node, /src\/main\/agent[.]ts$/);

export const listQuorumReplicas = ({ lab }: Platform): NodeProcess[] =>
  lab.nodeNames.flatMap((node) => NodeProcess.list(lab, node, /src\/main\/quorum[.]ts$/));

/** Kills a node's agent. The kubelet is stopped meanwhile, so that `look` cannot observe the work of a restarted agent. */
async function withoutAgent(
  { platform, release }: MigrationScene,
  node: string,
  look: () => Promise<void>,
): Promise<void> {
  await platform.lab.stopKubelet(node);
  try {
    const agent = present(listAgents(platform, node)[0], `an agent on ${node}`);
    const migrator = present(NodeProcess.list(platform.lab, node, /migrator[.]ts$/)[0], `a migrator on ${node}`);
    await agent.signal("KILL");
    await waitUntil("the migrator has ended with its agent", () => migrator.state === "ended");
    release();
    await look();
  } finally {
    await platform.lab.startKubelet(node);
  }
}

/** All replicas are frozen, so requests get no response, and may be carried out late. */
export async function withoutQuorum(platform: Platform, look: () => Promise<void>): Promise<void> {
  const replicas = listQuorumReplicas(platform);
  assert(replicas.length > 0, "the quorum has replicas");
  await Promise.all(replicas.map((each) => each.signal("STOP")));
  try {
    await look();
  } finally {
    await Promise.all(replicas.map((each) => each.signal("CONT")));
  }
}

export async function withoutPower(
  { platform, release }: MigrationScene,
  node: string,
  look: () => Promise<void>,
): Promise<void> {
  await platform.lab.powerOff(node);
  try {
    release();
    await look();
  } finally {
    await platform.lab.powerOn(node);
  }
}

/** The guest is unresponsive for longer than the target would need to take over. */
export async function expectSilence({ witness }: MigrationScene): Promise<void> {
  await witness.hearNothing(1_000);
  const before = witness.repliesCount;
  await sleep(SILENCE_MS);
  expect(witness.repliesCount).toBe(before);
}

async function expectExplainedWait(scene: MigrationScene, words: RegExp): Promise<void> {
  await expectSilence(scene);
  await scene.watch.waitForReport(
    `a wait with ${words.source}`,
    ({ phase, message = "" }) => phase === "Switch" && words.test(message),
  );
  expect(scene.machine.qemu.state).toBe("frozen");
}

async function killTargetQemu({ machine, release }: MigrationScene): Promise<void> {
  const qemu = present(machine.findQemu(machine.target), "the target's QEMU");
  await qemu.signal("KILL");
  await waitUntil("the target's QEMU has ended", () => qemu.state === "ended");
  release();
}

const waitForStay = ({ watch }: MigrationScene): Promise<unknown> =>
  watch.waitForReport("Stayed", ({ phase }) => phase === "Stayed");

async function cutLinks(scene: MigrationScene): Promise<void> {
  const {
    platform: { lab },
    machine: { source, target },
  } = scene;
  const networks = ["management", "replication"] as const;
  for (const network of networks) {
    lab.cutLink(source, network, target);
  }
  try {
    await scene.witness.hear(); // The guest's writes do not wait for the mirror.
    scene.release();
    await waitForStay(scene);
    await scene.witness.hear();
  } finally {
    for (const network of networks) {
      lab.mendLink(source, network, target);
    }
  }
}

const killSourceAgent = (scene: MigrationScene): Promise<void> =>
  withoutAgent(scene, scene.machine.source, () => scene.witness.hear());

/** The source cannot know whether the target's guest was seen. */
function decideForSource(scene: MigrationScene): Promise<void> {
  const { platform, machine, witness } = scene;
  return withoutPower(scene, machine.target, async () => {
    await expectExplainedWait(scene, /--force-owner/);
    const order = [
      "--force-owner",
      machine.source,
      "--reason",
      "the node has no power",
      "--i-know-the-other-side-is-down",
    ];
    await twinrun(platform, "failover", machine.name, "--namespace", tenantNamespace, ...order, "--yes");
    await witness.hear();
  });
}

/** Faults after which the guest continues in its ordinary VMI. `reason` is the source's report, if only one is valid. */
export const faultsThatKeep: readonly (MigrationFault & { readonly reason?: StayReason })[] = [
  {
    what: "[live-target-qemu-disks] the target's QEMU dies while disks are copied",
    at: "disks",
    strike: killTargetQemu,
    reason: "TargetLost",
  },
  {
    what: "[live-target-qemu-memory] the target's QEMU dies while memory is copied",
    at: "memory",
    strike: killTargetQemu,
    reason: "TargetLost",
  },
  {
    what: "[live-target-agent] the target's agent dies while memory is copied",
    at: "memory",
    strike: (scene) => withoutAgent(scene, scene.machine.target, () => scene.witness.hear()),
    reason: "TargetLost",
  },
  { what: "[live-links-cut] the links fall silent while disks are copied", at: "disks", strike: cutLinks },
  {
    what: "[live-target-qemu-stopped] the target's QEMU dies when the guest has stopped",
    at: "preSwitchover",
    strike: killTargetQemu,
    reason: "TargetLost",
  },
  {
    what: "[live-target-qemu-loaded] the target's QEMU dies when it has everything",
    at: "loaded",
    strike: killTargetQemu,
    reason: "TargetLost",
  },
  {
    what: "[live-target-qemu-granted] the target's QEMU dies after the hand-over",
    at: "granted",
    strike: killTargetQemu,
    reason: "TargetLost",
  },
  {
    what: "[live-source-agent-memory] the source's agent dies while memory is copied",
    at: "memory",
    strike: killSourceAgent,
    reason: "Interrupted",
  },
  {
    what: "[live-source-agent-stopped] the source's agent dies when the guest has stopped",
    at: "preSwitchover",
    strike: killSourceAgent,
    reason: "Interrupted",
  },
  {
    what: "[live-source-agent-loaded] the source's agent dies when the target has everything",
    at: "loaded",
    strike: killSourceAgent,
    reason: "Interrupted",
  },
  {
    what: "[live-source-agent-frozen] the source's agent dies when the source is frozen",
    at: "frozen",
    strike: (scene) => withoutAgent(scene, scene.machine.source, () => expectSilence(scene)),
    reason: "Interrupted",
  },
  {
    what: "[live-target-power] the target's node loses power after the hand-over, and a user decides",
    at: "granted",
    strike: decideForSource,
  },
];

/** After these the guest is protected, and runs at the target. */
export const faultsThatMove: readonly MigrationFault[] = [
  {
    what: "[live-source-agent-granted] the source's agent dies after the hand-over",
    at: "handedOver",
    strike: (scene) =>
      withoutAgent(scene, scene.machine.source, async () => {
        await scene.witness.hear();
        expect(scene.machine.qemu.state).toBe("frozen");
      }),
  },
  {
    // Either side may win when the quorum is back. If the source does, the next attempt moves the guest.
    what: "[live-quorum-switch] the quorum is down during the switch",
    at: "declared",
    strike: (scene) =>
      withoutQuorum(scene.platform, async () => {
        scene.release();
        await expectExplainedWait(scene, /quorum/);
      }),
  },
  {
    what: "[live-source-power-late] the source's node loses power after the target was declared in sync",
    at: "declared",
    strike: (scene) => withoutPower(scene, scene.machine.source, () => scene.witness.hear()),
  },
];
