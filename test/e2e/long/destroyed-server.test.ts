/**
 * The page "A server has failed", in both layouts of the two-server guide. node-a is destroyed while one VM is stopped, another is
 * unprotected, and a third was stopped without its standby. What the plan says of each is compared with what clients saw confirmed.
 */
import { afterAll, beforeAll, expect, test } from "@jest/globals";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { present } from "../../../src/lib/assert.ts";
import { type ConfirmedWrites, expectBootedWith } from "../confirmed-writes.ts";
import { destroyServer } from "../destroy-server.ts";
import { buildProtectedGuest } from "../guest-manifests.ts";
import { kubectl, twinrun } from "../kubectl.ts";
import { readStep, runBlocks } from "../manual-steps.ts";
import { kubevirtNamespace, type Platform, startPlatform, tenantNamespace } from "../platform.ts";
import { installWithWitness, twoServers, waitForRedundantStore, withWitnessNode } from "../two-servers.ts";
import { waitUntil } from "../wait-until.ts";
import { ClusterWitness, describeOnCluster, faultMsMax, log, setUpMsMax } from "../witness.ts";

const [lost, survivor] = twoServers.nodes;
const placement = { nodes: [lost, survivor] };
const common = { kind: "busybox", placement, detectionTimeoutMs: 10_000, graceSeconds: 120 } as const;
const web = { ...common, name: "web", address: "10.77.0.60" };
const ledger = { ...common, name: "ledger", address: "10.77.0.61" };
const archive = { ...common, name: "archive", address: "10.77.0.62" };
const vms = [web, ledger, archive];

const readPage = (step: number): readonly string[] => readStep("../troubleshooting/server-failed.md", step);

describeOnCluster(import.meta.filename).each(["with", "without"])("%s a witness node,", (layout) => {
  const hasWitnessNode = layout === "with";
  const confirmed = new Map<string, ConfirmedWrites>();
  let platform: Platform;
  /** The survivor's last moment with current data is in this interval. */
  let inSyncMs: { readonly min: number; readonly max: number };

  const inTenant = (...args: readonly string[]): Promise<string> =>
    twinrun(platform, ...args, "--namespace", tenantNamespace);
  const runPage = (step: number): Promise<string> => runBlocks(platform, ["exec 2>&1\n", ...readPage(step)]);
  const backupPath = (): string => join(platform.lab.directory, "backup");
  const expectRecovered = (vm: typeof web): Promise<void> =>
    expectBootedWith(platform, vm, survivor, present(confirmed.get(vm.name), "the confirmed writes"));

  async function write(vm: typeof web, firstConnection: number): Promise<ConfirmedWrites> {
    const client = await ClusterWitness.watch(platform, vm, { firstConnection });
    return { firstConnection, counts: (await client.stop()).acknowledged };
  }

  beforeAll(async () => {
    const installChart = async (started: Platform): Promise<void> => {
      await installWithWitness(started, log);
    };
    platform = await startPlatform({
      kinds: ["busybox"],
      log,
      ...(hasWitnessNode ? { topology: withWitnessNode } : { topology: twoServers, installChart }),
    });
    await kubectl(platform, "label", "node", lost, "rack=2");
    await Promise.all(vms.map((vm) => platform.apply(buildProtectedGuest(vm))));
    const min = Date.now();
    for (const vm of vms) {
      expect((await platform.waitUntilReady(vm.name, faultMsMax)).status?.primary?.node).toBe(lost);
      confirmed.set(vm.name, await write(vm, 0));
    }
    await inTenant("stop", ledger.name, "--yes");
    // The VM can stay stopped only if both replicas have reported a clean stop, which a stalled host may miss.
    const { replicas = [] } = (await platform.readProtectedVm(ledger.name))?.status ?? {};
    expect(replicas).toMatchObject(twoServers.nodes.map(() => ({ content: { isCleanStop: true } })));
    if (!hasWitnessNode) {
      present(platform.lab.plane.findHost(lost), "the control plane").backUp(backupPath());
    }
    await platform.lab.powerOff(survivor);
    inSyncMs = { min, max: Date.now() };
    // These replies prove that node-a has continued alone.
    await Promise.all([write(web, 4), write(archive, 4)]);
    await waitUntil("archive is stopped", () => inTenant("stop", archive.name, "--yes"));

    await destroyServer(platform, lost);
    await platform.lab.powerOn(survivor);
  }, setUpMsMax);

  afterAll(() => platform.stop(), faultMsMax);

  if (!hasWitnessNode) {
    test(
      "the command says how to get a control plane again",
      async () => {
        await expect(runPage(2)).rejects.toThrow(/Do not reboot.*rebuild-control-plane[.]md/s);
        await platform.lab.restoreControlPlane(survivor, backupPath());
        const blocks = readStep("rebuild-control-plane.md", 4, "Rebuild");
        await runBlocks(
          platform,
          blocks.map((block) => block.replaceAll("--namespace kubevirt", `--namespace ${kubevirtNamespace}`)),
        );
      },
      faultMsMax,
    );
  }

  test(
    "one command brings back each VM, with the writes that its plan has promised",
    async () => {
      await waitUntil("the plan knows the state of each VM", async () => {
        await sleep(10_000);
        const plan = await twinrun(platform, "replace-server", lost, "--reason=test", "--dry-run").catch(String);
        log(plan);
        return plan.includes("its Node is deleted");
      });
      const output = await runPage(2);
      const lineOf = ({ name }: typeof web): string => new RegExp(`^shop/${name} .*`, "m").exec(output)?.[0] ?? "";
      expect(lineOf(ledger)).toContain("is stopped, and stays so.");
      expect(output).not.toMatch(/^requested .*ledger|has all commits|a replica that has its data/m);
      for (const vm of [web, archive]) {
        expect(lineOf(vm)).toContain("LOST");
        const shownMs = Date.parse(/as of (\S+Z)/.exec(lineOf(vm))?.[1] ?? "");
        expect(shownMs).toBeGreaterThan(inSyncMs.min);
        expect(shownMs).toBeLessThan(inSyncMs.max);
        await expectRecovered(vm);
      }
      expect(output).toMatch(hasWitnessNode ? /^added an empty etcd member/m : /^the pair store on node-b decides/m);
      await inTenant("start", ledger.name);
      await expectRecovered(ledger);
    },
    2 * faultMsMax,
  );

  test(
    "a new server gets the labels and the place in the quorum, and protects the VMs",
    async () => {
      await platform.lab.powerOn(lost);
      await runPage(3);
      expect(await kubectl(platform, "get", "nodes", "--selector=rack=2")).toContain(lost);
      await platform.waitForPods(log);
      if (!hasWitnessNode) {
        await waitForRedundantStore(platform);
      }
      for (const { name } of vms) {
        expect((await platform.waitUntilReady(name, faultMsMax / 2)).status?.retiredVolumes).toBeUndefined();
      }
    },
    faultMsMax,
  );
});
