/**
 * End-to-end DRPolicy test: agents and couriers in pods, and a vault on its own host with a guest network. The site is
 * lost, its guest runs at the vault and fails back incrementally. Finally the same cluster acts as the other site,
 * recovers the guest under another name with `recoverFrom`, and fails it back again.
 */
import { afterAll, beforeAll, expect, test } from "@jest/globals";
import { randomBytes } from "node:crypto";
import { closeSync, openSync, readFileSync, writeFileSync, writeSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import type { ProtectedVm } from "../../../src/api/protected-vm.ts";
import { FAILBACK_SECRET } from "../../../src/api/failback.ts";
import { present } from "../../../src/lib/assert.ts";
import { type Json, mergeJson } from "../../../src/lib/json-merge.ts";
import type { ControlResults } from "../../../src/recovery/vault/cli/control-messages.ts";
import { issueShared } from "../../fixtures/replication/agent-host.ts";
import { startClient } from "../../lab/clients/client-process.ts";
import { findMissingInImage } from "../../lab/clients/synced-disk.ts";
import { kubectl, twinrun } from "../kubectl.ts";
import { isReady, type Platform, startPlatform, tenantNamespace } from "../platform.ts";
import {
  encodeRecovery,
  findFreshness,
  guest,
  listDisks,
  nodes,
  waitTimeoutMs,
  guestOptions,
  writeFrom,
  encodeTlsSecret,
} from "../recovered-guest.ts";
import { RecoverySite } from "../recovery-site.ts";
import { qemuOf } from "../side-files.ts";
import { describeOnCluster, faultMsMax, log, setUpMsMax } from "../witness.ts";

const MIB = 2 ** 20;
/** Incompressible data after the area that clients write. A failback by full copy would have to send it. */
const ballast = { offset: 64 * MIB, bytes: 32 * MIB };

describeOnCluster(import.meta.filename)("disaster recovery on a cluster", () => {
  let platform: Platform;
  let site: RecoverySite;

  beforeAll(async () => {
    platform = await startPlatform({ kinds: ["busybox"], installChart, log });
  }, setUpMsMax);

  afterAll(async () => {
    await (site as RecoverySite | undefined)?.stop();
    await (platform as Platform | undefined)?.stop();
  }, faultMsMax);

  async function installChart(started: Platform): Promise<void> {
    site = new RecoverySite(started);
    await site.start("here");
    const { endpoint } = site;
    await started.installChart({ vault: { endpoint, tlsSecret: "reader" } }, log);
    await started.apply(encodeTlsSecret("reader", await issueShared("admin", "operator")));
    await started.apply(encodeTlsSecret("far-away", await issueShared("here", "site")));
    await started.apply(encodeTlsSecret(FAILBACK_SECRET, await issueShared("returns", "site")));
  }

  const waitForPolicy = (condition: string): Promise<string> =>
    kubectl(platform, "wait", "drpolicy/far-away", `--for=condition=${condition}`, `--timeout=${waitTimeoutMs}ms`);

  const waitForFreshness = (reason: string): Promise<ProtectedVm> =>
    platform.waitForProtectedVm("web", (vm) => findFreshness(vm)?.reason === reason, waitTimeoutMs);

  /** Reapplies the manifests, as a GitOps tool does on each sync. */
  async function applyFromGit(...items: readonly Json[]): Promise<void> {
    const path = join(site.directory, "git.json");
    writeFileSync(path, JSON.stringify({ apiVersion: "v1", kind: "List", items }));
    await kubectl(platform, "apply", "--server-side", "--field-manager=gitops", "--filename", path);
  }

  /** Resolves with the uids and generations of what was applied, and of what follows from it. */
  async function applyPolicy(): Promise<string> {
    const target = { endpoint: site.endpoint, credentialsSecretRef: { name: "far-away" } };
    await applyFromGit(
      {
        apiVersion: "twinrun.dev/v1alpha1",
        kind: "DRPolicy",
        metadata: { name: "far-away" },
        spec: { target, recoveryPointObjectiveSeconds: 30 },
      },
      mergeJson(guest, { spec: { disasterRecovery: { policyRef: { name: "far-away" } } } }),
    );
    await waitForPolicy("RecoveryPointsFresh");
    await sleep(3_000); // For the operator to act on a change, if there was one.
    const columns = "--output=custom-columns=:.kind,:.metadata.uid,:.metadata.generation";
    return kubectl(platform, "get", "drpolicies,protectedvms,guestpairs", "--all-namespaces", columns);
  }

  async function expectFailback(connection: number, writtenCount: number): Promise<void> {
    await site.run("failback", "shop/web", "--yes", "--force");
    await expectHome(connection, writtenCount);
  }

  /** Both sides must have the vault's latest point, with little traffic on the WAN link. */
  async function expectHome(connection: number, writtenCount: number): Promise<void> {
    const exported = join(site.directory, `returned-${connection}.raw`);
    await site.run("export", "shop/web", "--to", exported);
    const point = readFileSync(exported);
    const isHome = (vm: ProtectedVm): boolean => isReady(vm) && findFreshness(vm)?.reason === "Fresh";
    for (const disk of listDisks(await platform.waitForProtectedVm("web", isHome, waitTimeoutMs))) {
      expect(findMissingInImage([disk], connection, writtenCount)).toBeUndefined();
      expect(readFileSync(disk).subarray(0, point.length).equals(point)).toBe(true);
    }
    const [row] = JSON.parse(await site.run("report", "-o", "json")) as ControlResults["report"];
    const failbacks = (row?.moves ?? []).filter(({ tag }) => tag === "returned");
    log(`bytes over the WAN: ${failbacks.map(({ bytes }) => bytes).join(", ")}; the disk has ${point.length}`);
    expect(failbacks.length).toBeGreaterThan(0);
    expect(Math.max(...failbacks.map(({ bytes }) => bytes))).toBeLessThan(ballast.bytes / 16);
  }

  test(
    "a guest with a DRPolicy has fresh points, and applying both again changes nothing",
    async () => {
      await applyFromGit(guest);
      const data = randomBytes(ballast.bytes);
      for (const disk of listDisks(await platform.waitUntilReady("web", waitTimeoutMs))) {
        const file = openSync(disk, "r+");
        writeSync(file, data, 0, data.length, ballast.offset);
        closeSync(file);
      }
      const first = await applyPolicy();
      log(first);
      expect(first).toMatch(/^DRPolicy +\S+ +1$/m);
      expect(await applyPolicy()).toBe(first);
      expect(await twinrun(platform, "recovery", "points", "web", "--namespace", tenantNamespace)).toMatch(/Crash/);
    },
    faultMsMax,
  );

  test(
    "a recovery test at the vault appears in the source site's report",
    async () => {
      expect(await site.run("test", "shop/web")).toMatch(/^passed/m);
      await waitForPolicy("RecoveryTested");
      const report = await twinrun(platform, "recovery", "report", "-o", "csv", "--namespace", tenantNamespace);
      log(report);
      expect(report).toMatch(/^shop,web,far-away,30,.*Z,true/m);
    },
    faultMsMax,
  );

  test(
    "after a site loss the guest runs at the vault, and stays paused at the site when that recovers",
    async () => {
      const { status } = await platform.waitUntilReady("web", waitTimeoutMs);
      await writeFrom(platform.lab, 0); // The vault may never get these writes; then the failback has to undo them.
      await Promise.all(nodes.map((node) => platform.lab.powerOff(node)));
      await site.run("start", "shop/web", "--reason", "power loss", "--yes", "--force-owner");
      await Promise.all(nodes.map((node) => platform.lab.powerOn(node)));
      const vm = await waitForFreshness("Superseded");
      log(JSON.stringify(vm.status?.conditions));
      expect(findFreshness(vm)?.message).toContain("power loss");
      expect(vm.status?.disasterRecovery?.points?.length).toBeGreaterThan(0);
      await sleep(10_000);
      expect(() => qemuOf(present(status?.guest, "the guest's name"), status?.primary?.node ?? "")).toThrow();
    },
    faultMsMax,
  );

  test(
    "the guest fails back incrementally, with its writes from the recovery site",
    async () => {
      await expectFailback(1, await writeFrom(site.host, 1));
      await writeFrom(platform.lab, 2);
    },
    faultMsMax,
  );

  test(
    "a guest that was moved to the vault is paused in its pod, and also fails back",
    async () => {
      const homeCount = await writeFrom(platform.lab, 3);
      await site.run("move", "shop/web", "--reason", "new switches", "--yes");
      await waitForFreshness("Superseded");
      await expectFailback(4, await writeFrom(site.host, 4));
      const [disk = ""] = listDisks(await platform.waitUntilReady("web", waitTimeoutMs));
      expect(findMissingInImage([disk], 3, homeCount)).toBeUndefined();
    },
    faultMsMax,
  );

  test(
    "a guest that moves into a cluster has every acknowledged write, and is paused at the source",
    async () => {
      await writeFrom(platform.lab, 9); // After its failback the guest is protected before it has booted.
      const connection = 5;
      // It writes until the guest is paused for the move.
      const options = { host: guestOptions.address, connectionsCount: 1, firstConnection: connection, thinkMs: 200 };
      const client = startClient(platform.lab, "counted", { ...options, stallMs: 30_000 });
      await kubectl(platform, "annotate", "namespace", tenantNamespace, "twinrun.dev/may-recover=here:shop");
      await platform.apply(encodeRecovery("moved", { use: "Takeover", source: "Running", reason: "new switches" }));
      const moved = await platform.waitUntilReady("moved", waitTimeoutMs);
      await waitForFreshness("Superseded");
      const [count = 0] = (await client.stop()).acknowledged;
      log(`${count} writes were acknowledged; ${JSON.stringify(moved.status?.recovery)}`);
      expect(count).toBeGreaterThan(0);
      for (const disk of listDisks(moved)) {
        expect(findMissingInImage([disk], connection, count)).toBeUndefined();
      }
    },
    faultMsMax,
  );

  test(
    "a guest fails back from a cluster with its writes, after a first failback was cancelled",
    async () => {
      const failBack = (...flags: readonly string[]): Promise<string> =>
        twinrun(platform, "recovery", "failback", "moved", "--namespace", tenantNamespace, "--yes", ...flags);
      const timeout = `--timeout=${Math.round(waitTimeoutMs / 1_000)}s`;
      const readPhase = async (): Promise<string | undefined> =>
        (await platform.readProtectedVm("moved"))?.status?.recovery?.return?.phase;
      const earlyCount = await writeFrom(platform.lab, 6);
      await failBack("--no-wait");
      const isCopying = ({ status }: ProtectedVm): boolean => status?.recovery?.return?.phase === "Copying";
      await platform.waitForProtectedVm("moved", isCopying, waitTimeoutMs);
      await failBack("--call-off", timeout);
      expect([undefined, "CalledOff"]).toContain(await readPhase());

      // It writes until the guest is paused for its last point.
      const options = { host: guestOptions.address, connectionsCount: 1, firstConnection: 7, thinkMs: 200 };
      const client = startClient(platform.lab, "counted", { ...options, stallMs: 30_000 });
      const output = await failBack(timeout);
      const [count = 0] = (await client.stop()).acknowledged;
      log(`${count} writes were acknowledged; ${output}`);
      expect(await readPhase()).toBe("Returned");
      expect(count).toBeGreaterThan(0);
      await expectHome(7, count);
      const [disk = ""] = listDisks(await platform.waitUntilReady("web", waitTimeoutMs));
      expect(findMissingInImage([disk], 6, earlyCount)).toBeUndefined();

      // Both have the same address, and only the one at the source site accepts new writes.
      const homeCount = await writeFrom(platform.lab, 8);
      expect(findMissingInImage([disk], 8, homeCount)).toBeUndefined();
      const described = await twinrun(platform, "describe", "moved", "--namespace", tenantNamespace);
      log(described);
      expect(described).toMatch(/Step: +Returned/);
    },
    faultMsMax,
  );
});
