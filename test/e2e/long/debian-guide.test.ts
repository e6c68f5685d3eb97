/**
 * docs/guides/two-servers.md on Debian hosts, with the output of `make bundle`. Then what happens to real servers, under a client
 * that never reconnects. Nobody helps the site to recover. k3s, Multus, local-path and KubeVirt are stand-ins
 * (test/lab/debian/k3s).
 */
import { afterAll, beforeAll, expect, jest } from "@jest/globals";
import { extractVersion, readEtcdImage } from "../../../config/release/pins.ts";
import type { ProtectedVm } from "../../../src/api/protected-vm.ts";
import { present } from "../../../src/lib/assert.ts";
import { parseQuantity } from "../../../src/lib/quantity.ts";
import { type Client, startClient } from "../../lab/clients/client-process.ts";
import type { DebianHost } from "../../lab/debian/host.ts";
import { type GuideSite, startGuideSite } from "../../lab/debian/k3s/guide-site.ts";
import type { K3sSite } from "../../lab/debian/k3s/k3s-site.ts";
import { dataPath, storagePath } from "../../lab/debian/k3s/settings.ts";
import { WEB_IMAGES } from "../../lab/kubernetes/kubevirt/data-volumes.ts";
import { copyBundle } from "../../release/cached-bundle.ts";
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
let replaceHost: GuideSite["replaceHost"];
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

const inTwinrun = (args: string): Promise<string> => a.run(`kubectl --namespace twinrun ${args}`);

const etcdctl = (args: string): Promise<string> =>
  inTwinrun(`exec $(kubectl get pods --namespace twinrun --selector app.kubernetes.io/component=etcd --output name \
    --field-selector spec.nodeName=${a.name}) -- etcdctl --insecure-skip-tls-verify --cert=/etc/twinrun/tls/tls.crt \
    --key=/etc/twinrun/tls/tls.key --endpoints=https://127.0.0.1:2379 ${args}`);

/** The ID of each running member of the quorum's etcd, by its node. */
async function readMemberIds(): Promise<Readonly<Record<string, string | undefined>>> {
  const members = await etcdctl("member list");
  const columns = "--no-headers --output custom-columns=:metadata.name,:spec.nodeName";
  const pods = await inTwinrun(`get pods --selector app.kubernetes.io/component=etcd ${columns}`);
  const findId = (name: string): string | undefined => new RegExp(`^(\\w+), started, ${name},`, "m").exec(members)?.[1];
  expect(members.trim().split("\n")).toHaveLength(3);
  return Object.fromEntries(
    [...pods.matchAll(/^(\S+)-0 +(\S+)/gm)].map(([, name = "", node = ""]) => [node, findId(name)]),
  );
}

async function joinCluster(host: DebianHost, command: string): Promise<void> {
  const token = (await a.run(`cat ${dataPath}/server/token`)).trim();
  await run(host, `K3S_TOKEN=${token} ${command}`);
}

/** Pods that are not ready, with their events and last lines. */
const EXPLAIN_PODS = `kubectl get pods --all-namespaces --no-headers --request-timeout 10s |
  awk '{ split($3, n, "/") } n[1] != n[2] || $5 > 0 { print "--namespace", $1, $2 }' | while read -r pod; do
    kubectl describe pod $pod | tail --lines 8; kubectl logs $pod --all-containers --tail 15 --request-timeout 10s 2>&1 || true
  done`;

const step = createSteps(async () => {
  const server = a.isPoweredOn ? a : b;
  log(
    await server.run("kubectl get nodes,pods,vmi --all-namespaces --output wide --request-timeout 10s").catch(String),
  );
  log(await server.run(EXPLAIN_PODS).catch(String));
  for (const host of [a, b, witness].filter(({ isPoweredOn }) => isPoweredOn)) {
    log(await host.run("ip -oneline link").catch(String));
    log(await host.run("journalctl --unit k3s --lines 20").catch(String));
    log(await host.run("tail --lines 10 /var/log/{kube*,etcd,containerd}.log").catch(String));
  }
});

describeOnCluster(import.meta.filename)("the page for two servers, on Debian", () => {
  beforeAll(async () => {
    const writeBundle = (directory: string): Promise<void> => copyBundle(directory, log);
    ({ lab, replaceHost } = await startGuideSite({ writeBundle, vmAddress, onProtectedVm, log }));
    ({ "node-a": a, "node-b": b, witness } = lab.site.hosts);
  }, setUpMsMax);
  afterAll(async () => (lab as K3sSite | undefined)?.site.stop());

  step("step 2 prepares the hosts", async () => {
    const [first = "", server = "", third = ""] = readCommands(2);
    await run(a, first);
    await joinCluster(b, server);
    await joinCluster(witness, third);
    for (const host of [a, b, witness]) {
      expect(await host.run("systemd-inhibit --list")).toContain("kubelet");
      const pinned = await host.run(
        `k3s ctr images list 'labels."io.cri-containerd.pinned"==pinned' | awk '{ print $1, $3 }'`,
      );
      const bundled = await host.run("cat bundle/images.txt");
      expect(bundled).toContain(`${readEtcdImage()} sha256:`);
      expect(pinned.split("\n")).toEqual(expect.arrayContaining(bundled.split("\n")));
    }
  });

  step("step 3 installs Twinrun without the internet, with the values that the page shows", async () => {
    await lab.disconnectInternet();
    await run(a, readCommands(3).join("\n"));
    expect(await a.run("cat values.yaml")).toBe(readBlocks(PAGE, "3. ", "yaml").join(""));
  });

  step("the pods run the bundle's images, and the quorum the chart's etcd", async () => {
    const images = await inTwinrun("get pods --output jsonpath='{.items[*].spec.containers[*].image}'");
    const bundled = (await a.run("cut -d' ' -f1 bundle/images.txt")).split("\n");
    expect(bundled).toEqual(expect.arrayContaining(images.split(" ")));
    const versions = (await etcdctl("endpoint status --cluster --write-out json")).match(/(?<="version":")[^"]+/g);
    expect(versions).toEqual([a, b, witness].map(() => extractVersion(readEtcdImage())));
  });

  step("pods resolve a Service's name, and a policy lets only the quorum connect to etcd", async () => {
    const name = "twinrun-etcd-0.twinrun.svc.cluster.local";
    const address = await inTwinrun("get service twinrun-etcd-0 --output jsonpath={.spec.clusterIP}");
    const probe = `getent hosts ${name} | cut -d" " -f1; timeout 5 bash -c ": </dev/tcp/${name}/2379" && echo open || echo closed`;
    for (const [component, result] of Object.entries({ quorum: "open", operator: "closed" })) {
      const pods = await inTwinrun(`get pods --selector app.kubernetes.io/component=${component} --output name`);
      for (const pod of pods.trim().split("\n")) {
        expect([pod, await inTwinrun(`exec ${pod} -- bash -c '${probe}'`)]).toEqual([pod, `${address}\n${result}\n`]);
      }
    }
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

  step("the scheduler counts less than one CPU for an agent with an engine", async () => {
    const agents =
      "--selector app.kubernetes.io/component=agent --output jsonpath='{.items[*].status.resources.requests.cpu}'";
    const readCpus = async (): Promise<number[]> =>
      (await inTwinrun(`get pods ${agents}`)).split(" ").map((text) => parseQuantity(text) ?? 0);
    const cpus = await waitUntil("the kubelets report the weight", async () => {
      const reported = await readCpus();
      return reported.every((each) => each > 0.1) && reported;
    });
    // cgroup v2 rounds the weight down.
    expect(cpus).toEqual([a, b].map(() => expect.closeTo(0.65, 1)));
  });

  step("each server loses power while it has the primary", async () => {
    const first = await findServer("primary");
    await cutPower(first);
    expect((await findServer("primary")).name).toBe(otherThan(first).name);
    await cutPower(otherThan(first));
  });

  step("docs/guides/replace-server.md replaces a destroyed server, and its member of the quorum's etcd", async () => {
    const [remove, restore, check, wait] = [1, 2, 3, 4].map((each) =>
      readStep("replace-server.md", each, "Replace a server").join("").trim(),
    );
    const earlier = await waitUntil("all members respond", () =>
      etcdctl("endpoint health --cluster").then(readMemberIds),
    );
    await b.cutPower();
    await waitForReplies();
    await waitUntil("Kubernetes knows of the loss", () => a.run(`kubectl get node ${b.name} | grep NotReady`));
    log(await run(a, `${remove} --yes 2>&1`));

    await lab.connectInternet();
    await replaceHost(b);
    await joinCluster(b, present(readCommands(2)[1], "the line for node-b"));
    await lab.disconnectInternet();
    log(await run(a, `exec 2>&1\n${restore} --yes`));
    await waitUntil(
      "all three members run",
      async () => (await a.run(check ?? "")).match(/1\/1 +Running/g)?.length === 3,
    );
    log(await run(a, `exec 2>&1\n${wait}`));

    const later = await readMemberIds();
    expect(later).toEqual({ ...earlier, [b.name]: expect.stringMatching(/^\w+$/) });
    expect(later[b.name]).not.toBe(earlier[b.name]);
    expect((await etcdctl("endpoint health --cluster 2>&1")).match(/is healthy/g)).toHaveLength(3);
    await canFailOver();
    await waitForReplies();
  });

  // The quorum then consists of the witness and the new member.
  step("the other server loses power after that", () => cutPower(a));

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
