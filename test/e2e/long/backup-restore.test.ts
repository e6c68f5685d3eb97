/**
 * Restores from a backup of the VMs' namespace, as in docs/guides/backup.md, and from one of all objects whose PersistentVolumes
 * were retained. The quorum's records are lost in both cases.
 */
import { closeSync, fstatSync, fsyncSync, openSync, readSync, writeSync } from "node:fs";
import { afterAll, beforeAll, expect, test } from "@jest/globals";
import type { ProtectedVm } from "../../../src/api/protected-vm.ts";
import type { ClusterObject } from "../../../src/cluster/core/objects/cluster-objects.ts";
import { type Json, readObjects, readText } from "../../../src/lib/json-merge.ts";
import { kindOf } from "../../../src/platform/kube/kube-object.ts";
import { asRestored, RESTORE_ORDER } from "../../fixtures/cluster/restored-object.ts";
import { backUpNamespace } from "../backup-product.ts";
import { BackupSteps } from "../backup-steps.ts";
import { buildMachine, buildProtectedGuest, buildProtection } from "../guest-manifests.ts";
import { kubectl, twinrun } from "../kubectl.ts";
import { type Platform, sharePlatform, systemNamespace, tenantNamespace } from "../platform.ts";
import { diskOf, qemuOf } from "../side-files.ts";
import { vmis } from "../cluster-faults.ts";
import { ClusterWitness, describeOnCluster, faultMsMax, log, setUpMsMax } from "../witness.ts";

const TIMEOUT_MS = 120_000;
const TIMEOUT_FLAG = "--timeout=120s";
const placement = { nodes: ["node-a", "node-b"] };
const template = { name: "web", kind: "busybox", address: "10.77.0.61", placement } as const;
const adopted = { ...template, name: "db", address: "10.77.0.62" };
const vms = [template, adopted];
const MARKER = "written on node-b alone";

/** Opens a disk for `use`, which gets the offset of the last block. */
function useLastBlock(path: string, use: (fd: number, offset: number) => void): void {
  const fd = openSync(path, "r+");
  try {
    use(fd, fstatSync(fd).size - 4_096);
    fsyncSync(fd);
  } finally {
    closeSync(fd);
  }
}

describeOnCluster(import.meta.filename)("a backup of the cluster's objects", () => {
  let platform: Platform;

  const inTenant = (...args: readonly string[]): Promise<string> => kubectl(platform, ...args, "-n", tenantNamespace);

  const waitForStalled = (name: string, reason: string): Promise<ProtectedVm> =>
    platform.waitForProtectedVm(
      name,
      ({ status }) => status?.conditions?.some((each) => each.reason === reason) === true,
      TIMEOUT_MS,
    );

  const setReprotect = (name: string, reprotect: "Automatic" | "Manual"): Promise<string> =>
    inTenant("patch", "pvm", name, "--type=merge", `--patch=${JSON.stringify({ spec: { failover: { reprotect } } })}`);

  /** Leaves the first replica stale. Returns the guest's name. */
  async function runAloneOnB(name: string): Promise<string> {
    const guest = (await platform.waitUntilReady(name, TIMEOUT_MS)).status?.guest ?? "";
    await setReprotect(name, "Manual");
    await platform.waitUntilReady(name, TIMEOUT_MS);
    process.kill(qemuOf(guest, "node-a"), "SIGKILL");
    const isAlone = ({ status }: ProtectedVm): boolean =>
      status?.primary?.node === "node-b" && JSON.stringify(status.conditions).includes("failover.reprotect");
    await platform.waitForProtectedVm(name, isAlone, TIMEOUT_MS);
    useLastBlock(diskOf(guest, "node-b"), (fd, offset) => void writeSync(fd, MARKER, offset));
    return guest;
  }

  async function backUp(): Promise<readonly ClusterObject[]> {
    const list = JSON.parse(await kubectl(platform, "get", RESTORE_ORDER.join(), "-A", "-o", "json")) as Json;
    const objects = readObjects(list, "items") as readonly ClusterObject[];
    return objects.filter(({ kind, metadata }) => kind === "GuestPair" || metadata.namespace !== systemNamespace);
  }

  async function patchVolumes(backup: readonly ClusterObject[], spec: Json): Promise<void> {
    for (const name of backup.flatMap((object) => readText(object.spec, "volumeName") ?? [])) {
      await platform.cluster.patch({ kind: kindOf("v1", "PersistentVolume"), name }, { spec });
    }
  }

  async function deleteVms(): Promise<void> {
    await inTenant("label", "virtualmachine", adopted.name, "twinrun.dev/allow-delete=true");
    await inTenant("delete", "virtualmachine", adopted.name, TIMEOUT_FLAG);
    await waitForStalled(adopted.name, "VirtualMachineNotFound");
    await expect(twinrun(platform, "unprotect", adopted.name, "--yes", "-n", tenantNamespace)).rejects.toThrow();
    await waitForStalled(adopted.name, "LastCopy");
    await inTenant("annotate", "pvm", adopted.name, "twinrun.dev/discard-disks=true");
    await inTenant("label", "pvm", "--all", "--overwrite", "twinrun.dev/allow-delete=true");
    await inTenant("delete", "pvm", "--all", TIMEOUT_FLAG);
    await inTenant("delete", "datavolumes,pvc", "--all", TIMEOUT_FLAG);
  }

  beforeAll(async () => {
    platform = await sharePlatform({ log });
  }, setUpMsMax);

  afterAll(async () => {
    await platform.stop();
  }, faultMsMax);

  test(
    "restores a template VM and an adopted VM with their names and their newest disks",
    async () => {
      const machine: ClusterObject = buildMachine(adopted);
      const halted = { ...machine, spec: { ...machine.spec, runStrategy: "Halted" } };
      for (const object of [buildProtectedGuest(template), halted, buildProtection(adopted)]) {
        await platform.apply(object);
      }
      const guests = await Promise.all(vms.map(({ name }) => runAloneOnB(name)));
      const backup = await backUp();
      await patchVolumes(backup, { persistentVolumeReclaimPolicy: "Retain" });
      log("backed up; deleting the VMs");
      await deleteVms();

      log("restoring");
      await patchVolumes(backup, { claimRef: { uid: null, resourceVersion: null } });
      for (const object of backup) {
        await platform.cluster.create(asRestored(object), { fieldManager: "velero" });
      }
      for (const { name } of vms) {
        const { status } = await waitForStalled(name, "RestoreUnconfirmed");
        expect(JSON.stringify(status?.conditions)).toContain("--force-owner node-b");
      }
      expect((await platform.cluster.list(vmis)).items).toEqual([]);

      for (const [index, vm] of vms.entries()) {
        log(`confirming ${vm.name}`);
        const flags = ["--force-owner", "node-b", "--reason", "restore", "--i-know-the-other-side-is-down", "--yes"];
        await twinrun(platform, "failover", vm.name, "-n", tenantNamespace, ...flags);
        await setReprotect(vm.name, "Automatic");
        const { status } = await platform.waitUntilReady(vm.name, TIMEOUT_MS);
        expect(status).toMatchObject({ guest: guests[index], primary: { node: "node-b" } });
        for (const node of placement.nodes) {
          const found = Buffer.alloc(MARKER.length);
          useLastBlock(diskOf(status?.guest ?? "", node), (fd, position) => void readSync(fd, found, { position }));
          expect(found.toString()).toBe(MARKER);
        }
        await (await ClusterWitness.watch(platform, vm)).expectNothingLost();
      }
      await patchVolumes(backup, { persistentVolumeReclaimPolicy: "Delete" });
      await inTenant("label", "pvm", "--all", "--overwrite", "twinrun.dev/allow-delete=true");
      await inTenant("delete", "pvm", "--all", TIMEOUT_FLAG);
    },
    faultMsMax,
  );
});

describeOnCluster(import.meta.filename)("a backup of the namespace", () => {
  let platform: Platform;
  let steps: BackupSteps;

  beforeAll(async () => {
    platform = await sharePlatform({ log });
    steps = new BackupSteps(platform, backUpNamespace);
    await steps.createVms("lab-local");
  }, setUpMsMax);

  afterAll(async () => {
    await platform.stop();
  }, faultMsMax);

  test(
    "has every write that was confirmed before it: in sync, after a failover, and with a stale standby",
    async () => {
      await Promise.all([steps.failOver("mail", "Automatic"), steps.failOver("db", "Manual")]);
      const { failed, retired } = await steps.loseAndRestore({ laterFailover: "web" });
      expect(failed).toEqual(["db-disk"]);
      // A Block volume does not show whether that failover preceded its backup, so both copies stay.
      expect(retired).toMatchObject([{ replica: expect.stringMatching(/^web-/), node: "node-b", reason: "Diverged" }]);
      expect(retired[0]?.content).toBeUndefined();
      await steps.release("web", retired[0]?.claim ?? "");
    },
    faultMsMax,
  );

  test(
    "of restored VMs does so too, without a Block claim and an imported one, and after a failover without an operator",
    async () => {
      await Promise.all([steps.failOver("web", "Manual"), steps.failOver("mail", "Automatic")]);
      await steps.failOver("mail", "Manual");
      const { failed, retired } = await steps.loseAndRestore({ missedFailover: "db" });
      expect(failed).toEqual([expect.stringMatching(/^disk-/), "mail-disk"]);
      expect(retired).toMatchObject([{ replica: expect.stringMatching(/^db-/), node: "node-b", reason: "Diverged" }]);
      await steps.expectServing();
    },
    faultMsMax,
  );
});
