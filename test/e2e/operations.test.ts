/**
 * The operations that overwrite or delete disks, one case each, on a cluster with the chart's defaults. One VM goes through all of
 * them, so each also has to preserve the writes of the earlier ones. The long suites have their other cases.
 */
import { afterAll, beforeAll, expect, jest } from "@jest/globals";
import { globSync } from "node:fs";
import { join } from "node:path";
import type { ProtectedVm } from "../../src/api/protected-vm.ts";
import { present } from "../../src/lib/assert.ts";
import { mergeJson } from "../../src/lib/json-merge.ts";
import type { KubeObject } from "../../src/platform/kube/kube-object.ts";
import type { ClientLab } from "../lab/clients/client-process.ts";
import { findMissingInImage } from "../lab/clients/synced-disk.ts";
import { destroyServer } from "./destroy-server.ts";
import { applyVaultPolicy, HOST_VAULT_POLICY } from "./host-vault.ts";
import { kubectl, twinrun } from "./kubectl.ts";
import { isReady, type Platform, startPlatform, tenantNamespace } from "./platform.ts";
import { findFreshness, guest, guestOptions, listDisks, waitTimeoutMs, writeFrom } from "./recovered-guest.ts";
import { RecoverySite } from "./recovery-site.ts";
import { createSteps } from "./steps.ts";
import { waitUntil } from "./wait-until.ts";
import { ClusterWitness, describeOnCluster, faultMsMax, log, setUpMsMax } from "./witness.ts";

const { name } = guestOptions;

jest.setTimeout(faultMsMax);

describeOnCluster(import.meta.filename)("confirmed writes survive", () => {
  let platform: Platform;
  let site: RecoverySite;
  /** The number of confirmed writes, by connection. Each connection writes to sectors of its own. */
  const confirmed = new Map<number, number>();

  const step = createSteps(async () => log(JSON.stringify((await platform.readProtectedVm(name))?.status ?? {})));
  const run = (command: string, ...flags: readonly string[]): Promise<string> =>
    twinrun(platform, command, name, ...flags, "--namespace", tenantNamespace, `--timeout=${waitTimeoutMs}ms`);
  const waitFor = (condition: (vm: ProtectedVm) => boolean): Promise<ProtectedVm> =>
    platform.waitForProtectedVm(name, condition, waitTimeoutMs);
  const isFresh = (vm: ProtectedVm): boolean => isReady(vm) && findFreshness(vm)?.reason === "Fresh";

  async function write(from: ClientLab, connection: number): Promise<void> {
    confirmed.set(connection, await writeFrom(from, connection));
  }

  function expectConfirmedWrites(disk: string): void {
    const missing = [...confirmed].flatMap(
      ([connection, count]) => findMissingInImage([disk], connection, count) ?? [],
    );
    expect({ disk, missing }).toEqual({ disk, missing: [] });
    log(`${disk} has ${[...confirmed.values()].join(" + ")} confirmed writes`);
  }

  // The cluster is not shared with other files, because a deleted node cannot be reset.
  beforeAll(async () => {
    platform = await startPlatform({ kinds: ["busybox"], log });
    site = new RecoverySite(platform);
    await site.start("lab", { restoreKeys: [await applyVaultPolicy(platform, site.endpoint)] });
    const spec = { disasterRecovery: { policyRef: { name: HOST_VAULT_POLICY } } };
    await platform.apply(mergeJson(guest, { spec }) as unknown as KubeObject);
    await waitFor(isFresh);
    await write(platform.lab, 0);
  }, setUpMsMax);

  afterAll(async () => {
    await (site as RecoverySite | undefined)?.stop();
    await (platform as Platform | undefined)?.stop();
  });

  step("a restore: on both replicas if they preceded the snapshot, and else in the state that it saves", async () => {
    await run("snapshot", "before-patch");
    await write(platform.lab, 1);
    await run("restore", "before-patch", "--yes");
    const point = /^before-restore-\S+ +(\d+)/m.exec(await run("snapshot", "--list"))?.[1];
    const saved = join(site.directory, "saved.raw");
    await site.run("export", "shop/web", "--point", present(point, "the saved state"), "--to", saved);
    expectConfirmedWrites(saved);

    confirmed.delete(1);
    for (const disk of listDisks(await waitFor(isFresh))) {
      expectConfirmedWrites(disk);
      expect(findMissingInImage([disk], 1, 1)).toMatchObject({ kind: "lost" });
    }
  });

  step("a failback, from both sites", async () => {
    await write(platform.lab, 2);
    await site.run("move", "shop/web", "--reason", "new switches", "--yes");
    await waitFor((vm) => findFreshness(vm)?.reason === "Superseded");
    await write(site.host, 3);
    await site.run("failback", "shop/web", "--yes", "--force");
    listDisks(await waitFor(isFresh)).forEach(expectConfirmedWrites);
  });

  step("replace-server, after the primary's server was destroyed under a client", async () => {
    const firstConnection = 4;
    const client = await ClusterWitness.watch(platform, guestOptions, { firstConnection });
    const { primary, standby } = await client.readContext();
    await destroyServer(platform, primary);
    await client.waitForReplies();
    await kubectl(platform, "wait", `node/${primary}`, "--for=condition=Ready=Unknown", `--timeout=${waitTimeoutMs}ms`);
    log(await twinrun(platform, "replace-server", primary, "--to=node-c", "--reason=destroyed", "--yes"));
    const vm = await waitFor((each) => isReady(each) && each.status?.standby?.node === "node-c");
    expect(vm.status?.primary?.node).toBe(standby);
    expect(await kubectl(platform, "get", "nodes", "--output=name")).not.toContain(primary);

    await client.waitForReplies();
    client.confirmedCounts.forEach((count, index) => confirmed.set(firstConnection + index, count));
    await client.expectNothingLost();
    listDisks(vm).forEach(expectConfirmedWrites);
  });

  step("unprotect, on the only disk that it leaves", async () => {
    await write(platform.lab, 8);
    log(await run("unprotect", "--keep-vm", "--restart", "--yes"));
    expect(await platform.readProtectedVm(name)).toBeUndefined();
    await write(platform.lab, 9);
    const listImages = (): readonly string[] =>
      platform.lab.nodeNames.flatMap((node) =>
        globSync(platform.lab.node(node).diskPath("/var/lib/lab-volumes/*/disk.img")),
      );
    await waitUntil("only one disk is left", () => listImages().length === 1);
    expectConfirmedWrites(present(listImages()[0], "a disk"));
  });
});
