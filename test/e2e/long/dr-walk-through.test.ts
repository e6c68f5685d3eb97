/**
 * Follows docs/guides/dr/walk-through.md with the page's own commands. One cluster acts as both sites: the recovery site has
 * another namespace, and the source site stays up, so the failover has to pause its VM.
 */
import { afterAll, beforeAll, expect, test } from "@jest/globals";
import { parseProtectedVm, type ProtectedVm } from "../../../src/api/protected-vm.ts";
import { type Json, mergeJson, readObject } from "../../../src/lib/json-merge.ts";
import { kindOf, type KubeObject } from "../../../src/platform/kube/kube-object.ts";
import { findMissingInImage } from "../../lab/clients/synced-disk.ts";
import { guestPorts } from "../../lab/guests.ts";
import { provideTwinrunImages } from "../../lab/kubernetes/images.ts";
import { kubectl, twinrun } from "../kubectl.ts";
import { readStep, runBlocks } from "../manual-steps.ts";
import { sloReasonOf } from "../monitored-shop.ts";
import { isReady, type Platform, podAttachment, startPlatform, systemNamespace, tenantNamespace } from "../platform.ts";
import { encodeRecovery, findFreshness, guest, listDisks, waitTimeoutMs, writeFrom } from "../recovered-guest.ts";
import { waitUntil } from "../wait-until.ts";
import { describeOnCluster, faultMsMax, log, setUpMsMax } from "../witness.ts";

const recoveryNamespace = "harbour";
const protectedVms = kindOf("twinrun.dev/v1alpha1", "ProtectedVM");
const vault = { storageClassName: "lab-local", service: { type: "ClusterIP" } };
const settings = {
  runStrategy: "Always",
  monitoring: {
    network: { attachment: podAttachment },
    probes: [{ name: "echo", port: guestPorts.echo, objective: { latencyMs: 5_000, percent: 50 } }],
  },
};

const readCommands = (step: number): string => readStep("dr/walk-through.md", step).join("");
const isFresh = (vm: ProtectedVm): boolean => isReady(vm) && findFreshness(vm)?.reason === "Fresh";

describeOnCluster(import.meta.filename)("the disaster recovery walk-through", () => {
  let platform: Platform;
  let [homeCount, awayCount] = [0, 0];

  beforeAll(async () => {
    platform = await startPlatform({
      kinds: ["busybox"],
      images: await provideTwinrunImages(log, true),
      values: { vault },
      log,
    });
    await platform.apply(mergeJson(guest, { spec: settings }) as unknown as KubeObject);
  }, setUpMsMax);

  afterAll(() => (platform as Platform | undefined)?.stop(), faultMsMax);

  const run = (commands: string): Promise<string> =>
    runBlocks(platform, [commands.replaceAll(/--timeout=\w+/g, `--timeout=${waitTimeoutMs}ms`)]);

  const runAtRecoverySite = (step: number): Promise<string> =>
    run(
      readCommands(step)
        .replaceAll(`namespace ${tenantNamespace}`, `namespace ${recoveryNamespace}`)
        .replaceAll(/^kubectl twinrun recovery (start|failback) .*/gm, "$& --yes"),
    );

  async function readRecovered(name: string): Promise<ProtectedVm | undefined> {
    const object = await platform.cluster.read({ kind: protectedVms, namespace: recoveryNamespace, name });
    return object && parseProtectedVm(object, name);
  }

  /** The lab's guests need their kernel, which no flag sets. It is added while the disks are restored. */
  async function addKernel(name: string, instance: Json = {}): Promise<void> {
    const { virtualMachineTemplate, failover } = readObject(encodeRecovery(name, {}), "spec");
    const spec = mergeJson(
      { virtualMachineTemplate, failover },
      { virtualMachineTemplate: { spec: { template: { spec: instance } } } },
    );
    await waitUntil(`ProtectedVM ${name} exists`, () => readRecovered(name));
    await platform.cluster.patch(
      { kind: protectedVms, namespace: recoveryNamespace, name },
      { spec },
      { fieldManager: "e2e" },
    );
  }

  async function copyNetworks(): Promise<void> {
    const kind = kindOf("k8s.cni.cncf.io/v1", "NetworkAttachmentDefinition");
    const { items } = await platform.cluster.list(kind, { namespace: tenantNamespace });
    for (const each of items) {
      await platform.apply({
        ...each,
        apiVersion: "k8s.cni.cncf.io/v1",
        kind: kind.kind,
        metadata: { name: each.metadata.name, namespace: recoveryNamespace },
      });
    }
  }

  test(
    "steps 1 to 3 set up a vault that receives the VM's points",
    async () => {
      await platform.waitUntilReady("web", waitTimeoutMs);
      homeCount = await writeFrom(platform.lab, 0);
      const install = readCommands(1).replace("2Ti", "4Gi");
      const invitation = (await run(install)).trim().split("\n").at(-1) ?? "";
      await runAtRecoverySite(2);
      await copyNetworks();
      const service = ["service/twinrun-vault", "--namespace", systemNamespace];
      const address = await kubectl(platform, "get", ...service, "--output=jsonpath={.spec.clusterIP}");
      const output = await run(readCommands(3).replace("INVITATION", invitation).replace("vault.example.org", address));
      expect(output).toMatch(/^POINT +TIME +AGE +KIND +GROUP +SENT +LOCKED UNTIL +TEST\n\d+ .* Crash /m);
    },
    faultMsMax,
  );

  test(
    "step 4 tests a copy, and leaves the VM running",
    async () => {
      // The lab's KubeVirt has no guest agent, and reports a VM with a probe as ready once it runs.
      const readinessProbe = { exec: { command: ["true"] } };
      const [output] = await Promise.all([runAtRecoverySite(4), addKernel("web-recovery-test", { readinessProbe })]);
      expect(output).toMatch(/shop\/web +hamburg .* possible$/m);
      expect(output).toMatch(/^passed/m);
      await platform.waitForProtectedVm("web", isFresh, waitTimeoutMs);
    },
    faultMsMax,
  );

  test(
    "step 5 runs the VM at the recovery site with its data and its monitoring, and pauses it at the source",
    async () => {
      await Promise.all([runAtRecoverySite(5), addKernel("web")]);
      await platform.waitForProtectedVm("web", (vm) => findFreshness(vm)?.reason === "Superseded", waitTimeoutMs);
      awayCount = await writeFrom(platform.lab, 1);
      const recovered = await waitUntil("the recovered VM answers its probe", async () => {
        const vm = await readRecovered("web");
        return vm !== undefined && isReady(vm) && sloReasonOf(vm) === "Met" && vm;
      });
      expect(recovered.spec).toMatchObject(settings);
      const [disk = ""] = listDisks(recovered);
      expect(findMissingInImage([disk], 0, homeCount)).toBeUndefined();
      expect(findMissingInImage([disk], 1, awayCount)).toBeUndefined();
    },
    faultMsMax,
  );

  test(
    "step 6 brings the VM back with what it wrote at both sites",
    async () => {
      expect(await runAtRecoverySite(6)).toContain("has failed back to hamburg");
      for (const disk of listDisks(await platform.waitForProtectedVm("web", isFresh, waitTimeoutMs))) {
        expect(findMissingInImage([disk], 0, homeCount)).toBeUndefined();
        expect(findMissingInImage([disk], 1, awayCount)).toBeUndefined();
      }
    },
    faultMsMax,
  );

  test(
    "step 7 leaves nothing of the copy, so that the VM can be recovered again",
    async () => {
      await runAtRecoverySite(7);
      const inNamespace = ["--namespace", recoveryNamespace];
      expect(await kubectl(platform, "get", "pvm,virtualmachines,pvc", "--output=name", ...inNamespace)).toBe("");
      expect(await twinrun(platform, "recovery", "list", ...inNamespace)).toMatch(/possible$/m);
      await writeFrom(platform.lab, 2);
    },
    faultMsMax,
  );
});
