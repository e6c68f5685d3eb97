/** Derivation from a real QEMU in a pod's namespaces, connected as KubeVirt and the bridge plugin connect it. */
import { once } from "node:events";
import { createInterface } from "node:readline";
import { spawn } from "node:child_process";
import { expect, test } from "@jest/globals";
import { until } from "../../test/fixtures/replication/agent-host.ts";
import { qemuBinary } from "../../test/lab/guests.ts";
import { runCommand } from "../../test/lab/hosts.ts";

/** For each line with a pid and a time, prints the uplinks of that QEMU. */
const READER = `
  const { DerivedUplinks } = await import(${JSON.stringify(new URL("derived-uplinks.ts", import.meta.url).href)});
  const derived = new DerivedUplinks();
  console.log("{}");
  for await (const line of (await import("node:readline")).createInterface(process.stdin)) {
    const [pid, nowMs] = line.split(" ").map(Number);
    console.log(JSON.stringify(derived.read(new Map([["web", pid]]), nowMs).get("web")));
  }`;

function startInNamespaces(...command: readonly string[]) {
  const script = 'mount -t sysfs sysfs /sys && exec "$@"';
  const child = spawn("unshare", ["--net", "--mount", "sh", "-c", script, "sh", ...command]);
  const lines = createInterface(child.stdout)[Symbol.asyncIterator]();
  return {
    pid: String(child.pid),
    exited: once(child, "exit"),
    child,
    readLine: async (): Promise<unknown> => JSON.parse(String((await lines.next()).value)),
    ip: (...commands: readonly string[]): string =>
      runCommand(["nsenter", "--target", String(child.pid), "--net", "ip", "-batch", "-"], commands.join("\n")),
  };
}

test("the uplink of a VM in a pod is the cable of the node's bridge, also after that cable has disappeared", async () => {
  const taps = ["tap0", "tap1"].flatMap((tap) => ["-netdev", `tap,id=${tap},ifname=${tap},script=no,downscript=no`]);
  const pod = startInNamespaces(qemuBinary, "-M", "none", "-display", "none", "-qmp", "stdio", ...taps);
  const node = startInNamespaces(process.execPath, "--input-type=module", "--eval", READER);
  let nowMs = 0;
  const read = (): Promise<unknown> => {
    nowMs += 5_000;
    node.child.stdin.write(`${pod.pid} ${nowMs}\n`);
    return node.readLine();
  };
  const waitFor = (up: boolean): Promise<unknown> =>
    until(`the cable is ${up ? "up" : "down"}`, async () => {
      const seen = JSON.stringify(await read());
      return seen.startsWith(JSON.stringify({ uplinks: [{ name: "cable", up }] }).slice(0, -1)) || undefined;
    });
  try {
    await Promise.all([pod.readLine(), node.readLine()]);
    node.ip("link add lan up type bridge", `link add veth01 up master lan type veth peer name nic netns ${pod.pid}`);
    await until("QEMU has its taps", () => (pod.ip("link").includes("tap1") ? true : undefined));
    pod.ip("link add k6t-lan up type bridge", "link set nic master k6t-lan up", "link set tap1 master k6t-lan up");
    // Masquerade.
    pod.ip("link add k6t-eth0 up type bridge", "link set tap0 master k6t-eth0 up");
    expect(await read()).toEqual({ uplinks: [], problem: "lan has no physical port" });

    node.ip(`link add cable up master lan type veth peer name switch netns ${pod.pid}`);
    node.ip(`link add veth02 up master lan type veth peer name neighbor netns ${pod.pid}`);
    pod.ip("link set switch up", "link set neighbor up");
    await waitFor(true);
    expect(await read()).toEqual({ uplinks: [{ name: "cable", up: true }] });
    pod.ip("link set switch down");
    await waitFor(false);
    pod.ip("link set switch up");
    await waitFor(true);
    node.ip("link delete cable");
    expect(await read()).toMatchObject({ uplinks: [{ name: "cable", up: false }] });
  } finally {
    [pod, node].forEach(({ child }) => child.kill("SIGKILL"));
    await Promise.all([pod.exited, node.exited]);
  }
}, 60_000);

test("a lost carrier counts as a local failure only if the port is disabled, or no other port has one", async () => {
  const script = `
    const { isFailureLocal, isPathUp } = await import(${JSON.stringify(new URL("net-interfaces.ts", import.meta.url).href)});
    console.log("{}");
    process.stdin.on("data", () => console.log(JSON.stringify([isPathUp(["office"]), isFailureLocal([["direct"]])])));`;
  const peer = startInNamespaces("sh", "-c", "echo {}; exec cat");
  const node = startInNamespaces(process.execPath, "--input-type=module", "--eval", script);
  const isLocalWith = (office: "up" | "down"): Promise<boolean> => {
    peer.ip(`link set office ${office}`);
    return until(`the other port is ${office}`, async () => {
      node.child.stdin.write("\n");
      const [isUp, isLocal] = (await node.readLine()) as boolean[];
      return isUp === (office === "up") ? isLocal : undefined;
    });
  };
  try {
    await Promise.all([peer.readLine(), node.readLine()]);
    ["direct", "office", "veth01"].forEach((name, index) =>
      node.ip(`link add ${name} index ${100 + index} up type veth peer name ${name} netns ${peer.pid}`),
    );
    peer.ip("link set veth01 up");
    expect([await isLocalWith("up"), await isLocalWith("down")]).toEqual([false, true]);
    node.ip("link set direct down");
    expect(await isLocalWith("up")).toBe(true);
  } finally {
    [peer, node].forEach(({ child }) => child.kill("SIGKILL"));
    await Promise.all([peer.exited, node.exited]);
  }
}, 60_000);
