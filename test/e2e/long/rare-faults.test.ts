/** Rare or slow faults, on a cluster whose quorum has its own etcd. The last one reboots the guest, which is reported. */
import { afterAll, beforeAll, expect, test } from "@jest/globals";
import { setTimeout as sleep } from "node:timers/promises";
import { parseGuestPair } from "../../../src/api/guest-pair.ts";
import type { ProtectedVm } from "../../../src/api/protected-vm.ts";
import { assert, present } from "../../../src/lib/assert.ts";
import { kindOf, type KubeObject } from "../../../src/platform/kube/kube-object.ts";
import { startClient } from "../../lab/clients/client-process.ts";
import { replaceEtcdMember } from "../etcd-member.ts";
import { type Platform, sharePlatform, systemNamespace, tenantNamespace } from "../platform.ts";
import { component, cyclePower, deletePods, rollAgents } from "../cluster-faults.ts";
import { waitUntil } from "../wait-until.ts";
import {
  describeOnCluster,
  type ClusterFault,
  faultMsMax,
  log,
  type FaultContext,
  setUpMsMax,
  testNothingLost,
  ClusterWitness,
} from "../witness.ts";

const guest = "counter";
const address = "10.77.0.62";

const agentsRolled: ClusterFault = {
  what: "all agents are replaced, one node after the other, as an upgrade does it",
  ends: "anywhere",
  inject: async ({ platform }) => {
    await rollAgents(platform, () => Promise.resolve(true));
  },
};

const standbyLostAgain: ClusterFault = {
  what: "the standby's node loses power again while it receives the copy",
  ends: "there",
  inject: async (context) => {
    const { platform, primary, standby } = context;
    await platform.lab.powerOff(standby);
    await sleep(5_000);
    await platform.lab.powerOn(standby);
    await waitForState(context, primary, "syncing");
    await cyclePower(platform, standby);
  },
};

const agentLostAgain: ClusterFault = {
  what: "the agent that runs the guest is killed while the standby receives the copy of an earlier fault",
  ends: "anywhere", // The copy may be complete by the time the agent is dead, and then the standby takes over.
  inject: async (context) => {
    await cyclePower(context.platform, context.standby);
    await waitForState(context, context.primary, "syncing");
    await deletePods(context.platform, component("agent"), context.primary);
  },
};

async function waitForState({ platform, guest: name }: FaultContext, node: string, state: string): Promise<void> {
  const uidGuest = present((await platform.readProtectedVm(name))?.status?.guest, "the guest's name");
  const ref = { kind: kindOf("twinrun.dev/v1alpha1", "GuestPair"), namespace: systemNamespace, name: uidGuest };
  for (;;) {
    const pair = parseGuestPair(await platform.cluster.read(ref), uidGuest);
    if (pair.status?.sides?.some((side) => side.node === node && side.state === state) === true) {
      return;
    }
    await sleep(50);
  }
}

type ApiEvent = KubeObject & {
  readonly reason?: string;
  readonly note?: string;
  readonly regarding?: { readonly kind?: string; readonly name?: string };
};

/** Lists the operator's events for the guest. */
async function listEvents({ cluster }: Platform): Promise<readonly string[]> {
  const { items } = await cluster.list<ApiEvent>(kindOf("events.k8s.io/v1", "Event"), { namespace: tenantNamespace });
  return items
    .filter(({ regarding }) => regarding?.kind === "ProtectedVM" && regarding.name === guest)
    .map(({ reason = "", note = "" }) => `${reason}: ${note}`);
}

const readReady = ({ status }: ProtectedVm): unknown => status?.conditions?.find(({ type }) => type === "Ready");

describeOnCluster(import.meta.filename)("on a cluster, rarely,", () => {
  let platform: Platform;
  let witness: ClusterWitness;

  beforeAll(async () => {
    platform = await sharePlatform({ log });
    const placement = { nodes: ["node-a", "node-b"] };
    witness = await ClusterWitness.start(platform, { name: guest, kind: "busybox", address, placement });
  }, setUpMsMax);

  afterAll(async () => {
    await platform.stop();
  }, faultMsMax);

  test(
    "all agents are replaced, one node after the other, and no node counts as lost for it",
    async () => {
      await witness.injectAndRecover(agentsRolled);
      expect((await listEvents(platform)).filter((line) => /^(Stalled|NotRunning|Reprotecting):/.test(line))).toEqual(
        [],
      );
    },
    faultMsMax,
  );

  test(
    "the API server is down for a minute: the guest keeps running, and its status stays correct",
    async () => {
      const before = await platform.waitUntilReady(guest);
      await platform.lab.stopApiServer();
      const endMs = performance.now() + 60_000;
      while (performance.now() < endMs) {
        await witness.waitForReplies();
      }
      await platform.lab.startApiServer();
      log("the API server is back after a minute");
      // Somewhat longer than Kubernetes considers its nodes NotReady.
      const settledAtMs = performance.now() + 75_000;
      while (performance.now() < settledAtMs) {
        const now = await platform.readProtectedVm(guest);
        assert(now !== undefined, "the ProtectedVM");
        expect(readReady(now)).toEqual(readReady(before));
        const { primary, standby } = before.status ?? {};
        expect(now.status).toMatchObject({ primary, standby: { node: standby?.node, vmi: standby?.vmi } });
        await sleep(500);
      }
      await witness.waitForReplies();
    },
    faultMsMax,
  );

  test.each([standbyLostAgain, agentLostAgain])(
    "$what",
    async (fault) => {
      await witness.injectAndRecover(fault);
    },
    faultMsMax,
  );

  test(
    "a member of the quorum's etcd is lost with its volume and replaced: it counts like the others",
    async () => {
      await replaceEtcdMember(platform, 1);
      log("the member was replaced");
      const context = await witness.readContext();
      // One of the two old members is away with it, wherever they are: the new one has to make up the majority.
      await witness.injectAndRecover({
        what: "a node of the pair loses power after a member of etcd was replaced",
        ends: "elsewhere",
        inject: () => cyclePower(platform, context.primary),
      });
    },
    faultMsMax,
  );

  testNothingLost(() => witness);

  test(
    "both nodes of a pair lose power: the guest reboots on one side only, and that is reported",
    async () => {
      const { primary, standby } = await witness.readContext();
      const earlier = await listEvents(platform);
      await Promise.all([platform.lab.powerOff(primary), platform.lab.powerOff(standby)]);
      await sleep(5_000);
      await Promise.all([platform.lab.powerOn(primary), platform.lab.powerOn(standby)]);
      const isRestart = (line: string): boolean =>
        !earlier.includes(line) && line.startsWith("NotRunning:") && line.includes(primary) && !line.includes(standby);
      log(
        await waitUntil("an event names the node that boots the VM", async () =>
          (await listEvents(platform)).find(isRestart),
        ),
      );
      await platform.waitForProtectedVm(guest, ({ status }) => status?.primary?.node === primary);
      await platform.waitUntilReady(guest, faultMsMax / 2);
      const client = startClient(platform.lab, "counted", {
        host: address,
        connectionsCount: 1,
        thinkMs: 50,
        stallMs: 60_000,
        requestsMax: 50,
        connectTimeoutMs: 120_000,
      });
      expect(await client.result).toMatchObject({ faults: [], connectionsSurvived: 1 });
    },
    faultMsMax,
  );
});
