/** `kubectl twinrun resize` beyond the acceptance suite: a rollback, block volumes, and claims that cannot be expanded. */
import { afterAll, beforeAll, expect, test } from "@jest/globals";
import { mergeJson } from "../../../src/lib/json-merge.ts";
import type { KubeObject } from "../../../src/platform/kube/kube-object.ts";
import { formatDial, queryGuest } from "../../lab/guest-commands.ts";
import { guestPorts } from "../../lab/guests.ts";
import { unsizedStorageClass } from "../../lab/kubernetes/storage.ts";
import { buildMachine, buildProtection } from "../guest-manifests.ts";
import { kubectl, twinrun } from "../kubectl.ts";
import { type Platform, sharePlatform, tenantNamespace } from "../platform.ts";
import { ClusterWitness, describeOnCluster, faultMsMax, log, setUpMsMax } from "../witness.ts";

const placement = { nodes: ["node-a", "node-b"] };
const common = { kind: "busybox", placement, detectionTimeoutMs: 5_000 } as const;
const adopted = { ...common, name: "adopted", address: "10.77.0.81" };
const block = { ...common, name: "block", address: "10.77.0.82", volumeMode: "Block" } as const;
const unsized = { ...common, name: "unsized", address: "10.77.0.83", storageClassName: unsizedStorageClass } as const;
const MIB = 2 ** 20;

type Guest = { readonly name: string; readonly address: string };

describeOnCluster(import.meta.filename)("resize", () => {
  let platform: Platform;

  beforeAll(async () => {
    platform = await sharePlatform({ log });
  }, setUpMsMax);

  afterAll(async () => {
    await platform.stop();
  }, faultMsMax);

  async function run(line: string): Promise<void> {
    log(await twinrun(platform, ...line.split(" "), "--yes", "--timeout", "4m", "--namespace", tenantNamespace));
  }

  /** Has the guest read 16 sectors of its first disk, and pipes them into `filter`. */
  async function readSectors({ address }: Guest, first: number, filter: string): Promise<string> {
    const script = `${formatDial(address, guestPorts.sectors)}; echo vda ${first} 16 >&3; ${filter} <&3`;
    return (await platform.lab.execute("c", ["timeout", "60", "bash", "-c", script])).trim();
  }

  async function growAndFailOver(guest: Guest, witness: ClusterWitness, mib: number): Promise<void> {
    const readEnd = (): Promise<string> => readSectors(guest, (mib * MIB) / 512 - 1, "wc -c");
    await run(`resize ${guest.name} --disk disk=${mib}Mi`);
    expect(await readEnd()).toBe("512");
    await witness.injectAndRecover({
      what: "failover",
      inject: () => run(`failover ${guest.name}`),
      ends: "elsewhere",
    });
    expect(await readEnd()).toBe("512");
    await witness.expectNothingLost();
  }

  async function readDevices(guest: Guest): Promise<string> {
    await platform.waitUntilReady(guest.name, faultMsMax / 4);
    return queryGuest(platform.lab, guest, "devices", faultMsMax / 4);
  }

  test(
    "a VM that fits on no node comes back with its previous hardware",
    async () => {
      // A VM that starts before it is protected may get its volume on the third node.
      await platform.apply(mergeJson(buildMachine(adopted), { spec: { runStrategy: "Halted" } }) as KubeObject);
      await platform.apply(buildProtection(adopted));
      await platform.waitUntilReady(adopted.name, faultMsMax / 2);
      await run("resize adopted --cpus 2 --memory 160Mi --add-disk data=64Mi --nic second=lan --restart now");
      await platform.waitUntilReady(adopted.name, faultMsMax / 4);
      await expect(run("resize adopted --cpus 200 --remove-disk data --restart now")).rejects.toThrow(
        /Insufficient cpu/,
      );
      expect(await readDevices(adopted)).toBe("vda vdb eth0 eth1 2");
      await run("resize adopted --cancel");
      const jsonPath = "jsonpath={.spec.template.spec.domain.cpu.cores}";
      expect(await kubectl(platform, "get", "virtualmachine", "adopted", "-n", tenantNamespace, "-o", jsonPath)).toBe(
        "2",
      );
      await run("stop adopted");
    },
    faultMsMax,
  );

  test(
    "a block volume grows under a counting client, and the failover after it loses nothing",
    async () => {
      await growAndFailOver(block, await ClusterWitness.start(platform, block), 256);
    },
    faultMsMax,
  );

  test(
    "on local-path a disk grows without its claims, and only as far as the file system has space",
    async () => {
      await platform.lab.storage.addClass(unsizedStorageClass);
      const witness = await ClusterWitness.start(platform, unsized);
      const annotate = (change: string): Promise<string> =>
        kubectl(platform, "annotate", "storageclass", unsizedStorageClass, `twinrun.dev/expand-claims${change}`);
      const waitForLimit = (hasLimit: boolean): Promise<unknown> =>
        platform.waitForProtectedVm(
          unsized.name,
          ({ status }) => (status?.hardware?.disks?.[0]?.limit !== undefined) === hasLimit,
          faultMsMax / 4,
        );
      await annotate("=true");
      await waitForLimit(true);
      await expect(run("resize unsized --disk disk=256Mi")).rejects.toThrow(/cannot be resized.*not allow expansion/);
      await annotate("-");
      await waitForLimit(false);
      await expect(run("resize unsized --disk disk=60Ti")).rejects.toThrow(/has space for .* free space/);
      await growAndFailOver(unsized, witness, 256);
    },
    faultMsMax,
  );
});
