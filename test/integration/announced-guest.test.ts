/** A new standby's pod has the guest's MAC address before its QEMU is there, and switches learn the wrong place from it. */
import { expect, test } from "@jest/globals";
import { present } from "../../src/lib/assert.ts";
import { ask, patienceMs, tellOfGuest } from "./guest-story.ts";

test(
  "[announce-while-waiting] a silent guest that waits for its standby gets its clients' packets back from the other host",
  async () => {
    await tellOfGuest({ options: { withoutIpv6: true } }, async (story) => {
      const { lab, cluster, guest } = story;
      const { mac } = present(guest.specs.a.nics[0], "a network card");
      const remembered = await ask(story, "remember");
      await cluster.agents.b.stop();
      await cluster.waitFor("the guest runs alone", ([view]) => view?.sides.a?.report?.state === "alone", patienceMs);

      // The client does not ask for the address by broadcast, which the guest would hear and answer.
      const route = await lab.execute("c", ["ip", "route", "get", guest.address]);
      const device = present(/ dev (\S+)/.exec(route)?.[1], "the client's interface");
      await lab.execute("c", ["ip", "neighbour", "replace", guest.address, "lladdr", mac, "dev", device]);
      const pod = [
        `ip link add pod address ${mac} type veth peer name pod-port`,
        "ip link set pod-port master br-guest up",
        "ip link set pod up",
        "ip address add 192.0.2.1/24 dev pod",
        // Longer than QEMU repeats the announcement with which the guest began to run alone.
        "for _ in 1 2 3 4 5 6; do echo >/dev/udp/192.0.2.2/9; sleep 1; done",
        "ip link delete pod",
      ];
      await lab.execute("b", ["bash", "-ec", pod.join("\n")]);

      expect(await ask(story, "recall")).toBe(remembered);
    });
  },
  3 * patienceMs,
);
