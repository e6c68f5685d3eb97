/** The end of a stopped VM's protection deletes the other replica only if the VM's own disk still has its data. */
import { afterAll, beforeAll, expect, test } from "@jest/globals";
import { globSync, statSync, truncateSync } from "node:fs";
import { present } from "../../../src/lib/assert.ts";
import { mergeJson } from "../../../src/lib/json-merge.ts";
import type { KubeObject } from "../../../src/platform/kube/kube-object.ts";
import { buildMachine, buildProtection } from "../guest-manifests.ts";
import { kubectl, twinrun } from "../kubectl.ts";
import { type Platform, sharePlatform, tenantNamespace } from "../platform.ts";
import { nodes } from "../recovered-guest.ts";
import { waitUntil } from "../wait-until.ts";
import { ClusterWitness, describeOnCluster, faultMsMax, log, setUpMsMax } from "../witness.ts";

const guest = { name: "ledger", kind: "busybox", address: "10.77.0.62" } as const;
const { name } = guest;

describeOnCluster(import.meta.filename)("unprotecting a stopped VM", () => {
  let platform: Platform;

  const list = async (kind: string): Promise<string[]> =>
    (await kubectl(platform, "get", kind, "-n", tenantNamespace, "--output=name")).split("\n").filter(Boolean);
  const run = (command: string, ...flags: readonly string[]): Promise<string> =>
    twinrun(platform, command, name, "-n", tenantNamespace, "--timeout=3m", "--yes", ...flags);

  /** Returns the paths of the VM's own disk and of its copy, which both have data. */
  async function protectAndStop(firstConnection: number): Promise<readonly string[]> {
    const placement = { nodes };
    await platform.apply(buildProtection({ name, placement, detectionTimeoutMs: 10_000 }));
    await platform.waitUntilReady(name, faultMsMax);
    const client = await ClusterWitness.watch(platform, guest, { firstConnection });
    await client.stop();
    await run("stop", "--force");
    return nodes.flatMap((node) => globSync(platform.lab.node(node).diskPath("/var/lib/lab-volumes/*/disk.img")));
  }

  beforeAll(async () => {
    platform = await sharePlatform({ log });
    await platform.apply(mergeJson(buildMachine(guest), { spec: { runStrategy: "Halted" } }) as KubeObject);
  }, setUpMsMax);

  afterAll(() => platform.stop(), faultMsMax);

  test(
    "leaves the VM off, with its own disk unchanged",
    async () => {
      const disk = present((await protectAndStop(0))[0], "a disk");
      const { mtimeMs } = statSync(disk);
      log(await run("unprotect"));
      await waitUntil("no VMI is left", async () => (await list("vmi")).length === 0);
      // The command ends when the copy's deletion has begun. Kubernetes removes its claim afterwards.
      await waitUntil("the copy is removed", async () => (await list("pvc")).length < 2);
      expect(await list("pvc")).toEqual([`persistentvolumeclaim/${name}-disk`]);
      expect(statSync(disk).mtimeMs).toBe(mtimeMs);
    },
    2 * faultMsMax,
  );

  test(
    "retains the copy if that disk was emptied",
    async () => {
      const [disk = "", copy = ""] = await protectAndStop(4);
      const { size } = statSync(disk);
      truncateSync(disk, 0);
      truncateSync(disk, size);
      await run("unprotect", "--no-wait");
      await platform.waitForProtectedVm(name, ({ status }) =>
        JSON.stringify(status?.conditions).includes("would destroy the only copy: run kubectl twinrun start"),
      );
      expect(statSync(copy).blocks).toBeGreaterThan(0);
      await kubectl(platform, "annotate", "protectedvm", name, "-n", tenantNamespace, "twinrun.dev/discard-disks=true");
      await kubectl(platform, "wait", `protectedvm/${name}`, "--for=delete", "-n", tenantNamespace, "--timeout=2m");
    },
    2 * faultMsMax,
  );
});
