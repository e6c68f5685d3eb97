/**
 * What the hosts' preparation of docs/guides/two-servers.md refuses, in private mount and network namespaces.
 * test/e2e/long/prepare-host.test.ts runs the whole script on Debian hosts.
 */
import { afterEach, beforeEach, expect, test } from "@jest/globals";
import { spawnSync } from "node:child_process";
import { cpSync, mkdirSync, mkdtempSync, realpathSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { readBlocks, readStep } from "../e2e/manual-steps.ts";
import { read, root } from "../repository.ts";

const PAGE = "two-servers.md";
const [first = "", server = "", witness = ""] = readStep(PAGE, 2).join("").replaceAll(/ +#.*/g, "").split("\n");
let directory: string;

const PROGRAMS = {
  // The script's first step after its checks.
  "bin/dpkg-query": "echo accepted >&2; exit 1",
  "bin/systemctl": "case $1 in show) cat unit ;; *) exit 1 ;; esac",
};

beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), "twinrun-prepare-"));
  for (const name of [
    "bin",
    "bundle",
    "etc/network/interfaces.d",
    "lib/rancher/k3s/storage",
    "lib/rancher/k3s/agent",
  ]) {
    mkdirSync(join(directory, name), { recursive: true });
  }
  for (const [path, body] of Object.entries(PROGRAMS)) {
    writeFileSync(join(directory, path), `#!/bin/sh\n${body}\n`, { mode: 0o755 });
  }
  // Debian finds awk through /etc.
  symlinkSync(realpathSync("/usr/bin/awk"), join(directory, "bin/awk"));
  cpSync(join(root, "config/bundle/prepare-host.sh"), join(directory, "bundle/prepare-host.sh"));
  writeFileSync(join(directory, "cpuinfo"), "flags : vmx\n");
});

afterEach(() => rmSync(directory, { recursive: true }));

/** Runs a line on a host that has its --address on eno3, and returns its error output. `change` alters the host first. */
function prepare(line: string, change: string): string {
  const script = `
    mount --bind etc /etc; mount --bind lib /var/lib; mount --bind cpuinfo /proc/cpuinfo
    mount -t tmpfs none /var/lib/rancher/k3s/storage
    for port in eno1 eno2 eno3; do ip link add $port type veth peer name $port-far; done
    ip address add ${/--address (\S+)/.exec(line)?.[1] ?? ""}/24 dev eno3
    ${change}
    ${line}`;
  const env = { PATH: `${directory}/bin:/usr/sbin:/usr/bin`, HOME: directory };
  const options = { cwd: directory, env, encoding: "utf8", timeout: 60_000 } as const;
  return spawnSync("unshare", ["--mount", "--net", "sh", "-ec", script], options).stderr;
}

/** The change for a host whose k3s has joined a cluster with these flags. */
const joinWith = (flags: string): string =>
  `touch lib/rancher/k3s/agent/client-kubelet.crt; echo '{ argv[]=/usr/local/bin/k3s ${flags} ; }' >unit`;
const asServer = joinWith("server --server https://192.0.2.11:6443 --node-ip 192.0.2.12 --etcd-s3");

test("the page has eight commands, of which three follow the hosts' preparation, and shows the bundle's VM", () => {
  const counts = [1, 2, 3, 4].map((step) => readStep(PAGE, step).join("").trim().split("\n").length);
  expect(counts).toEqual([2, 3, 1, 2]);
  expect(readBlocks(PAGE, "4. ", "yaml")).toEqual([read("config/bundle/web.yaml").text]);
});

test.each([
  [first, ":"],
  [first.replace("first", "single"), joinWith("server --cluster-init --node-ip 192.0.2.11")],
  [server, asServer],
  [witness, joinWith("server --server https://192.0.2.11:6443 --node-ip 192.0.2.9 --disable-apiserver")],
])("%s after `%s` is accepted", (line, change) => {
  expect(prepare(line, change)).toBe("accepted\n");
});

test.each([
  [first.replace("first", "second"), ":", "usage:"],
  [first.replace("first", "server"), ":", "needs --join"],
  [first.replace("eno1", "eno3"), ":", "eno3 has the address 192.0.2.11/24"],
  [first.replace("eno1", "eno9"), ":", "there is no port eno9"],
  [first.replace("/24", ""), ":", "--direct must be"],
  [first, "ip address flush dev eno3", "no port of this host has 192.0.2.11"],
  [first, "umount /var/lib/rancher/k3s/storage", "mount a separate file system"],
  [first, ": >cpuinfo", "KVM needs virtualization"],
  [first.replace("100.11", "100.311"), ":", "--direct must be"],
  [first.replace("/24", "/42"), ":", "--direct must be"],
  [first.replace("eno2=198.51.100.11", "eno3=192.0.2.11"), ":", "eno3 has the address 192.0.2.11/24"],
  [first, "ip link add br0 type bridge; ip link set eno1 master br0", "eno1 is a part of br0"],
  [first, "ip link add br1 type bridge; ip address add 203.0.113.11/24 dev br1", "br1 is only for the VMs"],
  [server.replace("--join 192.0.2.11", "--join 192.0.2.12"), ":", "needs --join"],
  [`INSTALL_K3S_VERSION=1.34 ${first}`, ":", "INSTALL_K3S_VERSION must be"],
  [server, ":", "no k3s server responds at 192.0.2.11"],
  [
    server.replace("--join 192.0.2.11", "--join 192.0.2.13"),
    asServer,
    "set up with: server --address 192.0.2.12 --join 192.0.2.11.",
  ],
  [
    server.replace("--address 192.0.2.12", "--address 192.0.2.13"),
    asServer,
    "set up with: server --address 192.0.2.12",
  ],
  [server.replace("server", "agent"), asServer, "set up with: server"],
  [witness, joinWith("agent --server https://192.0.2.11:6443 --node-ip 192.0.2.9"), "set up with: agent"],
])("%s after `%s` is refused before any change", (line, change, message) => {
  const output = prepare(line, change);
  expect(output).toContain(message);
  expect(output).not.toContain("accepted");
});
