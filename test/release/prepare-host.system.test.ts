/**
 * The hosts' preparation of docs/guides/two-servers.md, in private mount and network namespaces. k3s, kubectl and Debian's tools
 * are scripts that log their calls, so this checks the script's own decisions, and not that k3s accepts them.
 */
import { afterEach, beforeEach, expect, test } from "@jest/globals";
import { spawnSync } from "node:child_process";
import {
  cpSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  realpathSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { parseAllDocuments } from "yaml";
import { readBlocks, readStep } from "../e2e/manual-steps.ts";
import { read, root } from "../repository.ts";

const PAGE = "two-servers.md";
const [first = "", server = "", witness = ""] = readStep(PAGE, 2).join("").trim().split("\n");
let directory: string;

const PROGRAMS = {
  "bin/apt-get": "",
  "bin/ifup": "",
  "bin/k3s": "",
  "bin/curl": `echo 'echo "installer $* token=$K3S_TOKEN" >>calls; touch active'`,
  "bin/systemctl": '[ "$1" != is-active ] || [ -e active ]',
  "bin/kubectl": 'case "$*" in apply*-) { echo ---; cat; } >>applied ;; get*) [ ! -e ready ] || echo found ;; esac',
  "bundle/load.sh": "",
};

beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), "twinrun-prepare-"));
  for (const name of ["bin", "bundle", "etc/network/interfaces.d", "lib/rancher/k3s/storage"]) {
    mkdirSync(join(directory, name), { recursive: true });
  }
  for (const [path, body] of Object.entries(PROGRAMS)) {
    writeFileSync(join(directory, path), `#!/bin/sh\necho "\${0##*/} $*" >>calls\n${body}\n`, { mode: 0o755 });
  }
  // Debian finds awk through /etc.
  symlinkSync(realpathSync("/usr/bin/awk"), join(directory, "bin/awk"));
  cpSync(join(root, "config/bundle/prepare-host.sh"), join(directory, "bundle/prepare-host.sh"));
  writeFileSync(join(directory, "cpuinfo"), "flags : vmx\n");
});

afterEach(() => rmSync(directory, { recursive: true }));

const readFile = (path: string): string => readFileSync(join(directory, path), "utf8");

/** Runs a line on a host that has its --address on eno3. `change` alters the host first. */
function prepare(line: string, change = ":") {
  const script = `
    mount --bind etc /etc; mount --bind lib /var/lib; mount --bind cpuinfo /proc/cpuinfo
    mount -t tmpfs none /var/lib/rancher/k3s/storage
    for port in eno1 eno2 eno3; do ip link add $port type veth peer name $port-far; done
    ip address add ${/--address (\S+)/.exec(line)?.[1] ?? ""}/24 dev eno3
    ${change}
    : >calls
    ${line}`;
  const env = { PATH: `${directory}/bin:/usr/sbin:/usr/bin`, HOME: directory, K3S_TOKEN: "secret" };
  const options = { cwd: directory, env, encoding: "utf8", timeout: 60_000 } as const;
  const { status, stderr } = spawnSync("unshare", ["--mount", "--net", "sh", "-ec", script], options);
  return { status, stderr, calls: readFile("calls") };
}

test("the page has eight commands, of which three follow the hosts' preparation, and shows the bundle's VM", () => {
  const counts = [1, 2, 3, 4].map((step) => readStep(PAGE, step).join("").trim().split("\n").length);
  expect(counts).toEqual([2, 3, 1, 2]);
  expect(readBlocks(PAGE, "4. ", "yaml")).toEqual([read("config/bundle/web.yaml").text]);
});

test.each([
  [first, "server --cluster-init --node-ip 192.0.2.11 --flannel-iface eno3 ", 0],
  [server, "server --server https://192.0.2.11:6443 --node-ip 192.0.2.12 --flannel-iface eno3 token=secret", 5],
  [witness, "--node-ip 192.0.2.9 --flannel-iface eno3 --disable-apiserver", 0],
  [first.replace("first", "single"), "server --cluster-init", 5],
  [server.replace("server", "agent"), "installer agent --server https://192.0.2.11:6443", 0],
])("%s installs k3s and the bundle, and a second run neither k3s nor an add-on", (line, flags, appliedCount) => {
  const once = prepare(line);
  expect(once).toMatchObject({ status: 0, stderr: "", calls: expect.stringContaining(flags) });
  expect(once.calls).toContain("load.sh");
  expect(once.calls.match(/^kubectl apply/gm) ?? []).toHaveLength(appliedCount);
  expect(readFile("lib/rancher/k3s/agent/etc/kubelet.conf.d/50-shutdown.conf")).toContain("shutdownGracePeriod: 180s");

  const twice = prepare(
    line,
    line === witness ? "touch ready" : `touch ready; ip address add ${/eno2=(\S+)/.exec(line)?.[1]} dev eno2`,
  );
  expect(twice).toMatchObject({ status: 0, stderr: "" });
  expect(twice.calls).not.toMatch(/installer|apply|restart/);
});

test("a single control plane lets KubeVirt's pods leave it", () => {
  prepare(first.replace("first", "single"));
  expect(parseAllDocuments(readFile("applied")).map((document) => document.toJS() as unknown)).toMatchObject([
    { kind: "HelmChart" },
    {
      spec: { infra: { nodePlacement: {} }, configuration: { developerConfiguration: { featureGates: ["Sidecar"] } } },
    },
  ]);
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
])("%s after `%s` is refused before any change", (line, change, message) => {
  expect(prepare(line, change)).toEqual({ status: 1, stderr: expect.stringContaining(message), calls: "" });
});
