/** Power commands, and the restarts that need no command. */
import assert from "node:assert/strict";
import { readText } from "../../../src/lib/json-merge.ts";
import type { Case, CaseContext } from "../case.ts";
import { skipUnless } from "../skip.ts";

async function listVmiUids({ vm }: CaseContext): Promise<readonly (string | undefined)[]> {
  const status = await vm.waitUntilProtected();
  return [await vm.readVmiUid(status, "primary"), await vm.readVmiUid(status, "standby")];
}

async function requireResetRoute({ commands }: CaseContext): Promise<void> {
  const [kubevirt] = await commands.list("kubevirts --all-namespaces");
  const version = readText(kubevirt, "status", "observedKubeVirtVersion") ?? "";
  skipUnless(!version.startsWith("v1.4."), `KubeVirt ${version} cannot reset a VM`);
}

export const powerCases: readonly Case[] = [
  {
    name: "pause",
    description: "Pause and resume",
    run: async ({ vm, guest, commands }: CaseContext): Promise<void> => {
      await vm.provide();
      await vm.expectConnectionKept("there", async () => {
        try {
          await vm.twinrun("pause");
          await commands.wait(async () => (guest.check().waitsMs > 3_000 ? undefined : "the VM has just replied"), 20);
        } finally {
          await vm.twinrun("resume");
        }
      });
    },
  },
  {
    name: "reset",
    description: "Reset a hung and a healthy guest OS in its pods",
    run: async (context: CaseContext): Promise<void> => {
      const { vm, guest } = context;
      await requireResetRoute(context);
      await vm.provideWithControl();
      const before = await listVmiUids(context);
      await vm.expectBoot(async () => {
        await guest.send("lockup");
        assert.equal(await guest.send("boot"), "", "the guest OS does not hang");
        await vm.twinrun("reset", "--yes");
      });
      // With a hung guest agent, KubeVirt's call may time out. This one is answered.
      await vm.expectBoot(() => vm.twinrun("reset", "--yes"));
      assert.deepEqual(await listVmiUids(context), before);
    },
  },
  {
    name: "restart",
    description: "Restart in new pods",
    run: async (context: CaseContext): Promise<void> => {
      const { vm } = context;
      await vm.provideWithControl();
      const before = await listVmiUids(context);
      await vm.expectBoot(() => vm.twinrun("restart", "--yes"));
      assert(!(await listVmiUids(context)).some((uid) => before.includes(uid)), "a VMI was not replaced");
    },
  },
  {
    name: "stop",
    description: "Stop and start",
    run: async ({ vm, guest }: CaseContext): Promise<void> => {
      const { primary } = await vm.provideWithControl();
      await vm.expectBoot(async () => {
        await vm.twinrun("stop", "--yes");
        assert.equal(await guest.send("boot"), "", "the stopped VM replies");
        await vm.twinrun("start");
      });
      assert.equal((await vm.waitUntilProtected()).primary?.node, primary?.node);
    },
  },
  {
    name: "power-off",
    description: "Start again after the guest OS has powered off, with the run strategy Always",
    run: async ({ vm, guest }: CaseContext): Promise<void> => {
      await vm.provideWithControl();
      await vm.patch("protectedvm", { spec: { runStrategy: "Always" } });
      const { primary } = await vm.waitUntilProtected();
      await vm.expectBoot(() => guest.send("poweroff"));
      assert.equal((await vm.waitUntilProtected()).primary?.node, primary?.node);
    },
  },
];

export const liveness: Case = {
  name: "liveness",
  description: "Reset a hung guest OS when its liveness probe fails",
  run: async (context) => {
    const { vm, guest, settings } = context;
    await requireResetRoute(context);
    await vm.provideWithControl("adopted");
    skipUnless((await guest.query("agent")) === "yes", "the guest OS runs no guest agent");
    const livenessProbe = {
      guestAgentPing: {},
      initialDelaySeconds: settings.bootSeconds,
      periodSeconds: 5,
      timeoutSeconds: 5,
    };
    const resetsCount = await vm.countEvents("LivenessProbeFailed");
    await vm.patch("vm", { spec: { template: { spec: { startStrategy: null, livenessProbe } } } });
    await vm.expectBoot(() => vm.twinrun("restart", "--force --yes"));
    const before = await listVmiUids(context);
    // A probe that fails on a healthy guest OS would reset it within this time.
    const provenAtMs = Date.now() + (settings.bootSeconds + 40) * 1_000;
    while (Date.now() < provenAtMs) {
      context.commands.throwIfInterrupted();
      await guest.waitForReplies();
    }
    await vm.expectBoot(() => guest.send("lockup"));
    assert.deepEqual(await listVmiUids(context), before);
    assert.equal(await vm.countEvents("LivenessProbeFailed"), resetsCount + 1, "the probe did not fail exactly once");
  },
};
