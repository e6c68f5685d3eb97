/** The volumes of a pod can be reached only while its QEMU runs, and the last writes have to reach the vault after that. */
import { expect, test } from "@jest/globals";
import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { present } from "../../../src/lib/assert.ts";
import { SOURCE_SOCKET } from "../../../src/replication/core/journal/source-port.ts";
import { readFinalPoint } from "../../../src/replication/engine/journal/final-point-file.ts";
import { CourierChild } from "../../fixtures/recovery/courier-child.ts";
import { readFullPoint, VaultProcess } from "../../fixtures/recovery/vault-process.ts";
import { issueShared } from "../../fixtures/replication/agent-host.ts";
import { buildRecoveryOrder } from "../../fixtures/replication/guest-assignment.ts";
import { sendGuestCommand } from "../../lab/guest-commands.ts";
import { withLab } from "../../lab/hosts.ts";
import { provideImage } from "../../lab/images.ts";
import { startControlPlane } from "../../lab/kubernetes/control-plane.ts";
import { startWitnesses, waitForReplies } from "../../lab/load.ts";
import { placeGuest } from "../../lab/placement.ts";
import { createPodCluster } from "../../lab/pod-cluster.ts";
import { expectNoClientErrors, runPodScenario } from "../pod-scenario.ts";

const timeoutMs = 150_000;

test(
  "the vault gets the last writes of a VM whose pod has ended",
  () =>
    withLab({}, async (lab) => {
      const image = await provideImage("busybox", () => undefined);
      const guest = placeGuest(lab, { name: "web", kind: "busybox", image, index: 0 }, "a");
      const cluster = await createPodCluster(lab, await startControlPlane(), guest);
      const vault = await VaultProcess.start(join(lab.diskDirectory("q"), "vault"));
      const runDirectory = join(lab.runDirectory("a"), "web");
      const order = buildRecoveryOrder({
        vault: { host: "127.0.0.1", port: vault.port },
        tls: await issueShared("here", "site"),
        directory: lab.diskDirectory("q"),
      });
      // These agents have no Secret mounted, so their own couriers fail, and the test runs one.
      const runCourier = async (isDone: (courier: CourierChild) => boolean): Promise<void> => {
        const courier = new CourierChild({ order, node: "host-a", sourceSocket: join(runDirectory, SOURCE_SOCKET) });
        await cluster.waitFor("the courier is done", () => isDone(courier), timeoutMs).finally(() => courier.kill());
      };
      const isNewestPointEqual = (): Promise<boolean> =>
        vault.read(async (reader) => {
          const storedGuest = present((await reader.listGuests(order.guest.name))[0], "the VM");
          const [disk] = await readFullPoint(reader, storedGuest, storedGuest.points[0]?.number ?? 0);
          return present(disk, "a disk").equals(readFileSync(guest.specs.a.disks[0]?.path ?? ""));
        });
      const run = async (): Promise<void> => {
        const machine = { ...order.guest.machine, disks: [{ id: "disk0", bus: "virtio" as const }], nics: [] };
        await cluster.patchPair({
          spec: {
            recovery: {
              policy: "far-away",
              vault: order.vault,
              objectiveSeconds: 60,
              consistency: "Crash",
              whenSuperseded: "Stop",
              guest: { ...order.guest, machine },
            },
          },
        });
        await runCourier(({ report }) => (report?.points.length ?? 0) > 0);
        const witnesses = startWitnesses(lab, guest, { connectionsCount: 2, thinkMs: 20, stallMs: timeoutMs });
        await waitForReplies(witnesses, 20, timeoutMs);
        await expectNoClientErrors(witnesses);
        await sendGuestCommand(lab, guest, "poweroff");
        await cluster.waitFor(
          "the pod has ended, and the pair reports that the final point is not sent",
          ({ a }) => a?.role === "ended" && a.courier?.trouble !== undefined && cluster.podOf("a").hasExited,
          timeoutMs,
        );
        expect(readFinalPoint(runDirectory)?.disks.map(({ path }) => existsSync(path))).toEqual([false]);
        expect(await isNewestPointEqual()).toBe(false);
        await runCourier(() => readFinalPoint(runDirectory) === undefined);
        expect(await isNewestPointEqual()).toBe(true);
      };
      await runPodScenario({ cluster, waitTimeoutMs: timeoutMs, run }).finally(() => vault.close());
    }),
  4 * timeoutMs,
);
