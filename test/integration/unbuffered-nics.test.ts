/** A VM with a NIC whose output cannot be buffered serves its clients, and is not reported as protected. */
import { expect, jest, test } from "@jest/globals";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { createCluster } from "../lab/cluster.ts";
import { waitForGuest } from "../lab/guest-health.ts";
import { type Lab, withLab } from "../lab/hosts.ts";
import { provideImage } from "../lab/images.ts";
import { pairHosts, placeGuest } from "../lab/placement.ts";
import { countBoots, expectUnnoticed, runHmp, runWithClients, type Scenario, waitTimeoutMs } from "./guest-scenario.ts";

jest.setTimeout(3 * waitTimeoutMs);

const problem = { type: "InSync", names: ["netdev extra", "user"] } as const;

function addUserNic(lab: Lab): void {
  for (const host of pairHosts) {
    const path = join(lab.diskDirectory(host), "etc/assignments.json");
    const file = JSON.parse(readFileSync(path, "utf8")) as { guests: [{ qemu: { args: string[] } }] };
    file.guests[0].qemu.args.push(
      "-netdev",
      "user,id=extra,restrict=on",
      "-device",
      "virtio-net-pci,netdev=extra,romfile=",
    );
    writeFileSync(path, JSON.stringify(file));
  }
}

test("hosts with allowUserNetworking protect a VM with user networking", () => {
  const prepare = ({ lab }: Scenario): void => {
    addUserNic(lab);
    for (const path of pairHosts.map((host) => join(lab.diskDirectory(host), "etc/agent.json"))) {
      const config = JSON.parse(readFileSync(path, "utf8")) as object;
      writeFileSync(path, JSON.stringify({ ...config, allowUserNetworking: true }));
    }
  };
  return runWithClients({ mode: "HighAvailability", prepare }, async ({ cluster, guest }) => {
    expect(await cluster.readGuest(guest.name)).toMatchObject({ isProtected: true });
  });
});

test("a VM that starts with such a NIC runs unprotected, and its status names the NIC", () =>
  withLab({}, async (lab) => {
    const image = await provideImage("busybox", () => undefined);
    const guest = placeGuest(lab, { name: "guest", kind: "busybox", image, index: 0 }, "a");
    const cluster = await createCluster(lab, { guests: [guest], firstPrimary: "a" });
    addUserNic(lab);
    cluster.start();
    await waitForGuest(guest, waitTimeoutMs);
    await expectUnnoticed({ lab, cluster, guest }, () =>
      cluster.waitForProblem("a", guest.name, problem, waitTimeoutMs),
    );
    const stable = { supervision: "running", engineRestartsCount: 0 };
    expect(await cluster.readGuest(guest.name)).toMatchObject({ isProtected: false, sides: { a: stable, b: stable } });
  }));

// A FaultTolerant VM fails over to the state before any device that is plugged in.
test("a HighAvailability VM is unprotected while such a NIC is plugged in, and does not reboot", () =>
  runWithClients({ mode: "HighAvailability", options: { secondMonitor: true } }, async (scenario) => {
    const { cluster, guest } = scenario;
    expect(await runHmp(scenario, "a", "netdev_add user,id=extra")).toBe("");
    expect(await runHmp(scenario, "a", "device_add virtio-net-pci,netdev=extra,id=plugged,romfile=")).toBe("");
    const view = await cluster.waitForProblem("a", guest.name, problem, waitTimeoutMs);
    expect(view).toMatchObject({ primary: "a", isProtected: false });

    expect(await runHmp(scenario, "a", "device_del plugged")).toBe("");
    expect(await cluster.waitUntilProtected(waitTimeoutMs)).toMatchObject([{ primary: "a" }]);
    expect(countBoots(guest)).toBe(1);
  }));
