/** Engines on a pair store: one test for each row and witness of the table "What survives" in docs/guides/two-servers.md. */
import { describe, expect, test } from "@jest/globals";
import { present } from "../../src/lib/assert.ts";
import { isRetired } from "../../src/replication/core/generation-conflict.ts";
import type { WitnessKind } from "../../src/replication/core/pair-store-report.ts";
import type { FaultName } from "./faults.ts";
import type { SimHost } from "./host.ts";
import { peerOf } from "./network.ts";
import type { SimPairStore } from "./pair-store.ts";
import { createSteps, selectNewerReplica } from "./quorum-loss.ts";
import { World } from "./world.ts";

const SEEDS = { quorum: 1, s3: 2, none: 3 };
/** Longer than any script, whose end heals the faults. */
const LASTING_MS = 600_000;
/** Longer than the servers wait for a witness, and than they wait for each other. */
const SETTLE_MS = 15_000;

type Scene = ReturnType<typeof createSteps> & {
  readonly world: World;
  readonly store: SimPairStore;
  readonly hasWitness: boolean;
  readonly primary: SimHost;
  readonly standby: SimHost;
  readonly fail: (fault: FaultName, host?: SimHost) => void;
  readonly expectReplies: () => Promise<void>;
  readonly expectNoReplies: () => Promise<void>;
};

function createScene(world: World): Scene {
  const { client, checks, faults, hosts, quorum } = world;
  const steps = createSteps(world);
  const primary = quorum.record?.owner === "a" ? hosts.a : hosts.b;
  return {
    ...steps,
    world,
    store: present(world.pairStore, "a pair store"),
    hasWitness: world.pairStore?.witnesses.a.kind !== "none",
    primary,
    standby: hosts[peerOf(primary.node)],
    fail: (fault, host = primary) => faults.apply(fault, host.node, LASTING_MS),
    expectReplies: () => {
      const { repliesCount } = client;
      return steps.until("the client gets replies", () => client.repliesCount > repliesCount + 10);
    },
    expectNoReplies: async () => {
      await steps.pass(100);
      const { repliesCount } = client;
      await steps.pass(SETTLE_MS);
      checks.expect(client.repliesCount === repliesCount, "the client gets replies");
    },
  };
}

type Case = {
  /** The row of the table. */
  readonly failure: string;
  readonly outcome: string;
  /** Default: all. */
  readonly kinds?: readonly WitnessKind[];
  /** The VM loses its memory. */
  readonly boots?: true;
  readonly script: (scene: Scene) => Promise<void>;
};

const withWitness = ["quorum", "s3"] as const;

const listCasesOf = (role: "primary" | "standby"): Case[] => [
  {
    failure: "Either server loses power",
    outcome: `the VM continues without the ${role}`,
    script: async (scene) => {
      scene.fail("powerLost", scene[role]);
      await scene.expectReplies();
    },
  },
  ...[520, 2_000].map((ms): Case => ({
    failure: "Either server loses power",
    outcome: `the VM continues without the ${role}, although each write of the store takes ${ms} ms`,
    script: async (scene) => {
      Object.assign(scene.store.slowDiskMs, { a: ms, b: ms });
      scene.fail("powerLost", scene[role]);
      await scene.expectReplies();
    },
  })),
  {
    failure: "Either server hangs",
    outcome: `the VM continues without the ${role}`,
    script: async (scene) => {
      scene.fail("engineFrozen", scene[role]);
      scene.fail("storeFrozen", scene[role]);
      await scene.expectReplies();
    },
  },
  ...(["qemuKilled", "engineKilled"] as const).map((fault): Case => ({
    failure: "The witness is down, and a QEMU or engine fails",
    outcome: `the VM continues after ${fault} of the ${role}`,
    script: async (scene) => {
      scene.fail("quorumDown");
      scene.fail(fault, scene[role]);
      await scene.expectReplies();
    },
  })),
  {
    failure: "The witness is down, and later a server fails",
    outcome: `without the ${role}, the VM waits only if that server was deciding alone`,
    script: async (scene) => {
      scene.fail("quorumDown");
      await scene.pass(SETTLE_MS);
      scene.fail("powerLost", scene[role]);
      await (role === "primary" && scene.hasWitness ? scene.expectNoReplies() : scene.expectReplies());
    },
  },
  {
    failure: "The witness is down, and later a server fails",
    outcome: `the VM continues after a planned shutdown of the ${role}`,
    script: async (scene) => {
      const { node } = scene[role];
      scene.fail("quorumDown");
      await scene.pass(SETTLE_MS);
      scene.store.restart(node);
      await scene.until("the server has exited", () => scene.store.findProcess(node) === undefined);
      scene.fail("powerLost", scene[role]);
      await scene.expectReplies();
    },
  },
  {
    failure: "The witness and a server fail together",
    outcome: `without the ${role}, the VM waits for the witness, if there is one`,
    script: async (scene) => {
      scene.fail("quorumDown");
      scene.fail("powerLost", scene[role]);
      await (scene.hasWitness ? scene.expectNoReplies() : scene.expectReplies());
      scene.world.quorum.isUp = true;
      await scene.expectReplies();
    },
  },
];

/** The lost server has confirmed writes that the override discards. Its return must neither pause the VM nor destroy them. */
async function overrideAndReturn(scene: Scene, lost: SimHost): Promise<void> {
  const { world, store, until, pass } = scene;
  const survivor = world.hosts[peerOf(lost.node)];
  const runsAlone = ({ engine, guest }: SimHost): boolean => engine?.state === "alone" && guest?.isRunning === true;
  world.checks.recordStoreLoss(lost.node);
  store.isForked = true;
  survivor.quorumPath.to = survivor.quorumPath.from = false;
  world.faults.apply("allLinksCut", lost.node, SETTLE_MS);
  await until("one server runs the VM alone", () => runsAlone(lost));
  scene.fail("powerLost", lost);
  await pass(SETTLE_MS);
  store.force(survivor.node);
  await until("the other server runs the VM", () => runsAlone(survivor));
  survivor.quorumPath.to = survivor.quorumPath.from = true;
  lost.powerOn();
  await pass(SETTLE_MS);
  world.checks.expect(runsAlone(survivor), "the VM is paused");
  world.checks.expect(lost.engine !== undefined && isRetired(lost.engine.side), "the lost replica is not retired");
  lost.engine?.releaseVolumes();
}

const listOverridesOf = (role: "primary" | "standby"): Case[] => [
  {
    failure: "The witness and a server fail together",
    outcome: `the VM continues after an override, and the ${role} is resynced when it returns`,
    kinds: withWitness,
    script: async (scene) => {
      scene.fail("quorumDown");
      scene.fail("powerLost", scene[role]);
      await scene.expectNoReplies();
      scene.store.force(peerOf(scene[role].node));
      await scene.expectReplies();
    },
  },
  {
    failure: "All links between the servers fail",
    outcome: `a ${role} that ran alone and was lost is retired when it returns after an override`,
    kinds: withWitness,
    script: (scene) => overrideAndReturn(scene, scene[role]),
  },
];

const cases: readonly Case[] = [
  ...listCasesOf("primary"),
  ...listCasesOf("standby"),
  {
    failure: "The primary's client cable is pulled",
    outcome: "the VM continues on the other server",
    script: async ({ primary, fail, expectReplies }) => {
      primary.clientPath.to = primary.clientPath.from = false;
      // The agent's response to a failed uplink.
      fail("impaired");
      fail("switchover");
      await expectReplies();
    },
  },
  {
    failure: "One link between the servers fails",
    outcome: "the VM stays protected",
    script: async ({ world, fail, pass }) => {
      fail("linkCut");
      await pass(SETTLE_MS);
      world.checks.expect(world.isProtected(), "the VM is not protected");
    },
  },
  {
    failure: "All links between the servers fail",
    outcome: "the VM continues on one server",
    kinds: withWitness,
    script: async ({ fail, expectReplies }) => {
      fail("allLinksCut");
      await expectReplies();
    },
  },
  {
    failure: "All links between the servers fail",
    outcome: "split brain, and both disks stay until a person chooses",
    kinds: ["none"],
    script: async ({ world, store, primary, standby, until, pass }) => {
      world.checks.staleNode = primary.node;
      store.isForked = true;
      world.faults.apply("allLinksCut", primary.node, 8_000);
      await until("both run the VM", () => [primary, standby].every(({ engine }) => engine?.state === "alone"));
      world.checks.recordStoreLoss(primary.node);
      await pass(SETTLE_MS);
      world.checks.expect(store.isRedundant, "the servers have not paired again");
      await selectNewerReplica(world, standby, true);
    },
  },
  ...listOverridesOf("primary"),
  ...listOverridesOf("standby"),
  {
    failure: "Both servers lose power and return",
    outcome: "the VM boots while the witness is down",
    boots: true,
    script: async ({ fail, primary, standby, expectReplies }) => {
      fail("quorumDown");
      [primary, standby].forEach((host) => fail("powerLost", host));
      [primary, standby].forEach((host) => host.powerOn());
      await expectReplies();
    },
  },
  {
    failure: "One server is dead, and later the other reboots",
    outcome: "the VM boots while the witness is down",
    boots: true,
    script: async ({ fail, primary, standby, expectReplies }) => {
      fail("powerLost", primary);
      await expectReplies();
      fail("quorumDown");
      fail("powerLost", standby);
      standby.powerOn();
      await expectReplies();
    },
  },
  {
    failure: "Both lose power, and only the control plane's server returns",
    outcome: "the VM boots on its primary, without a witness only after an override",
    boots: true,
    script: async ({ fail, store, hasWitness, primary, standby, expectReplies, expectNoReplies }) => {
      [primary, standby].forEach((host) => fail("powerLost", host));
      primary.powerOn();
      if (!hasWitness) {
        await expectNoReplies();
        store.force(primary.node);
      }
      await expectReplies();
    },
  },
];

describe.each([...withWitness, "none"] as const)("witness %s", (witness) => {
  const applicable = cases.filter(({ kinds }) => kinds?.includes(witness) ?? true);

  // The simulator checks throughout that no reply is lost, and at the end that the VM is protected again.
  test.each(applicable)("$failure: $outcome", async ({ script, boots = false }) => {
    const { violation, coldBoots } = await new World(SEEDS[witness], {
      witness,
      script: async (world) => {
        const isReady = (): boolean => world.isProtected() && world.client.repliesCount > 0;
        await createSteps(world).until("the VM is protected", isReady);
        await script(createScene(world));
      },
    }).run();
    expect(violation).toBeUndefined();
    expect(coldBoots > 0).toBe(boots);
  });
});
