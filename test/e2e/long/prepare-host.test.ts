/**
 * config/bundle/prepare-host.sh, unchanged, on Debian hosts. k3s is a stand-in with a real etcd, API server and containerd. It runs
 * no pods, so the tests do the work of the controllers, and see what the script waits for.
 */
import { afterAll, beforeAll, describe, expect, jest, test } from "@jest/globals";
import { setTimeout as sleep } from "node:timers/promises";
import { parseEnv } from "node:util";
import { readHostPin } from "../../../config/release/pins.ts";
import { resolveRelease } from "../../../config/release/tags.ts";
import { findProxy } from "../../../src/platform/net/proxy.ts";
import { collectOutput } from "../../lab/command-output.ts";
import type { DebianHost } from "../../lab/debian/host.ts";
import { createK3sSite, type K3sSite } from "../../lab/debian/k3s/k3s-site.ts";
import { helmDefinitions, multusDefinitions } from "../../lab/debian/k3s/manifests.ts";
import { clusterToken, dataPath, helperImage } from "../../lab/debian/k3s/settings.ts";
import { gatewayAddress, proxyPort } from "../../lab/debian/network.ts";
import { runCommand } from "../../lab/hosts.ts";
import { root } from "../../repository.ts";
import { readStep } from "../manual-steps.ts";
import { waitUntil } from "../wait-until.ts";
import { describeOnCluster, faultMsMax, log, setUpMsMax } from "../witness.ts";

jest.setTimeout(faultMsMax);

const [first = "", server = "", witness = ""] = readStep("two-servers.md", 2)
  .join("")
  .replaceAll(/ +#.*/g, "")
  .split("\n");
const READY = "This host is ready";
const vmAddress = "10.77.0.50";
/** Longer than the script's interval between two polls. */
const POLL_MS = 3_000;

let lab: K3sSite;
let [a, b, w] = [] as unknown as [DebianHost, DebianHost, DebianHost];

async function startSite(): Promise<void> {
  lab = await createK3sSite({ hasPods: false, log });
  ({ "node-a": a, "node-b": b, witness: w } = lab.site.hosts);
  await Promise.all([a, b].map((host) => lab.install(host)));
}

const stopSite = async (): Promise<void> => (lab as K3sSite | undefined)?.site.stop();
const prepare = (host: DebianHost, line: string): Promise<string> => host.run(`K3S_TOKEN=${clusterToken} ${line} 2>&1`);

/** Runs a line, and sees that it stops at each step until that is provided. */
async function prepareInSteps(host: DebianHost, line: string, steps: Record<string, () => unknown>): Promise<void> {
  const child = host.spawn(`K3S_TOKEN=${clusterToken} ${line}`);
  const ended = collectOutput(child, [line], host.name).catch(String);
  let output = "";
  child.stdout?.on("data", (text: string) => (output += text));
  for (const [what, provide] of Object.entries(steps)) {
    await waitUntil(what, () => output.includes(`Waiting for ${what}`) || child.exitCode !== null);
    await sleep(POLL_MS);
    expect(child.exitCode === null ? output.trim().split("\n").at(-1) : await ended).toContain(`Waiting for ${what}`);
    await provide();
  }
  expect(await ended).toContain(READY);
}

const create = (...items: readonly object[]): Promise<string> =>
  a.run("kubectl create --filename -", JSON.stringify({ apiVersion: "v1", kind: "List", items }));
const conditionOf = (type: string): object => ({ conditions: [{ type, status: "True" }] });
const setStatus = (target: string, status: object): Promise<string> =>
  a.run(`kubectl patch ${target} --subresource status --type merge --patch '${JSON.stringify({ status })}'`);
const addNode = (name: string): Promise<string> =>
  create({ apiVersion: "v1", kind: "Node", metadata: { name }, status: conditionOf("Ready") });
const markSchedulable = (host: DebianHost): Promise<string> =>
  a.run(`kubectl label node ${host.name} kubevirt.io/schedulable=true`);
const startMultus = (host: DebianHost): Promise<void> =>
  host.writeFile(`${dataPath}/agent/etc/cni/net.d/00-multus.conflist`, "{}");
const podSpec = { containers: [{ name: "main", image: "main" }] };

async function startProvisioner(): Promise<void> {
  const [name, labels] = ["local-path-provisioner", { app: "local-path" }];
  const spec = { selector: { matchLabels: labels }, template: { metadata: { labels }, spec: podSpec } };
  await create({ apiVersion: "apps/v1", kind: "Deployment", metadata: { name, namespace: "kube-system" }, spec });
  await setStatus(`deployment ${name} --namespace kube-system`, conditionOf("Available"));
}

const listNodeSteps = (host: DebianHost): Record<string, () => unknown> => ({
  "the system pods of this node": () => addNode(host.name),
  "Multus on this node": () => startMultus(host),
  "KubeVirt on this node": () => markSchedulable(host),
});

const listAddOnSteps = (host: DebianHost): Record<string, () => unknown> => ({
  "k3s's Helm controller": () => create(...helmDefinitions),
  KubeVirt: () => setStatus("kubevirt kubevirt --namespace kubevirt", conditionOf("Available")),
  CDI: () =>
    a.run(`kubectl patch cdi cdi --type merge --patch '${JSON.stringify({ status: conditionOf("Available") })}'`),
  "Multus's resources": () => create(...multusDefinitions),
  "the storage class": startProvisioner,
  ...listNodeSteps(host),
});

/** A network namespace on br1 stands for a VM. */
const plugVm = (): Promise<string> =>
  a.run(`ip netns list | grep vm || ip netns add vm
    ip link delete veth-vm || true
    ip link add veth-vm up master br1 type veth peer name nic address 02:00:00:00:00:50 netns vm
    ip -netns vm address add ${vmAddress}/24 dev nic
    ip -netns vm link set nic up`);

const succeedsOnClient = (script: string): Promise<boolean> =>
  lab.site.client.execute("c", ["bash", "-ec", script]).then(
    () => true,
    () => false,
  );

/** What a client that knows node-a's addresses gets from it. A request counts even if its reply takes another route. */
async function listOffers(): Promise<readonly string[]> {
  const countPings = (): Promise<string> => a.run("nstat --ignore --noupdate --zeros IcmpInEchos Icmp6InEchos");
  const mac = (await a.run("cat /sys/class/net/br1/address")).trim();
  const linkLocal = /fe80[0-9a-f:]+/.exec(await a.run("ip -6 address show dev br1"))?.[0];
  await succeedsOnClient(`ip route replace ${a.address} dev lan; ip neighbour flush all nud all`);
  const before = await countPings();
  const offers = {
    ARP: await succeedsOnClient(`ping -c 2 -W 1 ${a.address} || ip neighbour show ${a.address} | grep lladdr`),
    "API server":
      linkLocal !== undefined && (await succeedsOnClient(`timeout 5 bash -c ': </dev/tcp/${linkLocal}%lan/6443'`)),
  };
  await succeedsOnClient(`ip neighbour replace ${a.address} lladdr ${mac} dev lan; ping -c 2 -W 1 ${a.address}`);
  const all = { ...offers, "IP stack": (await countPings()) !== before };
  return Object.entries(all).flatMap(([name, isOffered]) => (isOffered ? [name] : []));
}

async function expectOnlyVmOffered(): Promise<void> {
  expect(await succeedsOnClient(`ping -c 1 -w 20 ${vmAddress}`)).toBe(true);
  expect(await listOffers()).toEqual([]);
}

/** The ports of the bridge and the addresses of the others, now and at the next boot. */
const readNetworks = (): Promise<string> =>
  a.run(`ls /sys/class/net/br1/brif
    ip -oneline -4 address show scope global | awk '{ print $2, $4 }'
    for port in br1 eno1 eno2; do ifquery $port 2>/dev/null | sed -nE "s/^(bridge.ports|address):/$port/p"; done`);
const asInGuide = "eno1\nveth-vm\neno2 198.51.100.11/24\neno3 192.0.2.11/24\nbr1 eno1\neno2 198.51.100.11\n";

const readStart = (host: DebianHost): Promise<string> => host.run("systemctl show k3s --property InvocationID");

describeOnCluster(import.meta.filename)("prepare-host.sh on Debian", () => {
  describe("with a witness node", () => {
    beforeAll(startSite, setUpMsMax);
    afterAll(stopSite);

    test("a repeat corrects exchanged ports and a mistyped address, and leaves the VMs on the bridge", async () => {
      const mistyped = first.replace("--clients eno1", "--clients eno2").replace("eno2=198.51", "eno1=198.15");
      expect(await prepare(a, mistyped)).toContain(READY);
      await plugVm();
      const started = await readStart(a);
      await prepare(a, first.replace("198.51", "198.15"));
      expect(await prepare(a, first)).toContain(READY);
      expect(await readNetworks()).toBe(asInGuide);
      expect(await readStart(a)).toBe(started);
    });

    test.each([
      [`${first.replace("first", "server")} --join 192.0.2.12`, "k3s was set up with: first --address 192.0.2.11"],
      [`${first.replace("first", "agent")} --join 192.0.2.12`, "k3s was set up with: first --address 192.0.2.11"],
      [first.replace(/--direct \S+/, ""), "this host has --direct eno2=198.51.100.11/24"],
    ])("%s is then refused, and changes nothing", async (line, message) => {
      const started = await readStart(a);
      await expect(prepare(a, line)).rejects.toThrow(message);
      expect([await readNetworks(), await readStart(a)]).toEqual([asInGuide, started]);
    });

    test.each([
      ["at once", () => Promise.resolve()],
      ["after a restart of the network", () => a.run("systemctl restart networking").then(plugVm)],
      ["after a reboot", () => a.reboot().then(() => a.run("systemctl start k3s").then(plugVm))],
    ])("clients reach the VMs, and nothing of the server, %s", async (_, change) => {
      await change();
      await expectOnlyVmOffered();
      expect(await readNetworks()).toBe(asInGuide);
    });

    test("logind gives the kubelet its time, and Traefik is left out", async () => {
      const logind = "org.freedesktop.login1 /org/freedesktop/login1 org.freedesktop.login1.Manager";
      expect(await a.run(`busctl get-property ${logind} InhibitDelayMaxUSec`)).toBe("t 180000000\n");
      expect(await a.run(`ls ${dataPath}/server/manifests`)).toBe("traefik.yaml.skip\n");
    });

    test("a server that could not join is not ready, and a repeat may have other arguments", async () => {
      await b.run("apt-get update; apt-get install --yes chrony");
      await expect(prepare(b, server.replace("--join 192.0.2.11", "--join 192.0.2.9"))).rejects.toThrow(
        "--join: no k3s server responds at 192.0.2.9",
      );
      await expect(b.run(`K3S_TOKEN=wrong ${server}`)).rejects.toThrow(/not authorized.*k3s has not started/s);
    });

    test("an agent with a mistyped token fails too, although its k3s tries forever", async () => {
      // Shortens the script's limits.
      await b.writeFile("sooner/timeout", '#!/bin/sh\nshift\nexec /usr/bin/timeout 20 "$@"\n', "755");
      const line = `PATH=$PWD/sooner:$PATH K3S_TOKEN=wrong ${server.replace("server", "agent")}`;
      await expect(b.run(line)).rejects.toThrow(/not authorized.*k3s has not started/s);
    });

    test("the second server is ready only when a VM can be created", async () => {
      await prepareInSteps(b, server, listAddOnSteps(b));
      expect(await b.run("systemctl is-enabled k3s k3s-agent; systemctl is-active k3s-agent || true")).toBe(
        "enabled\ndisabled\ninactive\n",
      );
      await b.run("sed /^kind:.VirtualMachine/,\\$d bundle/web.yaml | head --lines -2 | kubectl apply --filename -");
    });

    test("Multus has the chart of its resources too, in the same version", async () => {
      const columns = "--no-headers --output custom-columns=:spec.chart,:spec.version";
      const version = readHostPin("multus_version");
      expect(await b.run(`kubectl get helmcharts --namespace kube-system ${columns} | xargs`)).toBe(
        `rke2-multus ${version} rke2-multus-crd ${version}\n`,
      );
    });

    test("the witness is ready only when it has pulled the images of its pods", async () => {
      await lab.install(w);
      await a.run("kubectl create serviceaccount default --namespace kube-system");
      const metadata = { name: "multus", namespace: "kube-system" };
      await create({ apiVersion: "v1", kind: "Pod", metadata, spec: { ...podSpec, nodeName: w.name } });
      await addNode(w.name);
      await prepareInSteps(w, witness, {
        "the system pods of this node": () => setStatus("pod multus --namespace kube-system", { phase: "Running" }),
      });
      expect(await w.run("ls /sys/class/net; ss --no-header --listening --tcp sport 2380 | wc --lines")).toBe(
        "eno3\nlo\n1\n",
      );
    });

    test("every host has the image that creates a volume, pinned", async () => {
      for (const host of [a, b, w]) {
        expect(await host.run(`k3s ctr images list --quiet 'labels."io.cri-containerd.pinned"==pinned'`)).toContain(
          helperImage,
        );
      }
    });

    test("every host synchronizes its clock, with the service that it had", async () => {
      const list =
        "systemctl list-unit-files --state enabled --no-legend chrony.service systemd-timesyncd.service | cut -d' ' -f1";
      expect(await Promise.all([a, b, w].map((host) => host.run(list)))).toEqual(
        ["systemd-timesyncd", "chrony", "systemd-timesyncd"].map((name) => `${name}.service\n`),
      );
      // The clock is the machine's.
      for (const answer of ["no", "yes"]) {
        await a.writeFile("/usr/local/bin/timedatectl", `#!/bin/sh\necho ${answer}\n`, "755");
        expect((await prepare(a, first)).includes("the clock is not synchronized")).toBe(answer === "no");
      }
    });

    test("a timer restarts k3s when a certificate that this renews is about to expire, and only then", async () => {
      const unit = "twinrun-k3s-certificates";
      const writeExpiring = (name: string): Promise<string> =>
        b.run(`cd ${dataPath}/server/tls; openssl req -x509 -key admin.key -subj /CN=old -days 50 -out ${name}`);
      expect(await b.run(`systemctl is-enabled ${unit}.timer; systemctl is-active ${unit}.timer`)).toBe(
        "enabled\nactive\n",
      );
      const started = await readStart(b);
      await writeExpiring("server-ca.crt");
      await b.run(`systemctl start ${unit}`);
      expect(await readStart(b)).toBe(started);

      await writeExpiring("admin.crt");
      await b.run(`systemctl start ${unit}`);
      await b.run(`openssl x509 -checkend ${300 * 86_400} -in ${dataPath}/server/tls/admin.crt; kubectl get nodes`);
    });

    test("a repeat needs neither the internet nor the token, starts a stopped k3s, and retains the add-ons' settings", async () => {
      await lab.disconnectInternet();
      const kubevirt = "kubevirt kubevirt --namespace kubevirt";
      await a.run(`kubectl patch ${kubevirt} --type merge --patch '{"spec":{"configuration":null}}'`);
      await b.run("systemctl stop k3s; rm --recursive /srv/debian");
      expect(await b.run(server)).toContain(READY);
      expect(await w.run(witness)).toContain(READY);
      expect(await b.run(`kubectl get ${kubevirt} --output jsonpath={.spec.configuration}`)).toBe("");
    });
  });

  describe("without a witness node, on a server that 0.4.0 has prepared", () => {
    const readEarlier = (): string =>
      runCommand(["git", "-C", root, "show", `${resolveRelease("0.4.0")}:config/bundle/prepare-host.sh`]);
    beforeAll(startSite, setUpMsMax);
    afterAll(stopSite);

    test("a repeat closes the server to the clients, while its k3s, its VMs and its Traefik stay", async () => {
      const earlier = readEarlier();
      lab.publishK3s(readHostPin("k3s_version", earlier));
      await a.writeFile("bundle/earlier.sh", earlier, "755");
      await prepare(a, first.replace("prepare-host", "earlier"));
      await plugVm();
      expect(await listOffers()).toEqual(["ARP", "API server", "IP stack"]);
      const started = await readStart(a);

      await prepareInSteps(a, first.replace("first", "single"), listAddOnSteps(a));
      await expectOnlyVmOffered();
      expect([await readNetworks(), await readStart(a)]).toEqual([asInGuide, started]);
      await a.run(`test ! -e ${dataPath}/server/manifests/traefik.yaml.skip`);
    });

    test("a single control plane lets KubeVirt's pods leave it", async () => {
      const spec = await a.run("kubectl get kubevirt kubevirt --namespace kubevirt --output jsonpath={.spec}");
      expect(JSON.parse(spec)).toMatchObject({
        infra: { nodePlacement: {} },
        configuration: { developerConfiguration: { featureGates: ["Sidecar"] } },
      });
    });

    test("an agent is ready only when it can run a VM", async () => {
      await b.writeFile("typed", `${clusterToken}\n${readHostPin("k3s_version", readEarlier())}\n`);
      await prepareInSteps(b, `K3S_TOKEN= ${server.replace("server", "agent")} <typed`, listNodeSteps(b));
    });

    test("the agent has the cluster's older k3s, which the script has asked for", async () => {
      expect(await b.run("k3s --version")).toBe(await a.run("k3s --version"));
      expect(await b.run("k3s --version")).not.toContain(readHostPin("k3s_version"));
    });

    test("the commands that rebuild the control plane there find the snapshot, retain that k3s and leave Traefik out", async () => {
      const commands = readStep("rebuild-control-plane.md", 3, "Rebuild").join("");
      await b.run(`touch SNAPSHOT\n${commands.replace("systemctl start k3s\n", "")}`);
      expect(await b.run("k3s --version")).toBe(await a.run("k3s --version"));
      expect(await b.run(`ls ${dataPath}/server/manifests`)).toBe("traefik.yaml.skip\n");
    });
  });

  describe("behind a proxy, which does not reach the site", () => {
    const proxy = `http://${gatewayAddress}:${proxyPort}`;
    beforeAll(startSite, setUpMsMax);
    afterAll(stopSite);

    test("the hosts download through it, and form a cluster without it", async () => {
      await lab.install(w);
      await Promise.all([a, b, w].map((host) => host.run("sed --in-place /get.k3s.io/d /etc/hosts")));
      expect(await prepare(a, `HTTPS_PROXY=${proxy} NO_PROXY=registry.example ${first}`)).toContain(READY);
      await addNode(w.name);
      expect(await prepare(w, `https_proxy=${proxy} ${witness}`)).toContain(READY);
      const variables = `https_proxy=${proxy} no_proxy=registry.example`;
      await prepareInSteps(b, `${variables} ${server.replace("server", "agent")}`, listNodeSteps(b));
    });

    // k3s exempts the cluster's ranges only on a server, and Multus calls the API's Service with containerd's variables.
    test.each([
      ["k3s", () => a],
      ["k3s-agent", () => b],
    ])("%s uses it only for the internet, whichever spelling a program reads", async (unit, findHost) => {
      const stored = Object.entries(parseEnv(await findHost().run(`cat /etc/systemd/system/${unit}.service.env`)));
      const names = [
        "quay.io",
        "registry.example",
        w.address,
        "10.42.1.5",
        "10.43.0.1",
        "a.b.svc",
        "a.b.svc.cluster.local",
      ];
      for (const spelling of [/_PROXY$/, /_proxy$/]) {
        const variables = Object.fromEntries(stored.filter(([name]) => spelling.test(name)));
        expect(names.filter((name) => findProxy(new URL(`https://${name}`), variables))).toEqual(["quay.io"]);
      }
    });

    test("the plugin and Helm need no exception in the administrator's shell", async () => {
      const output = await a.run(`export HTTPS_PROXY=${proxy}; helm list; kubectl twinrun doctor 2>&1 || true`);
      expect(output).toContain("KubeVirt");
      expect(lab.listRefusedByProxy()).toEqual([]);
    });
  });
});
