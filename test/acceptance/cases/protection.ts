/** The start and the end of protection. */
import assert from "node:assert/strict";
import { GUEST_LABEL } from "../../../src/api/vmi-contract.ts";
import { present } from "../../../src/lib/assert.ts";
import type { Case, CaseContext } from "../case.ts";
import { OWN_SELECTOR } from "../manifest.ts";

export const liveProtection: Case = {
  name: "live-protection",
  description: "Protect a running VirtualMachine",
  run: async ({ vm, guest, commands }) => {
    vm.requireTemplate();
    await vm.prepare();
    await vm.remove();
    // The client connects before the VM is protected.
    assert.equal((await vm.provide("adopted")).liveProtection?.phase, "Moved");
    await guest.waitForReplies();
    await vm.twinrun("verify");
    await commands.show(`kubectl twinrun status ${vm.target}`);
  },
};

async function expectOrdinaryVm({ vm, commands }: CaseContext): Promise<void> {
  assert.equal(await vm.read(), undefined);
  const objects = await commands.list(`vm,vmi ${vm.target}`);
  assert.equal(objects.length, 2, "the VirtualMachine or its VMI is missing");
  assert.deepEqual(JSON.stringify(objects).match(/"twinrun\.dev\/[^"]*":/g), null);
}

export const unprotect: Case = {
  name: "unprotect",
  description: "Release a VirtualMachine with a restart",
  run: async (context) => {
    const { vm } = context;
    await vm.provideWithControl("adopted");
    await vm.expectBoot(() => vm.twinrun("unprotect", "--restart --yes"));
    await expectOrdinaryVm(context);
  },
};

export const convert: Case = {
  name: "keep-vm",
  description: "Turn a VM from a template into a VirtualMachine",
  run: async (context) => {
    const { vm, commands, manifest } = context;
    const status = await vm.provideWithControl("template");
    if (manifest.dataVolume !== undefined && !manifest.hasForeignDisks) {
      // These volumes will outlive the ProtectedVM and the VirtualMachine.
      const selector = `${GUEST_LABEL}=${present(status.guest, "the guest's name")}`;
      await commands.show(`kubectl label datavolumes,pvc ${vm.scope} --selector ${selector} ${OWN_SELECTOR}`);
    }
    await vm.expectBoot(() => vm.twinrun("unprotect", "--keep-vm --restart --yes").finally(() => vm.markAsOwn("vm")));
    await expectOrdinaryVm(context);
  },
};
