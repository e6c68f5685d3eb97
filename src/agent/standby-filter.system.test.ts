/** The filter on a real bridge, in a network namespace of its own. */
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { expect, jest, test } from "@jest/globals";
import { until } from "../../test/fixtures/replication/agent-host.ts";
import { silentLog } from "../platform/telemetry/log.ts";
import { StandbyFilter } from "./standby-filter.ts";

const mac = "02:00:00:00:00:01";

test("[standby-pod-silent] a bridge learns the VM's address from a new pod only after a takeover", async () => {
  const node = spawn("unshare", ["--net", "sh", "-c", "echo; exec cat"]);
  const run = (...command: readonly string[]): string =>
    execFileSync("nsenter", ["--target", String(node.pid), "--net", ...command], { encoding: "utf8" });
  const shell = (...lines: readonly string[]): string => run("bash", "-ec", lines.join("\n"));
  // As the bridge plugin does it. The kernel then configures IPv6 on the interface.
  const connect = (port: string, device: string): string =>
    shell(
      `ip link add ${port} type veth peer name ${device} address ${mac}`,
      `ip link set ${port} master lan up`,
      `ip link set ${device} up`,
    );
  const findPort = (): string | undefined =>
    new RegExp(`${mac} dev (\\S+)`).exec(run("bridge", "fdb", "show", "br", "lan"))?.[1];
  const filter = new StandbyFilter(silentLog, async (args) => run("nft", ...args));
  try {
    await once(node.stdout, "data");
    shell("ip link add lan up type bridge");
    await filter.update([mac]);
    await filter.update([mac, "02:00:00:00:00:02"]);

    connect("veth1", "pod");
    await until("the pod has sent", () => findPort() ?? /packets [1-9]/.exec(run("nft", "list", "ruleset"))?.[0]);
    expect(findPort()).toBeUndefined();

    connect("uplink", "primary");
    expect(await until("the running VM is seen", findPort)).toBe("uplink");
    shell("ip link delete uplink");

    // Any other frame opens the port, also for the ICMPv6 that follows.
    shell("ip address add 192.0.2.1/24 dev pod", "echo >/dev/udp/192.0.2.2/9");
    expect(await until("the takeover is seen", findPort)).toBe("veth1");
    shell("ip address flush dev pod", "ip link set pod down", "ip link set lan type bridge fdb_flush");
    expect(findPort()).toBeUndefined();
    shell("ip link set pod up");
    expect(await until("ICMPv6 passes", findPort)).toBe("veth1");

    await filter.update([]);
    expect(run("nft", "list", "ruleset")).toBe("");
  } finally {
    filter.close();
    node.stdin.end();
    await once(node, "exit");
  }
}, 60_000);

test("nft runs only after a change, and again after a minute even if it failed", async () => {
  jest.useFakeTimers();
  const run = jest.fn(() => Promise.reject(new Error("not supported")));
  const filter = new StandbyFilter(silentLog, run);
  try {
    await filter.update([]);
    await filter.update([mac]);
    await filter.update([mac, mac]);
    expect(run).toHaveBeenCalledTimes(1);
    await jest.advanceTimersByTimeAsync(60_000);
    expect(run).toHaveBeenCalledTimes(2);
  } finally {
    filter.close();
    jest.useRealTimers();
  }
});
