import { afterEach, beforeEach, expect, test } from "@jest/globals";
import { execFileSync } from "node:child_process";
import { FakeGuest } from "../../../test/fixtures/replication/fake-guest.ts";
import { StandbyTaps } from "./standby-taps.ts";

let guest: FakeGuest;

beforeEach(async () => {
  guest = await FakeGuest.start({});
  await guest.call({ tag: "openTap" }, "done");
  const quietly = "echo 1 > /proc/sys/net/ipv6/conf/all/disable_ipv6";
  runInGuestNetwork(`${quietly}; ip neigh add 10.9.0.2 lladdr 02:00:00:00:01:00 dev tap0`);
});

afterEach(() => guest.stop());

/** Runs a script in the guest's network. */
function runInGuestNetwork(script: string): void {
  execFileSync("nsenter", ["--target", String(guest.pid), "--net", "bash", "-c", script]);
}

const sendToGuest = (count: number): void => {
  runInGuestNetwork(`for n in {1..${count}}; do echo $n > /dev/udp/10.9.0.2/9; done`);
};

test("discards queued packets, also from a full tap, and later packets arrive", () => {
  const taps = StandbyTaps.open(guest.pid);
  taps.discard();
  sendToGuest(1_200);
  const retained = taps.discard();
  expect(retained).toBeGreaterThan(900);
  expect(retained).toBeLessThan(1_200);
  sendToGuest(3);
  expect(taps.discard()).toBe(3);
  expect(taps.discard()).toBe(0);
  taps.close();
});

test("a process without taps has nothing to throw away", () => {
  const taps = StandbyTaps.open(process.pid);
  expect(taps.discard()).toBe(0);
  taps.close();
});

test("switches learn a NIC's MAC from an announcement on its tap, found by descriptor or name", () => {
  const taps = StandbyTaps.open(guest.pid);
  runInGuestNetwork("ip link add br0 type bridge; ip link set br0 up; ip link set tap0 master br0");
  const learned = (): string =>
    execFileSync("nsenter", ["-t", String(guest.pid), "-n", "bridge", "fdb", "show", "br", "br0"], {
      encoding: "utf8",
    });
  const byName = { mac: "52:54:00:00:00:07", fd: undefined, interfaceName: "tap0" };
  expect(learned()).not.toContain(byName.mac);
  expect(taps.announce([byName, { ...byName, interfaceName: "tap7" }])).toBe(1);
  expect(learned()).toContain(`${byName.mac} dev tap0`);
  taps.close();
});
