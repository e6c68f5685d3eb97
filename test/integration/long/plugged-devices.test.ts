/** Hotplug and unplug that bypass the policies, in the cases that a takeover alone does not resolve. */
import { expect, test } from "@jest/globals";
import { hasProblem } from "../../lab/cluster.ts";
import {
  runInGuest,
  waitTimeoutMs,
  plugDisk,
  runHmp,
  type Scenario,
  waitForFault,
  withMonitor,
  expectUnnoticed,
  waitUntilOn,
} from "../guest-scenario.ts";
import { type Pair, sharePair, type PairOptions } from "../shared-pair.ts";

const withPair = sharePair({ disksCount: 3, options: { secondMonitor: true } });
const withClients = (body: (pair: Pair) => Promise<void>, options?: PairOptions): Promise<void> =>
  withPair((pair) => expectUnnoticed(pair, () => body(pair)), options);
const refusal = { type: "InSync", reason: "Unprotected", names: ["virtio-blk-pci"] } as const;

/** The guest learns of a change some time after its QEMU. */
async function expectDevices(scenario: Scenario, expected: string): Promise<void> {
  const deadlineMs = Date.now() + waitTimeoutMs;
  let devices = await runInGuest(scenario, "devices");
  while (devices !== expected && Date.now() < deadlineMs) {
    devices = await runInGuest(scenario, "devices");
  }
  expect(devices).toBe(expected);
}

test(
  "a disk hotplugged into a guest without a standby stays, and the status explains why no standby is accepted",
  async () => {
    await withClients(async (scenario) => {
      const { cluster, guest, primary, standby } = scenario;
      await cluster.powerOff(standby);
      await cluster.waitFor("it is alone", ([view]) => view?.sides[primary]?.report?.state === "alone", waitTimeoutMs);
      await withMonitor(scenario, primary, (monitor) => plugDisk(scenario, monitor));
      cluster.powerOn(standby);
      await cluster.waitForProblem(primary, guest.name, refusal, waitTimeoutMs);
      await expectDevices(scenario, "vda vdb vdc vdd eth0 1");
      // Unplugging needs the guest's cooperation: the disk goes once the guest releases it.
      await runHmp(scenario, primary, "device_del plugged");
      await cluster.waitUntilProtected(waitTimeoutMs);
      await expectDevices(scenario, "vda vdb vdc eth0 1");
      await cluster.killQemu(primary, guest.name);
      await waitUntilOn(scenario, standby);
    });
  },
  3 * waitTimeoutMs,
);

test(
  "in HighAvailability a hotplugged disk is reported, and the guest keeps running with it",
  async () => {
    await withClients(
      async (scenario) => {
        const { primary } = scenario;
        await withMonitor(scenario, primary, (monitor) => plugDisk(scenario, monitor));
        await waitForFault(scenario, primary);
        const [view] = await scenario.cluster.waitUntilProtected(waitTimeoutMs);
        expect(view?.primary).toBe(primary);
        await expectDevices(scenario, "vda vdb vdc vdd eth0 1");
      },
      { mode: "HighAvailability", consumes: true },
    );
  },
  2 * waitTimeoutMs,
);

test(
  "clients do not notice an unplugged disk; the guest survives the next failover, or the missing standby is explained",
  async () => {
    await withClients(
      async (scenario) => {
        const { cluster, guest, primary, standby } = scenario;
        await runHmp(scenario, primary, "device_del disk2-device");
        await waitForFault(scenario, primary);
        // If a checkpoint fails first, the guest stays. Otherwise the standby takes over, and its QEMU loses the disk only if
        // the last checkpoint is from between the request and the guest's eject.
        const [view] = await cluster.waitFor(
          "the standby is refused, or runs the guest with protection",
          ([each]) => hasProblem(each?.sides[standby], refusal) || (each?.primary === standby && each.isProtected),
          waitTimeoutMs,
        );
        if (view?.isProtected === true) {
          await cluster.killQemu(standby, guest.name);
          await waitUntilOn(scenario, primary);
        } else {
          await expectDevices(scenario, "vda vdb eth0 1");
        }
      },
      { consumes: true },
    );
  },
  2 * waitTimeoutMs,
);
