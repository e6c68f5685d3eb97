/** `kubectl twinrun resize`. */
import assert from "node:assert/strict";
import { readText } from "../../../src/lib/json-merge.ts";
import type { Case, CaseContext } from "../case.ts";
import { skipUnless } from "../skip.ts";

const MIB = 2 ** 20;

async function readDevices({ guest }: CaseContext): Promise<{ readonly count: number; readonly cpus: number }> {
  const words = (await guest.query("devices")).split(" ");
  return { count: words.length - 1, cpus: Number(words.at(-1)) };
}

async function requireExpansion({ commands, manifest: { storageClass } }: CaseContext): Promise<void> {
  const found = (await commands.list("storageclasses")).find((each) =>
    storageClass === undefined
      ? readText(each, "metadata", "annotations", "storageclass.kubernetes.io/is-default-class") === "true"
      : readText(each, "metadata", "name") === storageClass,
  );
  skipUnless(found?.["allowVolumeExpansion"] === true, "the storage class does not have allowVolumeExpansion");
}

export const hardwareCases: readonly Case[] = [
  {
    name: "grow-disk",
    description: "Grow a DataVolume while the VM runs, and fail over",
    run: async (context: CaseContext): Promise<void> => {
      const { vm, guest, manifest } = context;
      vm.requireDataVolume();
      await requireExpansion(context);
      await vm.provideWithControl();
      const mib = Math.ceil(Number(await guest.query("size")) / MIB) + 128;
      await vm.expectConnectionKept("there", () => vm.twinrun("resize", `--disk ${manifest.diskName}=${mib}Mi --yes`));
      assert.equal(Number(await guest.query("size")), mib * MIB);
      await vm.expectConnectionKept("elsewhere", () => vm.twinrun("failover", "--yes"));
      assert.equal(Number(await guest.query("size")), mib * MIB);
    },
  },
  {
    name: "resize",
    description: "Add a CPU, memory, a disk and an interface with one restart",
    run: async (context: CaseContext): Promise<void> => {
      const { vm } = context;
      vm.requireDataVolume();
      const { hardware } = await vm.provideWithControl();
      const { count, cpus } = await readDevices(context);
      const network = hardware?.interfaces?.find((each) => each.network !== "pod")?.network;
      const nics = network === undefined ? [] : [`--nic nic${count}=${network}`];
      await vm.addDisk(`disk${count}`, ["--cpus +1 --memory +32Mi", ...nics].join(" "));
      assert.deepEqual(await readDevices(context), { count: count + 1 + nics.length, cpus: cpus + 1 });
      assert.notEqual((await vm.waitUntilProtected()).hardware?.memory, hardware?.memory);
    },
  },
];
