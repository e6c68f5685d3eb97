/** A host remembers the TCP windows of a VM that has left, and its firewall drops what does not fit (test/lab/host-firewall.ts). */
import { expect, test } from "@jest/globals";
import { waitForReplies } from "../lab/load.ts";
import { expectUnnoticed, runGuestScenario, waitForPrimary, waitTimeoutMs, waitUntilOnB } from "./guest-scenario.ts";

test(
  "connections survive a failover to a host on which the VM has run before",
  () =>
    runGuestScenario({}, (scenario) =>
      expectUnnoticed(scenario, async (clients) => {
        const { lab, cluster, guest } = scenario;
        // If this fails, run modprobe br_netfilter.
        expect(lab.run("a", ["sysctl", "-n", "net.bridge.bridge-nf-call-iptables"]).trim()).toBe("1");
        expect(await cluster.switchOver("a", guest.name)).toMatchObject({ accepted: true });
        await waitUntilOnB(scenario);
        await waitForReplies(clients, 20, waitTimeoutMs);
        await cluster.powerOff("b");
        await waitForPrimary(scenario, "a");
      }),
    ),
  3 * waitTimeoutMs,
);
