import { afterAll, beforeAll, expect, test } from "@jest/globals";
import { globSync, readFileSync } from "node:fs";
import { hostname } from "node:os";
import type { DebianHost } from "./host.ts";
import { gatewayAddress } from "./network.ts";
import { createSite, type Site } from "./site.ts";

const BOOT_ID = "/proc/sys/kernel/random/boot_id";
const setUpMsMax = 900_000;
const testMsMax = 300_000;

/** Notes each stop, and whether the network was still there. */
const UNIT = `[Unit]
After=networking.service
[Service]
ExecStart=sleep infinity
ExecStop=sh -c 'ping -c 1 ${gatewayAddress} && systemctl is-system-running >>/srv/stops'
[Install]
WantedBy=multi-user.target
`;

let site: Site;
let host: DebianHost;
const bootIds = [readFileSync(BOOT_ID, "utf8")];

beforeAll(async () => {
  site = await createSite((line) => process.stderr.write(`${line}\n`), { volumes: ["/srv/disks"] });
  host = site.hosts["node-a"];
  await host.powerOn();
  await host.writeFile("/etc/systemd/system/note.service", UNIT);
  await host.run("systemctl enable --now note");
  bootIds.push(await host.run(`cat ${BOOT_ID}`));
}, setUpMsMax);

afterAll(() => site.stop(), testMsMax);

test("a host boots without a failed unit, and ifupdown has configured only its management port", async () => {
  expect(await host.run("systemctl is-system-running --wait || systemctl --failed")).toBe("running\n");
  expect(await host.run("hostname; ip -brief -4 address show scope global; mountpoint /srv/disks")).toMatch(
    /^node-a\neno3\S* +UP +192.0.2.11\/24 *\n\/srv\/disks is a mountpoint\n$/,
  );
});

test("a host cannot change the machine's name, disks, networks, settings or clock", async () => {
  expect(hostname()).not.toBe("node-a");
  expect(await host.run("find /dev -type b; ls /sys/class/net")).toBe("eno1\neno2\neno3\nlo\n");
  const writable =
    "find /proc/sys /sys/kernel /sys/module /sys/power /opt/lab -path /proc/sys/net -prune -o -writable -print";
  expect(await host.run(`${writable} 2>/dev/null | xargs -r realpath | grep -v /virtual/net/ || true`)).toBe("");
  for (const command of ["setpriv --dump", "systemd-run --quiet --pipe setpriv --dump"]) {
    const bounds = await host.run(`${command} | grep bounding`);
    expect(bounds).toContain("net_admin");
    expect(bounds).not.toMatch(/sys_time|sys_module/);
  }
});

test.each([
  ["a reboot", () => host.reboot(), "stopping\n"],
  ["a power-off", () => host.powerOff().then(() => host.powerOn()), "stopping\n"],
  ["a power loss", () => host.cutPower().then(() => host.powerOn()), ""],
])(
  "after %s a host has a new boot ID, its disk, and nothing else",
  async (_, cycle, stops) => {
    await host.run("systemctl start note; : >/srv/stops; touch /run/volatile; ip link add extra type bridge");
    await cycle();
    const bootId = await host.run(`cat ${BOOT_ID}`);
    expect(bootIds).not.toContain(bootId);
    bootIds.push(bootId);
    expect(await host.run("cat /srv/stops; test ! -e /run/volatile -a ! -e /sys/class/net/extra")).toBe(stops);
  },
  testMsMax,
);

test(
  "logind delays a shutdown for an inhibitor, as the kubelet needs",
  async () => {
    const inhibitor = `logind="org.freedesktop.login1 /org/freedesktop/login1 org.freedesktop.login1.Manager"
      touch /run/inhibiting
      until busctl get-property $logind PreparingForShutdown | grep true; do sleep 0.1; done
      systemctl is-active networking >/srv/before-shutdown`;
    await host.writeFile("/srv/inhibit", inhibitor);
    await host.run(`systemd-run systemd-inhibit --what shutdown --mode delay bash /srv/inhibit
      until [ -e /run/inhibiting ]; do sleep 0.1; done`);
    await host.reboot();
    expect(await host.run("cat /srv/before-shutdown")).toBe("active\n");
  },
  testMsMax,
);

test(
  "nothing of a site remains",
  async () => {
    const id = site.network.namespaceOf("node-a").replace(/-node-a$/, "");
    const places = [`/run/netns/${id}-*`, `/sys/fs/cgroup/{,*/}${id}-*`, `/tmp/twinrun-lab-${id}*`];
    expect(places.map((pattern) => globSync(pattern).length)).not.toContain(0);
    await site.stop();
    expect(globSync(places)).toEqual([]);
    expect(readFileSync("/proc/self/mounts", "utf8")).not.toContain(id);
  },
  testMsMax,
);
