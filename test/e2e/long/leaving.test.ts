/** A VM from a template becomes a VirtualMachine, is protected again and released, with the commands and the output of the manual. */
import { afterAll, beforeAll, expect, test } from "@jest/globals";
import { globSync } from "node:fs";
import { present } from "../../../src/lib/assert.ts";
import { type Json, readObject, readObjects, readText } from "../../../src/lib/json-merge.ts";
import { findMissingInImage } from "../../lab/clients/synced-disk.ts";
import { queryGuest } from "../../lab/guest-commands.ts";
import { kubectl, twinrun } from "../kubectl.ts";
import { readBlocks, runBlocks } from "../manual-steps.ts";
import { type Platform, sharePlatform, tenantNamespace } from "../platform.ts";
import { ClusterWitness, describeOnCluster, faultMsMax, log, setUpMsMax } from "../witness.ts";

const guest = { name: "web", kind: "busybox", address: "10.77.0.63", detectionTimeoutMs: 10_000 } as const;
const { name } = guest;

function readIdentity(vmi: Json): Json {
  const { firmware, devices } = readObject(vmi, "spec", "domain");
  return { firmware, macs: readObjects(devices, "interfaces").map(({ macAddress }) => macAddress) };
}

describeOnCluster(import.meta.filename)("leaving Twinrun", () => {
  let platform: Platform;
  let client: ClusterWitness;
  let acknowledgedCount = 0;

  const inTenant = (...args: readonly string[]): Promise<string> => kubectl(platform, "-n", tenantNamespace, ...args);
  const list = async (kind: string): Promise<readonly Json[]> =>
    readObjects(JSON.parse(await inTenant("get", kind, "--output=json")), "items");

  /** Returns the only VMI that is left. */
  async function expectOrdinaryVm(): Promise<Json> {
    const [vmi, ...others] = await list("vmi");
    expect([others, await list("protectedvms")]).toEqual([[], []]);
    expect(JSON.stringify([vmi, await list("vm"), await list("pvc")])).not.toMatch(/"twinrun\.dev\/[^"]*":/);
    expect(await queryGuest(platform.lab, guest, "devices", faultMsMax / 3)).toContain("vda");
    const node = platform.lab.node(present(readText(vmi, "status", "nodeName"), "the VM's node"));
    const disks = globSync(node.diskPath("/var/lib/lab-volumes/*/disk.img"));
    expect([disks.length, findMissingInImage(disks, 0, acknowledgedCount)]).toEqual([1, undefined]);
    return present(vmi, "a VMI");
  }

  /** A test has no terminal, so it cannot confirm. */
  async function unprotectAsShown(flags: string): Promise<void> {
    const [commands = [], outputs = []] = ["sh", "text"].map((each) =>
      ["Release a VirtualMachine", "Keep a VM from a template"].flatMap((heading) =>
        readBlocks("unprotect.md", heading, each),
      ),
    );
    const index = commands.findIndex((each) => each.endsWith(`-n ${tenantNamespace} ${flags}\n`));
    const command = present(commands[index], `an unprotect with ${flags}`).replace("\n", " --yes");
    expect(await runBlocks(platform, [command])).toBe(outputs[index]);
  }

  beforeAll(async () => {
    platform = await sharePlatform({ log });
    client = await ClusterWitness.start(platform, { ...guest, placement: { nodes: ["node-b", "node-a"] } });
  }, setUpMsMax);

  afterAll(() => platform.stop(), faultMsMax);

  test(
    "kubectl delete vmi --all costs no connection",
    async () => {
      const before = await platform.readProtectedVm(name);
      for (const what of [
        ["pods", "--selector=twinrun.dev/guest", "--dry-run=server"],
        ["vmi", "--all"],
      ]) {
        await expect(inTenant("delete", ...what, "--wait=false")).rejects.toThrow("kubectl twinrun stop web -n shop");
      }
      await platform.waitForProtectedVm(
        name,
        ({ status }) => !JSON.stringify(status?.conditions).includes('"reason":"Protected"'),
      );
      const after = await platform.waitUntilReady(name, faultMsMax);
      expect(after.status?.primary).toEqual(before?.status?.primary);
      await client.waitForReplies();
    },
    2 * faultMsMax,
  );

  test(
    "--keep-vm leaves a VirtualMachine with the identity and the data of the second replica",
    async () => {
      log(await twinrun(platform, "switchover", name, "-n", tenantNamespace, "--to=node-a", "--timeout=3m"));
      await client.waitForReplies();
      const { faults, acknowledged } = await client.stop();
      acknowledgedCount = acknowledged[0] ?? 0;
      expect([faults, acknowledgedCount > 0]).toEqual([[], true]);
      const replica = (await list("vmi")).find((vmi) => readText(vmi, "status", "nodeName") === "node-a");
      await unprotectAsShown("--keep-vm --restart");
      const vmi = await expectOrdinaryVm();
      expect(readIdentity(vmi)).toEqual(readIdentity(present(replica, "the primary's VMI")));
    },
    2 * faultMsMax,
  );

  test(
    "that VM is protected live, moves back, and is released with a restart",
    async () => {
      const [protect = ""] = readBlocks("protect.md", "Protect a running VM");
      // The lab has three eligible nodes, for which the page adds this flag.
      await runBlocks(platform, [protect.replace("\n", " --nodes node-a,node-b")]);
      expect((await platform.readProtectedVm(name))?.status?.primary?.node).toBe("node-a");
      await platform.waitUntilReady(name, faultMsMax);
      await unprotectAsShown("--restart");
      await expectOrdinaryVm();
    },
    3 * faultMsMax,
  );
});
