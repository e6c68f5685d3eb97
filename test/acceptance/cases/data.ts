/** Copies of the VM's data: backup freezes, snapshots, exports, imports and clones. */
import assert from "node:assert/strict";
import { statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { present } from "../../../src/lib/assert.ts";
import { isSameJson, type Json, mergeJson, readObjects, readPath, readText } from "../../../src/lib/json-merge.ts";
import type { Case, CaseContext } from "../case.ts";
import { skipUnless } from "../skip.ts";
import { formatVmi } from "../test-vm.ts";

export const thaw: Case = {
  name: "thaw",
  description: "Thaw file systems that a backup tool had frozen before a failover",
  run: async ({ vm, guest, commands }) => {
    await vm.provideWithControl();
    skipUnless((await guest.query("agent")) === "yes", "the guest OS runs no guest agent");
    if ((await guest.query("touch")) !== "done") {
      vm.requireDataVolume();
      await vm.addDisk("files");
      assert.equal(await guest.query("touch"), "done");
    }
    const thawsCount = await vm.countEvents("Thawed");
    await vm.expectConnectionKept("elsewhere", async (before) => {
      const { namespace, name } = present(before.primary, "a primary").vmi;
      const path = `/apis/subresources.kubevirt.io/v1/namespaces/${namespace}/virtualmachineinstances/${name}/freeze`;
      await commands.show(`kubectl replace --raw ${path} --filename -`, { unfreezeTimeout: "5m" });
      await commands.wait(async () => {
        const state = readText(await commands.find(formatVmi(before, "primary")), "status", "fsFreezeStatus");
        return state === "frozen" ? undefined : "KubeVirt does not report the freeze";
      }, 60);
      await vm.twinrun("failover", "--yes");
      await commands.wait(
        async () => ((await vm.countEvents("Thawed")) > thawsCount ? undefined : "there is no event Thawed"),
        120,
      );
      assert.equal(await guest.query("touch"), "done");
    });
  },
};

export const snapshot: Case = {
  name: "snapshot",
  description: "Take a snapshot, and restore it",
  run: async ({ vm, commands, installation }) => {
    vm.requireDataVolume();
    await vm.provideWithControl();
    if ((await commands.find("drpolicy twinrun-snapshots")) === undefined) {
      skipUnless(await installation.isOwn(), "snapshots.enabled is off, and the suite has not installed Twinrun");
      const flags = `--reset-then-reuse-values --set snapshots.enabled=true --wait ${commands.timeoutFlag}`;
      await commands.show(`helm upgrade twinrun charts/twinrun --namespace twinrun ${flags}`);
    }
    const token = await vm.storeToken();
    const name = `acceptance-${token.slice(0, 8)}`;
    await vm.expectConnectionKept("there", () => vm.twinrun("snapshot", name));
    await vm.expectBoot(() => vm.twinrun("restore", `${name} --yes`), token);
    const { snapshots } = await vm.waitUntilProtected();
    await vm.twinrun("verify");
    for (const each of [name, present(snapshots?.request?.savedAs, "the snapshot of the previous state")]) {
      await vm.twinrun("snapshot", `${each} --delete --yes`);
    }
  },
};

const imagePathOf = ({ directory }: CaseContext): string => join(directory, "disk.raw");
/** Set by a complete export: the token that is in the image, and two nodes that can run the VM. */
let exported: { readonly token: string; readonly nodes: string } | undefined;

export const exportDisk: Case = {
  name: "export",
  description: "Export a disk while the VM runs",
  run: async (context) => {
    const { vm, commands, manifest } = context;
    vm.requireDataVolume();
    const { primary, standby } = await vm.provideWithControl();
    const token = await vm.storeToken();
    const command = `kubectl twinrun export ${vm.target} --disk ${manifest.diskName} --file '${imagePathOf(context)}'`;
    await vm.expectConnectionKept("there", async () => {
      await assert.rejects(commands.show(command), { status: 3, message: /--live/ });
      assert.match(await commands.show(`${command} --live --yes`), /paused for \d+[.]\d s/);
    });
    assert.equal(statSync(imagePathOf(context)).mode & 0o777, 0o600);
    await commands.show(`grep --quiet --fixed-strings ${token} '${imagePathOf(context)}'`);
    exported = { token, nodes: (manifest.nodes.length > 0 ? manifest.nodes : [primary?.node, standby?.node]).join() };
  },
};

export const importDisk: Case = {
  name: "import",
  description: "Replace the VM by an import of its exported disk",
  run: async (context) => {
    const { vm, guest, commands, manifest, directory } = context;
    if (exported === undefined) {
      await exportDisk.run(context);
    }
    const { token, nodes } = present(exported, "an export");
    await vm.remove();
    const claim = `pvc ${manifest.name}-disk ${vm.scope}`;
    await commands.wait(
      async () => ((await commands.find(claim)) === undefined ? undefined : `${claim} is in the way`),
      60,
    );
    const listOthers = (...path: readonly string[]): readonly Json[] =>
      readObjects(manifest.template, "template", "spec", ...path).filter(({ name }) => name !== manifest.diskName);
    const template = manifest.withTemplate({
      dataVolumeTemplates: readObjects(manifest.template, "dataVolumeTemplates").filter(
        (each) => each !== manifest.dataVolume,
      ),
      template: {
        spec: {
          volumes: listOthers("volumes"),
          domain: { devices: { disks: listOthers("domain", "devices", "disks") } },
        },
      },
    });
    const templatePath = join(directory, "template.json");
    writeFileSync(templatePath, JSON.stringify(template));
    const flags = [
      `--format raw --name ${vm.target} --template '${templatePath}' --nodes ${nodes}`,
      ...(manifest.storageClass === undefined ? [] : [`--storage-class ${manifest.storageClass}`]),
    ];
    try {
      await commands.show(
        `kubectl twinrun import '${imagePathOf(context)}' ${flags.join(" ")} --wait ${commands.timeoutFlag}`,
      );
    } finally {
      await vm.markAsOwn("protectedvm");
      await vm.markAsOwn("pvc", `${manifest.name}-disk`);
    }
    assert.equal(await guest.query("load"), token);
    await guest.connect();
    await guest.waitForReplies();
    await vm.remove(); // Other cases expect the manifest's volumes.
  },
};

export const dataSource: Case = {
  name: "data-source",
  description: "Resolve a template's DataSource and preference",
  run: async ({ vm, commands, manifest }) => {
    vm.requireDataVolume();
    await vm.prepare();
    await vm.remove();
    const { namespace } = manifest;
    const name = `${manifest.name}-source`;
    const metadata = { ...manifest.metadata, name };
    const source = { pvc: { namespace, name } };
    const apiVersion = "cdi.kubevirt.io/v1beta1";
    const withSource = (spec: Json): Json =>
      mergeJson(mergeJson(manifest.dataVolume ?? {}, { spec: { source: null, sourceRef: null } }), { spec });
    const items = [
      { ...withSource({ source: { blank: {} } }), apiVersion, kind: "DataVolume", metadata },
      { apiVersion, kind: "DataSource", metadata, spec: { source } },
      {
        apiVersion: "instancetype.kubevirt.io/v1beta1",
        kind: "VirtualMachinePreference",
        metadata,
        spec: { devices: { preferredAutoattachMemBalloon: false } },
      },
      manifest.withTemplate({
        preference: { kind: "VirtualMachinePreference", name },
        dataVolumeTemplates: readObjects(manifest.template, "dataVolumeTemplates").map((each) =>
          each === manifest.dataVolume ? withSource({ sourceRef: { kind: "DataSource", name } }) : each,
        ),
      }),
    ];
    try {
      await commands.show("kubectl create --filename -", { apiVersion: "v1", kind: "List", items });
      // The clone itself is CDI's work, and is not awaited.
      await commands.wait(async () => {
        const volumes = await commands.list(`datavolumes ${vm.scope}`);
        const ready = (await vm.read())?.status?.conditions?.find(({ type }) => type === "Ready");
        const isCloning = volumes.some((each) => isSameJson(readPath(each, "spec", "source"), source));
        return isCloning
          ? undefined
          : `no DataVolume clones the source; ${ready?.message ?? "the ProtectedVM has no status"}`;
      }, 60);
    } finally {
      await vm.remove();
    }
  },
};
