/** A multiqueue NIC with one queue per CPU, as in OpenShift's templates for Linux guests with two or more CPUs. */
import { expect, test } from "@jest/globals";
import { setTimeout as sleep } from "node:timers/promises";
import { present } from "../../../src/lib/assert.ts";
import { startWitnesses, stopWitnesses, sumVerdicts, waitForReplies } from "../../lab/load.ts";
import type { PairHost } from "../../lab/placement.ts";
import { waitTimeoutMs, runHmp, type Scenario, runGuestScenario, waitUntilOnB } from "../guest-scenario.ts";

/** Queues of virtio-net come in pairs, of which the second sends. */
const SENDING_QUEUES = [1, 3];

/** Counts the packets that QEMU has taken from each sending queue, modulo 65,536. */
async function countSent(scenario: Scenario, host: PairHost): Promise<readonly number[]> {
  const nic = present(/^(\S+) \[virtio-net\]/m.exec(await runHmp(scenario, host, "info virtio"))?.[1], "the NIC");
  const counts: number[] = [];
  for (const queue of SENDING_QUEUES) {
    const status = await runHmp(scenario, host, `info virtio-queue-status ${nic} ${queue}`);
    counts.push(Number(present(/^\s*used_idx:\s+([0-9]+)/m.exec(status)?.[1], `a count in ${status}`)));
  }
  return counts;
}

/** The guest chooses the queue by the CPU that sends the reply. */
async function waitForEveryQueue(scenario: Scenario, host: PairHost): Promise<void> {
  const before = await countSent(scenario, host);
  const deadlineMs = Date.now() + waitTimeoutMs;
  while ((await countSent(scenario, host)).some((count, index) => count === before[index])) {
    expect(Date.now()).toBeLessThan(deadlineMs);
    await sleep(200);
  }
}

test(
  "[multiqueue-failover] a guest that sends on several queues continues with all of them after a takeover, and back, and no reply is lost",
  async () => {
    await runGuestScenario({ options: { vcpuCount: 2, nicQueuesCount: 2, secondMonitor: true } }, async (scenario) => {
      const { lab, cluster, guest } = scenario;
      const witnesses = startWitnesses(lab, guest, { connectionsCount: 8, thinkMs: 20, stallMs: 60_000 });
      await waitForReplies(witnesses, 100, waitTimeoutMs);
      await waitForEveryQueue(scenario, "a");

      await cluster.killQemu("a", guest.name);
      await waitUntilOnB(scenario);
      await waitForReplies(witnesses, 100, waitTimeoutMs);
      await waitForEveryQueue(scenario, "b");

      await cluster.powerOff("b");
      await cluster.waitFor("the guest runs on A", ([view]) => view?.primary === "a", waitTimeoutMs);
      await waitForReplies(witnesses, 100, waitTimeoutMs);
      await waitForEveryQueue(scenario, "a");

      const verdict = sumVerdicts(await stopWitnesses(witnesses));
      expect(verdict).toMatchObject({ lost: 0, duplicated: 0, reordered: 0, broken: 0, wrong: 0 });
    });
  },
  4 * waitTimeoutMs,
);
