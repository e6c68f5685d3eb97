/** Derivation from a real QEMU in a pod's namespaces, connected as KubeVirt and the bridge plugin connect it. */
import { once } from "node:events";
import { createInterface } from "node:readline";
import { spawn } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, expect, test } from "@jest/globals";
import { until } from "../../test/fixtures/replication/agent-host.ts";
import { qemuBinary } from "../../test/lab/guests.ts";
import { runCommand } from "../../test/lab/hosts.ts";

/** For each line with a pid and a time, prints the uplinks of that QEMU. The pid 0 stands for a restart of the agent. */
const READER = `
  const { DerivedUplinks } = await import(${JSON.stringify(new URL("derived-uplinks.ts", import.meta.url).href)});
  const restart = () => new DerivedUplinks(process.argv[1], console);
  let derived = restart();
  console.log("{}");
  for await (const line of (await import("node:readline")).createInterface(process.stdin)) {
    const [pid, nowMs] = line.split(" ").map(Number);
    derived = pid === 0 ? restart() : derived;
    console.log(JSON.stringify(pid === 0 ? {} : derived.read(new Map([["web", pid]]), nowMs).get("web")));
  }`;

const runDirectory = mkdtempSync(join(tmpdir(), "uplinks-"));
afterAll(() => rmSync(runDirectory, { recursive: true }));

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

test("[pod-port-lost] the uplink of a VM in a pod is the cable of the node's bridge, also after its port or that cable has disappeared", async () => {
  const taps = ["tap0", "tap1"].flatMap((tap) => ["-netdev", `tap,id=${tap},ifname=${tap},script=no,downscript=no`]);
  const pod = startInNamespaces(qemuBinary, "-M", "none", "-display", "none", "-qmp", "stdio", ...taps);
  const node = startInNamespaces(process.execPath, "--input-type=module", "--eval", READER, runDirectory);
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
    expect(await read()).toEqual({ uplinks: [], lostPorts: [], problem: "lan has no physical port" });

    // By their indexes, the cable and the neighbor's port look like the two ends of one veth.
    node.ip(`link add cable index 40 up master lan type veth peer name switch index 41 netns ${pod.pid}`);
    node.ip(`link add veth02 index 41 up master lan type veth peer name neighbor index 40 netns ${pod.pid}`);
    pod.ip("link set switch up", "link set neighbor up");
    await waitFor(true);
    expect(await read()).toEqual({ uplinks: [{ name: "cable", up: true }], lostPorts: [] });
    pod.ip("link set switch down");
    await waitFor(false);
    pod.ip("link set switch up");
    await waitFor(true);

    const [cable, port] = [{ name: "cable", up: true }, "veth01"];
    node.ip("link delete lan", "link add lan up type bridge", "link set cable master lan");
    await waitFor(true);
    const lostPorts = [{ name: port, repair: { tag: "attach", bridge: "lan" } }];
    expect(await read()).toEqual({ uplinks: [cable], lostPorts });
    node.child.stdin.write("0 0\n");
    await node.readLine();
    expect(await read()).toEqual({ uplinks: [], lostPorts });
    node.ip(`link set ${port} master lan`);
    expect(await read()).toEqual({ uplinks: [cable], lostPorts: [] });

    node.ip("link delete cable");
    expect(await read()).toMatchObject({ uplinks: [{ name: "cable", up: false }] });
  } finally {
    [pod, node].forEach(({ child }) => child.kill("SIGKILL"));
    await Promise.all([pod.exited, node.exited]);
  }
}, 60_000);

test("a tap on the host may return only to a new bridge without VLANs, and a deleted one needs a new QEMU", async () => {
  const node = startInNamespaces(process.execPath, "--input-type=module", "--eval", READER, join(runDirectory, "host"));
  await node.readLine();
  node.ip(
    "link add lan up type bridge",
    "tuntap add tap0 mode tap",
    "tuntap add routed mode tap",
    "link set tap0 master lan up",
  );
  const taps = ["tap0", "routed"].flatMap((tap) => ["-netdev", `tap,id=${tap},ifname=${tap},script=no,downscript=no`]);
  const machine = [qemuBinary, "-M", "none", "-display", "none", "-qmp", "stdio", ...taps];
  const qemu = spawn("nsenter", ["--target", node.pid, "--net", ...machine]);
  const exited = once(qemu, "exit");
  let nowMs = 0;
  const readAfter = async (...commands: readonly string[]): Promise<unknown> => {
    node.ip(...commands);
    nowMs += 5_000;
    node.child.stdin.write(`${qemu.pid} ${nowMs}\n`);
    return ((await node.readLine()) as { lostPorts: unknown }).lostPorts;
  };
  const recreate = ["link delete lan", "link add lan up type bridge"];
  try {
    await until("QEMU has its taps", () => (node.ip("link show tap0").includes("LOWER_UP") ? true : undefined));
    expect(await readAfter()).toEqual([]);
    expect(await readAfter("link set tap0 nomaster")).toEqual([{ name: "tap0" }]);
    expect(await readAfter(...recreate)).toEqual([{ name: "tap0", repair: { tag: "attach", bridge: "lan" } }]);
    expect(await readAfter("link set tap0 master lan", "link set tap0 type bridge_slave isolated on")).toEqual([]);
    expect(await readAfter(...recreate)).toEqual([{ name: "tap0" }]);
    expect(await readAfter("link set tap0 master lan")).toEqual([]);
    expect(await readAfter("link delete tap0", "tuntap add tap0 mode tap", "link set tap0 master lan up")).toEqual([
      { name: "tap", repair: { tag: "replaceQemu" } },
    ]);
  } finally {
    [qemu, node.child].forEach((child) => child.kill("SIGKILL"));
    await Promise.all([exited, node.exited]);
  }
}, 60_000);

test("a lost carrier counts as a local failure only if the port is disabled, or no other port has one", async () => {
  const script = `
    const { isPathUp } = await import(${JSON.stringify(new URL("../platform/linux/uplinks.ts", import.meta.url).href)});
    const { isFailureLocal } = await import(${JSON.stringify(new URL("net-interfaces.ts", import.meta.url).href)});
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
