/**
 * docs/guides/without-kubernetes.md on Debian hosts: the shipped units, a real VM, and hosts that reboot and power off. The checkout
 * takes the place of the npm package, which test/packages covers.
 */
import { afterAll, beforeAll, expect, jest } from "@jest/globals";
import { copyFileSync } from "node:fs";
import { join } from "node:path";
import { parse, stringify } from "yaml";
import type { GuestStatus } from "../../../src/agent/guest-status.ts";
import { present } from "../../../src/lib/assert.ts";
import { type Client, startClient } from "../../lab/clients/client-process.ts";
import type { DebianHost } from "../../lab/debian/host.ts";
import { createSite, type Site } from "../../lab/debian/site.ts";
import { defaultDiskBytes, defaultOptions, listGuestArguments } from "../../lab/guests.ts";
import { guestAddress, guestMac } from "../../lab/hosts.ts";
import { provideImage } from "../../lab/images.ts";
import { read, root } from "../../repository.ts";
import { createSteps } from "../steps.ts";
import { waitUntil } from "../wait-until.ts";
import { faultMsMax, log, setUpMsMax } from "../witness.ts";

jest.setTimeout(faultMsMax);

const disk = { id: "disk0", path: "/var/lib/twinrun/web.raw", sizeBytes: defaultDiskBytes.busybox };
const serialLog = "/var/log/web.log";
const CONNECTIONS = 2;

/** The page's shell blocks, which are indented in its lists. */
const blocks = [...read("docs/guides/without-kubernetes.md").text.matchAll(/```sh\n(.*?)```/gs)].map(
  ([, each]) => each,
);
const findBlock = (text: string): string =>
  present(
    blocks.find((block) => block?.includes(text) === true),
    text,
  );
const runInPackage = (host: DebianHost, script: string): Promise<string> =>
  host.run(`cd /opt/twinrun\n${script.replaceAll("npx ", "node_modules/.bin/")}`);

let site: Site;
let [a, b, witness] = [] as unknown as [DebianHost, DebianHost, DebianHost];
let client: Client;

async function installPackage(host: DebianHost): Promise<void> {
  await host.powerOn();
  await host.run(`mkdir -p /opt/twinrun/node_modules/.bin; cd /opt/twinrun/node_modules
    ln -s /opt/checkout twinrun; ln -s ../twinrun/src/main/twinrun.sh .bin/twinrun`);
}

/** The page's prerequisites, and its step 2. */
async function configure(host: DebianHost, [node, peerNode]: readonly string[], peer: DebianHost): Promise<void> {
  await host.run(`apt-get update; apt-get install --yes bridge-utils
    printf '%s\\n' 'auto br0' 'iface br0 inet manual' 'pre-up ip tuntap add tap0 mode tap' 'bridge_ports eno1 tap0' \\
      'bridge_maxwait 0' >/etc/network/interfaces.d/vms
    ifup br0
    mkdir /var/lib/twinrun; truncate --size ${disk.sizeBytes} ${disk.path}`);
  await runInPackage(host, findBlock("samples/agent.yaml"));
  await host.run(`sed --in-place 's/host-a/${node}/; s/192.0.2.3/${witness.address}/' /etc/twinrun/agent.yaml`);
  const [sample] = (parse(await host.run("cat /etc/twinrun/assignments.yaml")) as { guests: [{ qemu: object }] })
    .guests;
  const args = listGuestArguments({
    name: "web",
    kind: "busybox",
    image: { kernel: "/opt/lab/kernel", initrd: "/opt/lab/initrd" },
    nics: [{ tap: "tap0", mac: guestMac(0, 0), address: guestAddress(0) }],
    disks: [disk],
    serialLog,
    options: defaultOptions.busybox,
  });
  const links = [{ name: "direct", localHost: host.address, peerHost: peer.address }];
  const guest = { ...sample, peerNode, links, qemu: { ...sample.qemu, args }, failover: { detectionTimeoutMs: 2_000 } };
  await host.writeFile("/etc/twinrun/assignments.yaml", stringify({ guests: [guest] }));
}

async function readState(host: DebianHost): Promise<string | undefined> {
  const request = `http.get({ socketPath: "/run/twinrun/agent.sock", path: "/status" }, (body) => body.pipe(process.stdout))`;
  const node = "LD_LIBRARY_PATH=/opt/checkout/build/lib /opt/checkout/node_modules/.bin/node";
  const status = await host.run(`sleep 1; ${node} --eval '${request}'`);
  return (JSON.parse(status) as { guests: GuestStatus[] }).guests[0]?.report?.state;
}

const waitForPrimary = (): Promise<DebianHost> =>
  waitUntil("the VM is protected", async () => {
    const states = await Promise.all([a, b].map(readState));
    return [a, b][states.indexOf("protected")];
  });

async function waitForReplies(): Promise<void> {
  const { repliesCount } = client.progress;
  await waitUntil("the VM replies", () => client.progress.repliesCount > repliesCount + 20);
}

async function connect(): Promise<void> {
  const timing = { thinkMs: 100, stallMs: 180_000, connectTimeoutMs: 150_000 };
  client = startClient(site.client, "counted", { ...timing, host: guestAddress(0), connectionsCount: CONNECTIONS });
  await waitForReplies();
}

const expectNothingLost = async (): Promise<void> =>
  expect(await client.stop()).toMatchObject({ faults: [], connectionsSurvived: CONNECTIONS });

/** How often the guest's kernel has powered the VM off, on either host. */
async function countShutdowns(): Promise<number> {
  const logs = await Promise.all([a, b].map((host) => host.run(`cat ${serialLog}`)));
  return logs.join("").split("reboot: Power down").length - 1;
}

const step = createSteps(async () => {
  for (const host of [a, b, witness].filter(({ isPoweredOn }) => isPoweredOn)) {
    log(await host.run("journalctl --unit 'twinrun-*' --lines 60 --output cat").catch(String));
  }
});

beforeAll(async () => {
  const image = await provideImage("busybox", log);
  site = await createSite(log, { shared: { "/opt/checkout": root } });
  ({ "node-a": a, "node-b": b, witness } = site.hosts);
  (["kernel", "initrd"] as const).forEach((name) => copyFileSync(image[name], join(site.sharedDirectory, name)));
  await Promise.all([a, b, witness].map(installPackage));
}, setUpMsMax);

afterAll(async () => (site as Site | undefined)?.stop());

step("join reports an agent that exits, and the page's steps lead to a protected VM", async () => {
  const output = await runInPackage(witness, findBlock("--quorum quorum").replace("ADDRESS", witness.address));
  const [forA = "", forB = ""] = output.split("\n").filter((line) => /^\S{100,}$/.test(line) && !line.startsWith("{"));
  await Promise.all([configure(a, ["host-a", "host-b"], b), configure(b, ["host-b", "host-a"], a)]);
  const accept = (host: DebianHost, invitation: string): Promise<string> =>
    runInPackage(host, `exec 2>&1\n${findBlock("pki --service").replace("INVITATION", invitation)}`);

  await b.run("echo 'heartbeatPrt: 7401' >>/etc/twinrun/agent.yaml");
  await expect(accept(b, forB)).rejects.toThrow("twinrun-agent.service is enabled, but has exited");
  await b.run("sed --in-place /heartbeatPrt/d /etc/twinrun/agent.yaml; systemctl restart twinrun-agent");
  expect(await accept(a, forA)).toContain("twinrun-agent.service is enabled and started");
  await waitForPrimary();
  await connect();
});

step("a reboot of the primary's host moves the VM", async () => {
  expect((await waitForPrimary()).name).toBe(a.name);
  await a.reboot();
  expect((await waitForPrimary()).name).toBe(b.name);
  await waitForReplies();
});

step("a restart of the agent leaves a VM running that cannot move", async () => {
  await a.powerOff();
  await b.run("systemctl restart twinrun-agent");
  await waitUntil("the VM is adopted", async () => (await readState(b)) === "alone");
  await waitForReplies();
  await expectNothingLost();
});

step("a reboot of the last host shuts the VM down first, and boots it again", async () => {
  await b.reboot();
  await a.powerOn();
  expect(await countShutdowns()).toBe(1);
  await waitForPrimary();
  await connect();
  await expectNothingLost();
});

step("when both hosts power off together, the VM shuts down on one of them, and returns with them", async () => {
  const before = await countShutdowns();
  await Promise.all([a, b].map((host) => host.powerOff()));
  await Promise.all([a, b].map((host) => host.powerOn()));
  expect(await countShutdowns()).toBe(before + 1);
  await waitForPrimary();
  await connect();
  await expectNothingLost();
});
