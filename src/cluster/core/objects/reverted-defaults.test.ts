import { expect, test } from "@jest/globals";
import { GUEST_LABEL, TRIAL_LABEL } from "../../../api/vmi-contract.ts";
import { type ClusterUsage, explainRevertedDefaults, listInstalledDefaults } from "./reverted-defaults.ts";

const reverted = [
  { name: "listenOnIPv6", since: "0.3.0" },
  { name: "guests.uniqueHostnames", since: "0.4.0" },
];
const ARBITER = { key: "node-role.kubernetes.io/arbiter", effect: "NoSchedule" };

const explain = (name: string, usage: Partial<ClusterUsage>): string | undefined =>
  explainRevertedDefaults([{ name, since: "0.4.0" }], { pods: [], nodes: [], ...usage });

test.each([
  ["0.2.0", "", []],
  ["0.3.0", "", ["listenOnIPv6"]],
  ["0.4.0", "", ["guests.uniqueHostnames"]],
  ["0.4.0", "listenOnIPv6", ["listenOnIPv6", "guests.uniqueHostnames"]],
  ["0.5.0", "useProxy", []],
])("an operator of %s with the settled defaults %j has %j", (version, settled, names) => {
  const labels = { "helm.sh/chart": `twinrun-${version}` };
  const operator = { metadata: { name: "operator", labels, annotations: { "twinrun.dev/settled-defaults": settled } } };
  expect(listInstalledDefaults([operator], reverted).map(({ name }) => name)).toEqual(names);
});

test("IPv6 listeners and the denial of stale copies always need a decision, and the sysctl does not", () => {
  expect(explain("listenOnIPv6", {})).toMatch(/listenOnIPv6 .*IPv6.*set each/);
  expect(explain("admissionPolicies.denyStaleCopies", {})).toMatch(/denyStaleCopies .*stale/);
  expect(explain("agent.relaxConntrack", {})).toBeUndefined();
});

test("unique hostnames need a decision only if a VM's replicas have them", () => {
  const pod = (guest: string, hostname: string, more = {}) => ({
    metadata: { name: "launcher", labels: { [GUEST_LABEL]: guest, "vm.kubevirt.io/name": hostname, ...more } },
  });
  const pods = [pod("web-1", "web"), pod("web-1", "web"), pod("db-1", "db"), pod("db-1", "x", { [TRIAL_LABEL]: "1" })];
  expect(explain("guests.uniqueHostnames", { pods })).toBeUndefined();
  expect(explain("guests.uniqueHostnames", { pods: [...pods, pod("db-1", "db-7bceaa")] })).toMatch(/db-1.*no network/);
});

test.each([
  ["etcd", "arbiter", [ARBITER], true],
  ["quorum", "arbiter", [ARBITER], true],
  ["etcd", "server", [ARBITER], false],
  ["quorum", "arbiter", [{ operator: "Exists" }], false],
  ["agent", "arbiter", [ARBITER], false],
])("a pod of %s on the %s node with %j needs the tolerations: %s", (component, nodeName, tolerations, isNeeded) => {
  const labels = { "app.kubernetes.io/name": "twinrun", "app.kubernetes.io/component": component };
  const pods = [{ metadata: { name: "member", labels }, spec: { nodeName, tolerations } }];
  const nodes = [{ metadata: { name: "server" } }, { metadata: { name: "arbiter" }, spec: { taints: [ARBITER] } }];
  expect(explain("quorum.tolerations", { pods, nodes })?.includes("pod member") ?? false).toBe(isNeeded);
});
