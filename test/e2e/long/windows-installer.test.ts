/** The VM that the console's form creates from a Windows ISO. The ISO boots the lab's Linux guest instead of an installer. */
import { afterAll, beforeAll, expect, test } from "@jest/globals";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { present } from "../../../src/lib/assert.ts";
import type { KubeObject } from "../../../src/platform/kube/kube-object.ts";
import { encodeProtection } from "../../../src/ui/core/new-protection.ts";
import { encodeNewVm, type NewVmFields } from "../../../src/ui/core/new-vm.ts";
import { containerDiskImage, provideContainerDisk } from "../../lab/kubernetes/kubevirt/launcher-image.ts";
import { twinrun } from "../kubectl.ts";
import { type Platform, startPlatform, tenantNamespace } from "../platform.ts";
import { savePodLogs } from "../pod-logs.ts";
import { qemuOf, SerialLog } from "../side-files.ts";
import { writeInstallerIso } from "../windows-machine.ts";
import { describeOnCluster, faultMsMax, log, setUpMsMax } from "../witness.ts";

const [name, namespace] = ["server", tenantNamespace];
const nodes = ["node-a", "node-b"];
const waitTimeoutMs = 300_000;

const fields: NewVmFields = {
  namespace,
  name,
  source: "windows",
  address: "installer",
  template: "",
  processors: "1",
  memory: "256Mi",
  diskSize: "192Mi",
  isoSize: "",
  storageClass: "",
  network: "lan",
  firmware: "bios",
  devices: "plain",
  userData: "",
  drivers: containerDiskImage,
};

describeOnCluster(import.meta.filename)("a Windows VM from the console", () => {
  let directory: string;
  let platform: Platform;

  const run = async (...args: readonly string[]): Promise<void> =>
    log(await twinrun(platform, ...args, "-n", namespace));

  beforeAll(async () => {
    directory = mkdtempSync(join(tmpdir(), "twinrun-windows-"));
    platform = await startPlatform({ kinds: [], log });
    const drivers = await provideContainerDisk("busybox");
    await Promise.all(nodes.map((node) => platform.lab.importImage(node, drivers)));
  }, setUpMsMax);

  afterAll(async () => {
    savePodLogs(platform, "windows-installer");
    await platform.stop();
    rmSync(directory, { recursive: true });
  }, faultMsMax);

  test(
    "has both CDs on both replicas, and boots the installer with Secure Boot after its node is lost",
    async () => {
      await run("import", await writeInstallerIso(directory, log), "--name", fields.address, "--nodes", "node-a");
      await platform.apply({
        apiVersion: "kubevirt.io/v1",
        kind: "VirtualMachine",
        metadata: { name, namespace },
        spec: encodeNewVm(fields, undefined),
      } as KubeObject);
      const protection = encodeProtection({
        namespace,
        name,
        virtualMachine: name,
        mode: "FaultTolerant",
        mayRestart: false,
        placement: { nodes },
        extraSpec: { failover: { detectionTimeoutMs: 5_000 } },
      });
      await platform.apply({ apiVersion: "twinrun.dev/v1alpha1", kind: "ProtectedVM", ...protection });
      const { status } = await platform.waitUntilReady(name, waitTimeoutMs);
      const guest = present(status?.guest, "the pair's name");
      expect(status?.primary?.node).toBe("node-a");
      for (const node of nodes) {
        const cds = readFileSync(`/proc/${qemuOf(guest, node)}/cmdline`, "utf8")
          .split("\0")
          .filter((argument) => argument.includes("ide-cd"));
        // The last one is the empty drive that every new VM gets.
        expect(cds).toEqual(["ua-iso", "ua-drivers", "twinrun-cd"].map((id) => expect.stringContaining(id)));
      }

      await platform.lab.powerOff("node-a");
      await platform.waitForProtectedVm(name, (vm) => vm.status?.primary?.node === "node-b", waitTimeoutMs);
      const serial = new SerialLog(guest, "node-b");
      await run("reset", name, "--yes");
      await serial.waitForServices(waitTimeoutMs);
      expect(serial.read()).toMatch(/BdsDxe: starting .*DVD-ROM[^]*twinrun: secure boot 1/);
    },
    2 * faultMsMax,
  );
});
