/**
 * A HighAvailability guest on a cluster. A fault of the primary causes a reboot on the other node, with every
 * acknowledged write. Clients notice nothing else, in particular no planned work or mode change.
 *
 * The tests run in order on one pair. test/integration/long/high-availability.test.ts has the other faults.
 */
import { afterAll, beforeAll, expect, test } from "@jest/globals";
import { setTimeout as sleep } from "node:timers/promises";
import { requestAnnotations } from "../../../src/api/requests.ts";
import { kindOf } from "../../../src/platform/kube/kube-object.ts";
import { assert } from "../../../src/lib/assert.ts";
import { type Client, startClient } from "../../lab/clients/client-process.ts";
import { findMissingInImage } from "../../lab/clients/synced-disk.ts";
import { compareDisks } from "../../lab/disk-comparison.ts";
import { buildProtectedGuest, type ManifestOptions } from "../guest-manifests.ts";
import { kubectl } from "../kubectl.ts";
import { type Platform, sharePlatform, tenantNamespace } from "../platform.ts";
import { diskOf, SerialLog } from "../side-files.ts";
import { describeOnCluster, faultMsMax, log, type FaultContext, setUpMsMax, ClusterWitness } from "../witness.ts";

const guest = "mailbox";
const address = "10.77.0.71";
const connectionsCount = 4;
const SERVICES_MS_MAX = 120_000;
/** For a client whose guest reboots: replies that have not arrived by then never will. */
const STALL_MS = 15_000;

const protectedVms = kindOf("twinrun.dev/v1alpha1", "ProtectedVM");
const options: ManifestOptions = {
  name: guest,
  kind: "busybox",
  address,
  mode: "HighAvailability",
  isVerbose: true,
  placement: { nodes: ["node-a", "node-b"] },
};

describeOnCluster(import.meta.filename)("HighAvailability", () => {
  let platform: Platform;

  beforeAll(async () => {
    platform = await sharePlatform({ log });
    await platform.apply(buildProtectedGuest(options));
    await platform.waitUntilReady(guest, faultMsMax / 2);
  }, setUpMsMax);

  afterAll(async () => {
    await platform.stop();
  }, faultMsMax);

  async function readContext(): Promise<FaultContext & { readonly id: string }> {
    const { status } = await platform.waitUntilReady(guest, faultMsMax / 2);
    const [primary, standby] = [status?.primary?.node ?? "", status?.standby?.node ?? ""];
    return { platform, guest, primary, standby, id: status?.guest ?? "" };
  }

  async function expectReplies(client: Client, count: number): Promise<void> {
    const { repliesCount } = client.progress;
    while (client.progress.repliesCount < repliesCount + count) {
      assert(client.progress.faultsCount === 0, "the client has seen no fault");
      await sleep(100);
    }
  }

  /** Injects a fault at the primary. Every acknowledged write must be on the disk of the side that boots. */
  async function expectBoot(
    what: string,
    inject: (context: FaultContext & { readonly id: string }) => unknown,
  ): Promise<void> {
    const context = await readContext();
    const { id, standby } = context;
    const options = { host: address, connectionsCount, thinkMs: 20, stallMs: STALL_MS };
    const client = startClient(platform.lab, "counted", { ...options, connectTimeoutMs: faultMsMax / 4 });
    await expectReplies(client, 100);
    const serial = new SerialLog(id, standby);
    const injectedAtMs = performance.now();
    await inject(context);
    await serial.waitForKernel(SERVICES_MS_MAX);
    const kernelMs = performance.now() - injectedAtMs;
    await serial.waitForServices(SERVICES_MS_MAX);
    log(
      `${what}: kernel after ${kernelMs.toFixed(0)} ms, services after ${(performance.now() - injectedAtMs).toFixed(0)}`,
    );
    const { acknowledged, faultsCount } = await client.stop();
    expect(faultsCount).toMatchObject({ duplicated: 0, reordered: 0, wrong: 0 });
    acknowledged.forEach((count, connection) => {
      expect(count).toBeGreaterThan(10);
      expect(findMissingInImage([diskOf(id, standby)], connection, count)).toBeUndefined();
    });
  }

  test(
    "its node loses power: it boots on the other node",
    async () => {
      const { primary } = await readContext();
      await expectBoot("power loss", (context) => platform.lab.powerOff(context.primary));
      await platform.lab.powerOn(primary);
      await platform.waitForProtectedVm(guest, ({ status }) => status?.standby?.node === primary);
      const { id, standby } = await readContext();
      const { differingOffsets } = await compareDisks(diskOf(id, primary), diskOf(id, standby), 10_000);
      expect(differingOffsets).toEqual([]);
    },
    faultMsMax,
  );

  test(
    "clients notice no switchover, drain or mode change",
    async () => {
      const witness = await ClusterWitness.watch(platform, options);
      const first = await readContext();
      const ref = { kind: protectedVms, namespace: tenantNamespace, name: guest };
      const annotations = { [requestAnnotations.switchoverTo]: first.standby };
      await platform.cluster.patch(ref, { metadata: { annotations } });
      await platform.waitForProtectedVm(guest, ({ status }) => status?.primary?.node === first.standby);
      log(`switched over to ${first.standby}`);
      for (const mode of ["FaultTolerant", "HighAvailability"]) {
        await readContext();
        await platform.cluster.patch(ref, { spec: { mode } });
        await readContext();
        await witness.waitForReplies();
        log(`it is ${mode} now`);
      }
      await kubectl(
        platform,
        "drain",
        first.standby,
        "--ignore-daemonsets",
        "--delete-emptydir-data",
        "--timeout=180s",
      );
      log(`${first.standby} is drained`);
      await witness.waitForReplies();
      await kubectl(platform, "uncordon", first.standby);
      expect(await readContext()).toMatchObject({ primary: first.primary });
      await witness.expectNothingLost();
    },
    faultMsMax,
  );
});
