/**
 * docs/guides/two-servers.md from its step 2 on Debian hosts, and then what happens to real servers, under a client that never
 * reconnects. Nobody helps the site to recover. k3s, Multus, local-path and KubeVirt are stand-ins (test/lab/debian/k3s).
 */
import { afterAll, beforeAll, expect, jest } from "@jest/globals";
import type { ProtectedVm } from "../../../src/api/protected-vm.ts";
import { present } from "../../../src/lib/assert.ts";
import { type Client, startClient } from "../../lab/clients/client-process.ts";
import type { DebianHost } from "../../lab/debian/host.ts";
import { startGuideSite } from "../../lab/debian/k3s/guide-site.ts";
import type { K3sSite } from "../../lab/debian/k3s/k3s-site.ts";
import { dataPath, storagePath } from "../../lab/debian/k3s/settings.ts";
import { WEB_IMAGES } from "../../lab/kubernetes/kubevirt/data-volumes.ts";
import { read } from "../../repository.ts";
import { readBlocks, readStep } from "../manual-steps.ts";
import { isReady } from "../platform.ts";
import { createSteps } from "../steps.ts";
import { waitUntil } from "../wait-until.ts";
import { describeOnCluster, faultMsMax, log, setUpMsMax } from "../witness.ts";

jest.setTimeout(faultMsMax);

const PAGE = "two-servers.md";
const vmAddress = "10.77.0.62";
const CONNECTIONS = 4;

let lab: K3sSite;
let [a, b, witness] = [] as unknown as [DebianHost, DebianHost, DebianHost];
let client: Client;
/** Every state of the VM since it was protected first. */
const states: ProtectedVm[] = [];

const readCommands = (step: number): readonly string[] =>
  present(readStep(PAGE, step)[0], "a block").trim().split("\n");
const readLatest = (): ProtectedVm => present(states.at(-1), "a state of the VM");

function formatState({ status }: ProtectedVm): string {
  const { reason, message } = status?.conditions?.find(({ type }) => type === "Ready") ?? {};
  return `${reason} on ${status?.primary?.node}: ${message}`;
}

function onProtectedVm(vm: ProtectedVm): void {
  if (states.length === 0 || formatState(vm) !== formatState(readLatest())) {
    log(formatState(vm));
  }
  states.push(vm);
}

function run(host: DebianHost, script: string): Promise<string> {
  log(`${host.name}: ${script}`);
  return host.run(script);
}

async function waitForReplies(): Promise<void> {
  const { repliesCount } = client.progress;
  await waitUntil(
    "the VM replies",
    () => client.progress.repliesCount > repliesCount + 50 || client.progress.faultsCount > 0,
  );
  expect(client.progress.faultsCount).toBe(0);
}

/** The guest would write to its boot disk. */
async function connect(): Promise<void> {
  const timing = { thinkMs: 100, stallMs: 180_000, connectTimeoutMs: 150_000 };
  client = startClient(lab.site.client, "counted", {
    ...timing,
    host: vmAddress,
    connectionsCount: CONNECTIONS,
    memoryOnly: true,
  });
  await waitForReplies();
}

const otherThan = (host: DebianHost): DebianHost => (host === a ? b : a);

async function findServer(role: "primary" | "standby"): Promise<DebianHost> {
  await waitUntil("the VM is protected", () => isReady(readLatest()));
  return readLatest().status?.[role]?.node === a.name ? a : b;
}

/** A failover needs a QEMU and a port on the client network on both servers. */
const canFailOver = (): Promise<unknown> =>
  Promise.all([a, b].map((host) => host.run("pgrep qemu; ls /sys/class/net/br1/brif/veth*")));

/**
 * The fault must end the status `Protected`, which may return only when the fault is over and a failover would work. `fault` gets a
 * function that tells whether the status has shown the fault.
 */
async function survive(fault: (isShown: () => boolean) => Promise<void>): Promise<void> {
  const start = states.length;
  const listSinceFault = (): ProtectedVm[] =>
    states.slice(start).filter((_, index, all) => !all.slice(0, index + 1).every(isReady));
  await fault(() => listSinceFault().length > 0);
  expect(listSinceFault().filter(isReady).map(formatState)).toEqual([]);
  await waitUntil("the VM is protected again", () => listSinceFault().some(isReady));
  await canFailOver();
  await waitForReplies();
}

const restartNetwork = (host: DebianHost): Promise<void> =>
  survive(async (isShown) => {
    await run(host, "systemctl restart networking");
    await waitUntil("the status shows the fault", isShown);
  });

const reboot = (host: DebianHost): Promise<void> =>
  survive(async (isShown) => {
    log(`${host.name} reboots`);
    await host.reboot();
    expect(isShown()).toBe(true);
  });

/** Only an operator on the other server can report the loss. It must not wait for Kubernetes, which takes most of a minute. */
const cutPower = (host: DebianHost): Promise<void> =>
  survive(async (isShown) => {
    log(`${host.name} loses power`);
    await host.cutPower();
    await waitUntil("the status shows the fault", isShown);
    const nodeStatus = `kubectl get node ${host.name} --no-headers --request-timeout 5s`;
    expect(await waitUntil("the API responds", () => otherThan(host).run(nodeStatus))).toMatch(/ Ready /);
    await waitUntil("an operator reports the other server as the primary", () => {
      const { primary, conditions } = readLatest().status ?? {};
      return primary?.node !== host.name && conditions?.find(({ type }) => type === "Ready")?.status === "False";
    });
    await waitForReplies();
    log(`${host.name} has power`);
    await host.powerOn();
  });

const step = createSteps(async () => {
  for (const host of [a, b, witness].filter(({ isPoweredOn }) => isPoweredOn)) {
    log(await host.run("kubectl get pods,vmi --all-namespaces --output wide --request-timeout 10s").catch(String));
    log(await host.run("ip -oneline link").catch(String));
    log(await host.run("journalctl --unit k3s --lines 20").catch(String));
    log(await host.run("tail --lines 20 /var/log/{kubelet,etcd,kube-apiserver}.log").catch(String));
  }
});

describeOnCluster(import.meta.filename)("the page for two servers, on Debian", () => {
  beforeAll(async () => {
    lab = await startGuideSite({ vmAddress, onProtectedVm, log });
    ({ "node-a": a, "node-b": b, witness } = lab.site.hosts);
  }, setUpMsMax);
  afterAll(async () => (lab as K3sSite | undefined)?.site.stop());

  step("step 2 prepares the hosts", async () => {
    const [first = "", server = "", third = ""] = readCommands(2);
    await run(a, first);
    const token = (await a.run(`cat ${dataPath}/server/token`)).trim();
    await run(b, `K3S_TOKEN=${token} ${server}`);
    await run(witness, `K3S_TOKEN=${token} ${third}`);
    for (const host of [a, b, witness]) {
      expect(await host.run("systemd-inhibit --list")).toContain("kubelet");
    }
  });

  step("step 3 installs Twinrun without the internet, with the values that the page shows", async () => {
    await lab.disconnectInternet();
    await run(a, readCommands(3).join("\n"));
    expect(await a.run("cat values.yaml")).toBe(readBlocks(PAGE, "3. ", "yaml").join(""));
  });

  step("step 4 protects a VM", async () => {
    // A small guest takes the place of Debian.
    const manifest = read("config/bundle/web.yaml").text.replace(/https:[^"]+/, `${WEB_IMAGES}/web`);
    await a.writeFile("bundle/web.yaml", manifest.replace("10Gi", "64Mi").replace("1Gi", "128Mi"));
    await run(a, readCommands(4).join("\n"));
    await findServer("primary");
    await canFailOver();
    await connect();
  });

  step("a disk grows while the VM runs", async () => {
    await run(a, "kubectl twinrun resize web --namespace shop --disk system=96Mi --wait");
    for (const host of [a, b]) {
      expect(await host.run(`stat --format %s ${storagePath}/*/disk.img`)).toContain(`${96 * 2 ** 20}\n`);
    }
    await waitForReplies();
  });

  for (const role of ["primary", "standby"] as const) {
    step(`a restart of the network on the ${role}'s server`, async () => restartNetwork(await findServer(role)));
  }

  for (const role of ["primary", "standby"] as const) {
    step(`a reboot of the ${role}'s server, and then a power loss of the other`, async () => {
      const host = await findServer(role);
      await reboot(host);
      await cutPower(otherThan(host));
    });
  }

  step("a power loss of the standby's server", async () => cutPower(await findServer("standby")));

  step("the client has had every reply once and in order, on its first connections", async () => {
    const { faults, repliesCount } = await client.stop();
    log(`${repliesCount} replies`);
    expect(faults).toEqual([]);
  });

  step("the VM returns after the UPS's command on both servers and a power cycle of all hosts", async () => {
    const command = present(/kubectl twinrun stop --all .*/.exec(read("docs/guides/ups.md").text)?.[0], "a command");
    await Promise.all([a, b].map((host) => run(host, command)));
    await Promise.all([a, b].map((host) => waitUntil("no QEMU is left", () => host.run("! pgrep qemu"))));
    await Promise.all([a, b, witness].map((host) => host.powerOff()));
    log("all hosts are off");
    await Promise.all([a, b, witness].map((host) => host.powerOn()));
    await findServer("primary");
    await canFailOver();
    await connect();
  });
});
