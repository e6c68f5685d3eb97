/** VMs as KubeVirt's tools create them. One has the hardware of Windows, and a secret in its TPM from before it was protected. */
import { afterAll, beforeAll, expect, test } from "@jest/globals";
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { present } from "../../../src/lib/assert.ts";
import { readObject } from "../../../src/lib/json-merge.ts";
import { queryGuest } from "../../lab/guest-commands.ts";
import { provideContainerDisk } from "../../lab/kubernetes/kubevirt/launcher-image.ts";
import { kubectl, spawnTwinrun } from "../kubectl.ts";
import { isReady, type Platform, startPlatform, tenantNamespace } from "../platform.ts";
import { savePodLogs } from "../pod-logs.ts";
import { waitUntil } from "../wait-until.ts";
import { buildWindowsMachine, windowsImageName, writeWindowsDisk } from "../windows-machine.ts";
import { describeOnCluster, faultMsMax, log, setUpMsMax } from "../witness.ts";

const name = "records";
const address = "10.77.0.61";
const waitTimeoutMs = 300_000;
const protectFlags = "--selector kubernetes.io/os=linux --detection-timeout 5s --wait --timeout 5m";
const [firstSecret, firstVariable] = ["sealed-to-the-tpm", "stored-in-a-variable"];

/** How a log or an object could hold `secret`: as text, in hex, as a Buffer's JSON, or in base64 at any alignment. */
function listEncodings(secret: string): readonly string[] {
  const bytes = Buffer.from(secret);
  const inBase64 = [0, 1, 2].map((start) => bytes.subarray(start, start + 12).toString("base64"));
  return [secret, bytes.toString("hex"), bytes.join(), ...inBase64];
}

describeOnCluster(import.meta.filename)("VMs from KubeVirt's tools", () => {
  let platform: Platform;
  let directory: string;
  const machine = buildWindowsMachine(name, "Always");

  const runKubectl = (line: string): Promise<string> => kubectl(platform, ...line.split(" "), "-n", tenantNamespace);
  const runInGuest = (line: string): Promise<string> => queryGuest(platform.lab, { address }, line, waitTimeoutMs);
  const applyManifest = (): Promise<string> => runKubectl(`apply -f ${join(directory, "vm.json")}`);
  const readSpec = async (vm: string): Promise<unknown> =>
    JSON.parse(await runKubectl(`get vm ${vm} -o jsonpath={.spec}`));

  /** The error has all output, because failed checks go to stdout. */
  async function runTwinrun(line: string): Promise<string> {
    const child = spawnTwinrun(platform, [...line.split(" "), "-n", tenantNamespace]);
    const [output, errors] = await Promise.all([text(child.stdout), text(child.stderr), once(child, "close")]);
    if (child.exitCode !== 0) {
      throw new Error(`${line}: ${output}${errors}`);
    }
    return output;
  }

  async function expectFirmware(secret: string, variable: string): Promise<void> {
    const responses = [await runInGuest("secure-boot"), await runInGuest("unseal"), await runInGuest("variable")];
    log(`the guest has ${responses.join(", ")}`);
    expect(responses).toEqual(["1", secret, variable]);
  }

  async function writeFirmware(secret: string, variable: string): Promise<void> {
    expect([await runInGuest(`seal ${secret}`), await runInGuest(`set-variable ${variable}`)]).toEqual([
      "done",
      "done",
    ]);
  }

  async function expectNoKeysInBundle(): Promise<void> {
    const path = join(directory, "bundle.tar");
    await runTwinrun(`support-bundle ${name} -f ${path}`);
    const bundle = readFileSync(path, "latin1");
    expect(bundle).toMatch(/\/logs\/twinrun\/twinrun-agent-/);
    expect([firstSecret, firstVariable].flatMap(listEncodings).filter((each) => bundle.includes(each))).toEqual([]);
  }

  beforeAll(async () => {
    directory = mkdtempSync(join(tmpdir(), "twinrun-windows-"));
    const disk = join(directory, windowsImageName);
    await writeWindowsDisk(disk, address, log);
    writeFileSync(join(directory, "vm.json"), JSON.stringify(machine));
    platform = await startPlatform({ kinds: [], webImages: { [windowsImageName]: disk }, log });
  }, setUpMsMax);

  afterAll(async () => {
    savePodLogs(platform, "windows");
    await platform.stop();
    rmSync(directory, { recursive: true });
  }, faultMsMax);

  test(
    "u1.medium with windows.2k22 has its secret after live protection, a replaced replica and unprotect",
    async () => {
      await applyManifest();
      await writeFirmware(firstSecret, firstVariable);
      log(await runTwinrun(`protect ${name} ${protectFlags} --max-pause 5s --no-switch-back`));
      const { status } = await platform.waitUntilReady(name);
      expect(status?.liveProtection?.phase).toBe("Moved");
      await expectFirmware(firstSecret, firstVariable);
      await applyManifest();

      const lost = present(status?.primary?.node, "the node of the second replica");
      await platform.lab.powerOff(lost);
      await expectFirmware(firstSecret, firstVariable);
      await platform.waitForProtectedVm(
        name,
        (vm) => isReady(vm) && vm.status?.primary?.node !== lost && vm.status?.standby?.node !== lost,
        waitTimeoutMs,
      );
      await platform.lab.powerOn(lost);
      log(await runTwinrun(`switchover ${name}`));
      await expectFirmware(firstSecret, firstVariable);
      await expectNoKeysInBundle();
      await writeFirmware("second", "two");

      // The preference's grace period is an hour, which a standby must not use.
      log(await runTwinrun(`unprotect ${name} --yes --timeout 5m`));
      expect(await readSpec(name)).toEqual(readObject(machine, "spec"));
      await runKubectl(`delete vmi ${name} --timeout 2m`);
      await expectFirmware("second", "two");
      const claims = await runKubectl("get pvc -l persistent-state-for -o name");
      expect(claims.trim().split("\n")).toEqual([expect.stringContaining(`persistent-state-for-${name}`)]);
      await runKubectl(`delete vm ${name}`);
    },
    2 * faultMsMax,
  );

  test(
    "u1.medium with windows.2k19 is protected, and given back unchanged",
    async () => {
      const older = buildWindowsMachine("archive", "Manual", "windows.2k19");
      await platform.apply(older);
      log(await runTwinrun(`protect archive ${protectFlags}`));
      log(await runTwinrun("unprotect archive --yes --timeout 5m"));
      expect(await readSpec("archive")).toEqual(readObject(older, "spec"));
      await runKubectl("delete vm archive");
    },
    faultMsMax,
  );

  test(
    "a first VM is protected by one command, which otherwise names the change",
    async () => {
      const archive = await provideContainerDisk("busybox");
      await Promise.all(platform.lab.nodeNames.map((node) => platform.lab.importImage(node, archive)));
      await runKubectl(`apply -f ${join(import.meta.dirname, "../first-vms.yaml")}`);
      await waitUntil(
        "testvm runs",
        async () => (await runKubectl("get vmi testvm -o jsonpath={.status.phase}")) === "Running",
      );
      await expect(runTwinrun(`protect testvm ${protectFlags}`)).rejects.toThrow("--allow-restart");
      await runKubectl('patch vm typed --type merge -p {"spec":{"instancetype":{"name":"u1.missing"}}}');
      await expect(runTwinrun(`protect typed ${protectFlags}`)).rejects.toThrow("u1.missing");
      expect(await platform.readProtectedVm("typed")).toBeUndefined();
      await runKubectl('patch vm typed --type merge -p {"spec":{"instancetype":{"name":"u1.nano"}}}');
      const path = `/apis/subresources.kubevirt.io/v1/namespaces/${tenantNamespace}/virtualmachines/typed/expand-spec`;
      expect(JSON.parse(await runKubectl(`get --raw ${path}`))).toHaveProperty(
        "spec.template.spec.domain.memory.guest",
        "512Mi",
      );
      await Promise.all(
        ["testvm --allow-restart", "bare", "typed"].map(async (vm) =>
          log(await runTwinrun(`protect ${vm} ${protectFlags}`)),
        ),
      );
      expect(await runKubectl("get pvm testvm bare typed -o jsonpath={..conditions[?(@.type=='Ready')].reason}")).toBe(
        "Protected Protected Protected",
      );
      expect(await readSpec("typed")).toMatchObject({
        instancetype: { name: "u1.nano" },
        preference: { name: "alpine" },
      });
    },
    faultMsMax,
  );
});
