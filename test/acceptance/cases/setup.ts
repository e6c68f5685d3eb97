/** Cases for the installation itself. */
import assert from "node:assert/strict";
import type { Case } from "../case.ts";
import { skipUnless } from "../skip.ts";

const SMOKE_STEPS = "Protect Write Verify Failover Read ProtectAgain VerifyAgain Pause Resume Tracking Cleanup".split(
  " ",
);

export const install: Case = {
  name: "install",
  description: "Install the chart",
  run: async ({ installation, commands }) => {
    skipUnless(!(await installation.exists()), "Twinrun is installed already");
    await installation.provide();
    await commands.show("kubectl twinrun version");
  },
};

export const smokeTest: Case = {
  name: "smoke-test",
  description: "Run doctor's smoke test",
  run: async ({ commands, manifest, vm }) => {
    await vm.prepare();
    const listVms = (): Promise<string> =>
      commands.read(
        `kubectl get protectedvms,vmi ${vm.scope} --output name && kubectl get guestpairs -A --output name`,
      );
    const before = await listVms();
    const flags = `${vm.scope} ${manifest.formatPlacement()} --output wide ${commands.timeoutFlag}`;
    const output = await commands.show(`kubectl twinrun doctor --smoke-test ${flags}`);
    const unproven = SMOKE_STEPS.filter((step) => !new RegExp(`ok +${step}:`).test(output));
    assert(unproven.length === 0, `these steps are not ok: ${unproven.join(", ")}`);
    assert.equal(await listVms(), before);
  },
};

export const uninstall: Case = {
  name: "uninstall",
  description: "Uninstall the chart, while a VM that was released keeps its connection",
  run: async ({ settings, installation, commands, manifest, vm, guest }) => {
    skipUnless(!settings.skipsCleanup || settings.cases.includes("uninstall"), "KEEP=1 retains the installation");
    skipUnless(await installation.isOwn(), "the suite has not installed Twinrun");
    const others = await installation.listOtherVms(manifest);
    skipUnless(others.length === 0, `Twinrun protects other VMs: ${others.join(", ")}`);
    if ((await vm.read()) !== undefined) {
      await vm.remove();
      skipUnless((await vm.read()) === undefined, `Twinrun protects ${manifest.name}, which the suite has not created`);
    }
    await commands.show(`helm uninstall twinrun --namespace twinrun --wait ${commands.timeoutFlag}`);
    await commands.wait(async () => {
      const left = await commands.read("kubectl get pods,guestpairs --namespace twinrun --output name");
      return left === "" ? undefined : `these remain: ${left.replaceAll("\n", ", ")}`;
    });
    if (guest.isConnected) {
      await guest.waitForReplies();
    }
  },
};
