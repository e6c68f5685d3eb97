/** CDs that change while a VM runs. Each test continues with the VM of the previous one, and with the same client connections. */
import { afterAll, beforeAll, expect, test } from "@jest/globals";
import { execFileSync } from "node:child_process";
import { createHash, randomBytes } from "node:crypto";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { encodePersistentFirmware } from "../../../src/api/firmware-settings.ts";
import { kindOf } from "../../../src/platform/kube/kube-object.ts";
import { queryGuest } from "../../lab/guest-commands.ts";
import { component, deletePods } from "../cluster-faults.ts";
import { kubectl, twinrun } from "../kubectl.ts";
import { isReady, type Platform, sharePlatform, tenantNamespace } from "../platform.ts";
import { savePodLogs } from "../pod-logs.ts";
import { writeWindowsDisk } from "../windows-machine.ts";
import { ClusterWitness, describeOnCluster, type FaultContext, faultMsMax, log, setUpMsMax } from "../witness.ts";

const guest = { name: "player", address: "10.77.0.84" };
const ref = { kind: kindOf("twinrun.dev/v1alpha1", "ProtectedVM"), namespace: tenantNamespace, name: guest.name };
const waitMs = faultMsMax / 3;

describeOnCluster(import.meta.filename)("CD changes", () => {
  const directory = mkdtempSync(join(tmpdir(), "twinrun-cd-"));
  /** The SHA-1 of each CD's file. */
  const sums = { first: "", second: "" };
  let platform: Platform;
  let witness: ClusterWitness;
  let boot: string;

  const run = async (line: string): Promise<void> =>
    log(await twinrun(platform, ...line.split(" "), "-n", tenantNamespace));
  const runInGuest = (line: string): Promise<string> => queryGuest(platform.lab, guest, line, waitMs);
  const move = (command: "failover" | "switchover"): Promise<unknown> =>
    witness.injectAndRecover({
      what: command,
      inject: () => run(`${command} player --timeout 2m${command === "failover" ? " --yes" : ""}`),
      ends: "elsewhere",
    });

  const readCd = (): Promise<string> => runInGuest("read-cd");

  /** After a change, QEMU first reports an empty drive and then a new medium. This guest has no udev that would poll past both. */
  async function readNewCd(attempts = 3): Promise<string> {
    const response = await readCd();
    return response === "no CD" && attempts > 1 ? readNewCd(attempts - 1) : response;
  }

  /** Returns the distinct results of the reads that a guest makes without a pause before, during and after a fault. */
  async function playCdDuring(fault: () => Promise<unknown>): Promise<readonly string[]> {
    await runInGuest("play-cd");
    await fault();
    await runInGuest("rest");
    const [count, ...results] = (await runInGuest("played")).split(" ");
    log(`the guest has read the CD ${count ?? ""} times`);
    return results;
  }

  async function importCd(name: keyof typeof sums, bytes: number, node: string): Promise<void> {
    const [data, iso] = [join(directory, "data"), join(directory, `${name}.iso`)];
    const content = randomBytes(bytes);
    writeFileSync(data, content);
    execFileSync("xorriso", ["-as", "mkisofs", "-quiet", "-o", iso, data], { stdio: "ignore" });
    sums[name] = createHash("sha1").update(content).digest("hex");
    await run(`import ${iso} --name ${name} --nodes ${node}`);
  }

  async function waitForCd(claimName: string | undefined): Promise<void> {
    await platform.waitForProtectedVm(
      guest.name,
      (vm) =>
        isReady(vm) && vm.status?.hardware?.phase === "Applied" && vm.status.hardware.cdDrive?.claimName === claimName,
      waitMs,
    );
  }

  beforeAll(async () => {
    platform = await sharePlatform({ log });
    const [disk, template] = [join(directory, "system.raw"), join(directory, "player.json")];
    await writeWindowsDisk(disk, guest.address, log);
    const domain = encodePersistentFirmware({ isEfi: true, hasSecureBoot: false, hasTpm: false });
    const spec = {
      placement: { nodes: ["node-a", "node-b"] },
      failover: { detectionTimeoutMs: 10_000, isolateAfterFaults: 16 },
      virtualMachineTemplate: { spec: { template: { spec: { terminationGracePeriodSeconds: 0, domain } } } },
    };
    const metadata = { name: guest.name, namespace: tenantNamespace };
    writeFileSync(
      template,
      JSON.stringify({ apiVersion: "twinrun.dev/v1alpha1", kind: "ProtectedVM", metadata, spec }),
    );
    await run(`import ${disk} --memory 256Mi --network lan --template ${template}`);
    // Each node has one of them, so one replica always gets the image from the other.
    await importCd("first", 1 << 20, "node-a");
    await importCd("second", 3 << 20, "node-b");
    await platform.waitUntilReady(guest.name, waitMs);
    witness = await ClusterWitness.watch(platform, guest, { thinkMs: 200 });
    boot = await runInGuest("boot");
  }, setUpMsMax);

  afterAll(async () => {
    savePodLogs(platform, "cd-change");
    await platform.stop();
    rmSync(directory, { recursive: true });
  }, faultMsMax);

  test(
    "a guest reads two CDs in turn, and the second again after a failover",
    async () => {
      expect(await readCd()).toBe("no CD");
      await run("resize player --insert-cd first --timeout 2m");
      expect(await readNewCd()).toBe(sums.first);
      expect(await runInGuest("unmount-cd")).toBe("done");
      await run("resize player --insert-cd second --timeout 2m");
      expect(await readNewCd()).toBe(sums.second);
      await platform.waitUntilReady(guest.name, waitMs);
      expect(await playCdDuring(() => move("failover"))).toEqual([sums.second]);
      expect([await readCd(), await runInGuest("boot")]).toEqual([sums.second, boot]);
      expect(await kubectl(platform, "get", "pods", "-n", tenantNamespace, "-o", "name")).not.toContain("twinrun-cd-");
    },
    faultMsMax,
  );

  test(
    "a mounted CD stays in the drive, also in a power loss, and changes once it is unmounted",
    async () => {
      await expect(run("resize player --insert-cd first --timeout 2m")).rejects.toThrow(/has locked the tray/);
      // The present standby has got the second CD from the primary, without a pod.
      const inject = async ({ primary }: FaultContext): Promise<void> => {
        await platform.lab.powerOff(primary);
        await witness.waitForReplies();
        await platform.lab.powerOn(primary);
      };
      const losePower = (): Promise<unknown> =>
        witness.injectAndRecover({ what: "a power loss", inject, ends: "elsewhere" });
      expect(await playCdDuring(losePower)).toEqual([sums.second]);
      expect(await runInGuest("unmount-cd")).toBe("done");
      await waitForCd("first");
      expect([await readNewCd(), await runInGuest("unmount-cd")]).toEqual([sums.first, "done"]);
    },
    faultMsMax,
  );

  test(
    "a new engine finds the CD, and ejects it on both replicas",
    async () => {
      for (const role of ["standby", "primary"] as const) {
        const inject = (context: FaultContext): Promise<void> =>
          deletePods(platform, component("agent"), context[role]);
        await witness.injectAndRecover({ what: `a new agent of the ${role}`, inject, ends: "anywhere" });
      }
      expect([await readCd(), await runInGuest("unmount-cd")]).toEqual([sums.first, "done"]);
      await run("resize player --eject-cd --timeout 2m");
      expect(await readNewCd()).toBe("no CD");
      await platform.waitUntilReady(guest.name, waitMs);
      await move("switchover");
      expect(await readNewCd()).toBe("no CD");
    },
    faultMsMax,
  );

  test(
    "in HighAvailability a manifest changes the CD, still with the first boot and the first connections",
    async () => {
      await platform.cluster.patch(ref, { spec: { mode: "HighAvailability" } });
      await platform.waitUntilReady(guest.name, waitMs);
      for (const claimName of ["first", "second"] as const) {
        await platform.cluster.patch(ref, { spec: { hardware: { cdDrive: { claimName } } } });
        await waitForCd(claimName);
        expect([await readNewCd(), await runInGuest("unmount-cd")]).toEqual([sums[claimName], "done"]);
      }
      await move("switchover");
      expect([await readCd(), await runInGuest("boot")]).toEqual([sums.second, boot]);
      await witness.expectNothingLost();
    },
    faultMsMax,
  );

  test(
    "it boots on the standby with its CD, although the claim is gone",
    async () => {
      await kubectl(platform, "delete", "pvc", "second", "-n", tenantNamespace, "--timeout=2m");
      const { standby } = await witness.readContext();
      await run("failover player --yes --timeout 2m");
      await platform.waitForProtectedVm(
        guest.name,
        (vm) => isReady(vm) && vm.status?.primary?.node === standby,
        waitMs,
      );
      expect(await runInGuest("boot")).not.toBe(boot);
      expect(await readCd()).toBe(sums.second);
      await waitForCd("second");
    },
    faultMsMax,
  );
});
