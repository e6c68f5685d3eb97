import { describe, expect, test } from "@jest/globals";
import type { VaultVm } from "../../../api/vault-vms.ts";
import type { ObjectHead } from "../../../cluster/core/objects/object-views.ts";
import type { PodView } from "../../../cluster/core/objects/pod-views.ts";
import { type Json, mergeJson } from "../../../lib/json-merge.ts";
import { known } from "../../../lib/known.ts";
import {
  findReleaseInCharge,
  formatFirstNames,
  listConsentNotices,
  listUpgradeRefusals,
  needsRolloutCheck,
  recoversWithoutConsent,
  type UpgradeFacts,
} from "./upgrade-refusals.ts";
import type { PairUsage, ReplicaUsage } from "./upgrade-usage.ts";

const HOOK = "docker.io/twinrun/twinrun-hook:0.5.0";
const DIGEST = `registry.example:5000/hook@sha256:${"a".repeat(64)}`;
const QUORUM = "--quorum-service=twinrun-quorum";

function buildPod(component: string, version: string, args: readonly string[] = [], more: Json = {}): PodView {
  const labels = { "app.kubernetes.io/component": component, "app.kubernetes.io/version": version };
  const pod = { metadata: { name: component, labels }, spec: { containers: [{ args }] }, status: { phase: "Running" } };
  return mergeJson(pod, more) as PodView;
}

const buildOperator = (...args: string[]): PodView => buildPod("operator", "0.5.0", [QUORUM, ...args]);
const operator = buildOperator(`--hook-image=${HOOK}`, "--hook-mode=Sidecar");
const pending = { status: { phase: "Pending" } };

const earlierAgent = buildPod("agent", "0.5.0", [], { status: { conditions: [{ type: "Ready", status: "True" }] } });
const starting = buildPod("operator", "0.6.0", [], pending);

const buildPair = (name: string, tracker = "dirtyLog"): PairUsage => ({
  guest: `${name}-1`,
  vm: `shop/${name}`,
  namespaces: ["shop", "shop"],
  sides: [
    { vmi: `shop/${name}-a`, tracker: "none" },
    { vmi: `shop/${name}-b`, tracker },
  ],
});
const buildReplica = (name: string, hookImage: string | undefined): ReplicaUsage => ({
  vmi: `shop/${name}`,
  hookImage,
  memoryRaise: { limits: 0, requests: 0 },
});

const healthy: UpgradeFacts = {
  namespace: "ft",
  pods: [operator, buildPod("agent", "0.5.0"), buildPod("quorum", "0.5.0", ["--store=etcd:https://a"])],
  pairs: [buildPair("web")],
  replicas: [buildReplica("web-a", HOOK), buildReplica("web-b", HOOK)],
  sharedClaimGuests: [],
  quotas: [],
  hasRecordLeases: false,
  isPairStorePublished: false,
  bindingHookImage: undefined,
};

const evaluate = (facts: Partial<UpgradeFacts>): readonly string[] => listUpgradeRefusals({ ...healthy, ...facts });
const refusal = (pattern: RegExp | undefined): readonly unknown[] => (pattern ? [expect.stringMatching(pattern)] : []);

test("a healthy 0.5.0 passes", () => expect(evaluate({})).toEqual([]));

test.each<[string, readonly PodView[], string]>([
  ["a new installation", [buildPod("operator", "0.6.0", [], pending)], "none"],
  ["the init container beside 0.5.0", [operator, buildPod("operator", "0.6.0", [], pending)], "earlier"],
  ["a rollout that has begun", [operator, buildPod("operator", "0.6.0")], "current"],
  ["a later release with earlier agents", [buildPod("operator", "1.0.0"), buildPod("agent", "0.5.0")], "current"],
  ["an operator on a lost node", [buildPod("operator", "0.5.0", [], { metadata: { deletionTimestamp: "a" } })], "none"],
  ["a new agent beside 0.5.0", [operator, buildPod("agent", "0.6.0")], "earlier"],
  ["a pod without a status", [buildPod("operator", "0.6.0", [], { status: null })], "none"],
  ["0.5.0 without its operator", [earlierAgent, starting, buildPod("agent", "0.6.0", [], pending)], "earlier"],
  ["an operator that cannot be scheduled", [earlierAgent, starting, buildPod("agent", "0.6.0")], "current"],
  ["an agent of 0.5.0 on a lost node", [buildPod("agent", "0.5.0"), starting], "none"],
])("the release in charge of %s", (_, pods, expected) => expect(findReleaseInCharge(pods)).toBe(expected));

test.each<[string, readonly PodView[], boolean, boolean]>([
  ["a new installation", [starting], false, false],
  ["0.5.0 without its operator", [earlierAgent, starting], false, true],
  ["a second attempt after a rollback", [operator, earlierAgent, starting], true, true],
  ["a restart before the first agent is replaced", [earlierAgent, starting], true, false],
  [
    "a restart during the rollout, without the gate",
    [earlierAgent, starting, buildPod("agent", "0.6.0")],
    false,
    false,
  ],
])("the init container's check in %s", (_, pods, hasPassed, expected) => {
  expect(needsRolloutCheck(pods, hasPassed)).toBe(expected);
});

describe("pods", () => {
  test.each(["operator", "agent", "quorum", "pair-store", "vault"])("an older %s is the only refusal", (component) => {
    const pods = [operator, buildPod(component, "0.4.0", ["--store=lease"])];
    expect(evaluate({ pods })).toEqual(refusal(new RegExp(`: ${component} \\(0.4.0\\). Upgrade to 0.5.0 first`)));
  });

  test("an older member of etcd, which may wait for its replacement, passes", () => {
    expect(evaluate({ pods: [operator, buildPod("etcd", "0.4.0")] })).toEqual([]);
  });
});

describe("Leases", () => {
  const pair = buildOperator(`--hook-image=${HOOK}`, "--pair-store-port=7003");
  const onLeases = /records in Leases.*quorum.store=pair/;
  test.each<[string, Partial<UpgradeFacts>, RegExp | undefined]>([
    ["a quorum pod", { pods: [pair, buildPod("quorum", "0.5.0", ["--store=lease"])] }, onLeases],
    ["the operator alone", { pods: [buildPod("operator", "0.5.0", ["--quorum-other=a"])] }, onLeases],
    ["records without an operator", { pods: [], hasRecordLeases: true }, onLeases],
    ["an unfinished import", { pods: [pair], hasRecordLeases: true }, /not imported.*get leases -n ft /],
    ["a published pair store", { pods: [pair], hasRecordLeases: true, isPairStorePublished: true }, undefined],
    ["a pair store without records", { pods: [pair] }, undefined],
    ["outdated records beside etcd", { hasRecordLeases: true }, undefined],
    ["an external quorum", { pods: [buildPod("operator", "0.5.0", ["--quorum=192.0.2.9:7400"])] }, undefined],
    ["no pod at all", { pods: [] }, undefined],
  ])("%s", (_, facts, pattern) => expect(evaluate(facts)).toEqual(refusal(pattern)));
});

describe("the shared namespace", () => {
  const shared = /shared namespace: shop.web[.] .*guests.move=true/;
  const pairsIn = (...namespaces: string[]): Partial<UpgradeFacts> => ({
    pairs: [buildPair("db"), { ...buildPair("web"), namespaces }],
  });
  test.each<[string, Partial<UpgradeFacts>, RegExp | undefined]>([
    ["a replica", pairsIn("shop", "twinrun-guests"), shared],
    ["a replica of a stopped VM", { ...pairsIn("sho", "shop"), replicas: [] }, shared],
    ["a claim", { sharedClaimGuests: ["web-1"] }, shared],
    ["the claim of a deleted VM", { sharedClaimGuests: ["gone-1"] }, undefined],
  ])("%s", (_, facts, pattern) => expect(evaluate(facts)).toEqual(refusal(pattern)));
});

describe("hooks", () => {
  const cases: [string | undefined, string, boolean][] = [
    [HOOK, DIGEST, true],
    ["registry.example:5000/hook:v0.5.0-corp1", HOOK, true],
    ["hook:0.6.0@sha256:aa", HOOK, true],
    [DIGEST, DIGEST, true],
    ["hook:0.1.7", "hook:0.1.7", true],
    ["hook:0.4.01", "hook:0.4.01", true],
    ["hook:0.4.0", HOOK, false],
    ["hook:0.4.0", "hook:0.4.0", false],
    ["hook:0.1.0-corp", "hook:0.1.0-corp", false],
    [DIGEST, HOOK, false],
    ["hook:2.0.0", "hook:3.0.0", false],
    [undefined, HOOK, false],
  ];

  test.each(cases)("a standby with %s, while the operator has %s, passes: %s", (image, own, passes) => {
    const replicas = [buildReplica("web-a", HOOK), buildReplica("web-b", image)];
    const pods = [buildOperator(`--hook-image=${own}`)];
    expect(evaluate({ pods, replicas })).toEqual(refusal(passes ? undefined : /shim.*: shop.web.*renewLaunchers=true/));
  });

  test.each(cases.slice(0, -1))(
    "KubeVirt's binding with %s, while the operator has %s, passes: %s",
    (image, own, passes) => {
      const refusals = evaluate({ pods: [buildOperator(`--hook-image=${own}`)], bindingHookImage: image });
      expect(refusals).toEqual(passes ? [] : [expect.stringContaining(`sidecarImage to ${own} `)]);
    },
  );

  test("a VM whose protection has ended passes", () => {
    expect(evaluate({ replicas: [buildReplica("db-a", "hook:0.4.0")] })).toEqual([]);
  });

  test("the mode Plugin is refused", () => {
    expect(evaluate({ pods: [buildOperator("--hook-mode=Plugin")] })).toEqual(refusal(/Plugin.*hook.mode=Sidecar/));
  });
});

test("the tracker softDirty is refused while its replica runs", () => {
  const pairs = [buildPair("web", "softDirty")];
  expect(evaluate({ pairs })).toEqual(refusal(/softDirty.*: shop.web.*restart/));
  expect(evaluate({ pairs, replicas: [buildReplica("web-a", HOOK)] })).toEqual([]);
});

describe("a quota", () => {
  const MIB = 2 ** 20;
  const memoryRaise = { limits: 100 * MIB, requests: 50 * MIB };
  const replicas = [...healthy.replicas, { ...buildReplica("a", HOOK), vmi: "shop2/a" }].map((replica) => ({
    ...replica,
    memoryRaise,
  }));

  function evaluateQuota(resource: string, hard: string, value = "false", more: Json = {}): readonly string[] {
    const env = [
      { name: "OTHER", value: "false" },
      { name: "TWINRUN_RAISE_MEMORY_LIMITS", value },
    ];
    const pods = [buildPod("operator", "0.5.0", [], { spec: { containers: [{ args: [QUORUM], env }] } })];
    const metadata = { namespace: "shop", name: "vms" };
    const quota = { metadata, spec: { hard: { [resource]: hard } }, status: { used: { [resource]: "1000Mi" } } };
    return evaluate({ pods, replicas, quotas: [mergeJson(quota, more) as ObjectHead] });
  }

  test.each([
    ["limits.memory", "1199Mi", /Raise shop.vms \(limits.memory by 1Mi\)$/],
    ["limits.memory", "1200Mi", undefined],
    ["requests.memory", "1000Mi", /\(requests.memory by 100Mi\)/],
    ["memory", "1050Mi", /\(memory by 50Mi\)/],
    ["requests.memory", "1100Mi", undefined],
    ["pods", "1", undefined],
  ])("with %s of %s", (resource, hard, pattern) => expect(evaluateQuota(resource, hard)).toEqual(refusal(pattern)));

  test("passes if 0.5.0 raises the limits too, if it has a scope, or if it is exceeded without a raise", () => {
    expect(evaluateQuota("memory", "1Mi", "true")).toEqual([]);
    expect(evaluateQuota("memory", "1Mi", "false", { spec: { scopes: ["BestEffort"] } })).toEqual([]);
    expect(evaluateQuota("memory", "1Mi", "false", { spec: { scopeSelector: {} } })).toEqual([]);
    expect(evaluateQuota("memory", "1Mi", "false", { metadata: { namespace: "other" } })).toEqual([]);
  });
});

test("five names are listed in full, each once", () => {
  expect(formatFirstNames(["a", "a", "b", "c", "d", "e"])).toBe("a, b, c, d, e");
});

test("200 VMs give one short line for each rule", () => {
  const names = Array.from({ length: 200 }, (_, index) => `vm${index}`);
  const refusals = evaluate({
    pairs: names.map((name) => ({ ...buildPair(name, "softDirty"), namespaces: ["twinrun-guests"] })),
    replicas: names.map((name) => buildReplica(`${name}-b`, undefined)),
  });
  const list = ": shop/vm0, shop/vm1, shop/vm2, shop/vm3, shop/vm4 and 195 more. ";
  expect(refusals).toEqual([1, 2, 3].map(() => expect.stringContaining(list)));
  // Kubernetes retains this much of a container's last output.
  expect(refusals.join("\n").length).toBeLessThan(2_048);
});

test("each refusal has its whole step", () => {
  const pairs = [{ ...buildPair("web", "softDirty"), namespaces: ["twinrun-guests"] }];
  const pods = [buildPod("operator", "0.5.0", ["--hook-mode=Plugin"]), buildPod("agent", "0.5.0", [], { spec: null })];
  expect([
    ...evaluate({ pods: [buildPod("agent", "0.4.0")] }),
    ...evaluate({ pods, pairs, replicas: [buildReplica("web-b", undefined)], bindingHookImage: "hook:0.4.0" }),
  ]).toMatchSnapshot();
});

describe("consent", () => {
  const buildVm = (namespace: string, isAllowed = true): VaultVm =>
    ({ site: "east", guest: `${namespace}/web`, namespace, isAllowed }) as VaultVm;
  const annotations = { "twinrun.dev/may-recover": "west:shop, east:bank" };
  const namespaces = ["shop", "bank"].map((name) => ({ metadata: { name, annotations } }) as unknown as ObjectHead);

  test("matters only if 0.5.0 did not require it", () => {
    expect(recoversWithoutConsent([buildOperator("--recovery-consent=other-namespaces")])).toBe(true);
    expect(recoversWithoutConsent([operator])).toBe(false);
  });

  test("names the VMs that could be recovered, and then cannot", () => {
    const vms = [buildVm("shop"), buildVm("bank"), buildVm("mail"), buildVm("lab", false)];
    expect(listConsentNotices(known(vms), namespaces)).toEqual(
      refusal(/consent: east:shop.web, east:mail.web[.] .*twinrun.dev.may-recover=/),
    );
    expect(listConsentNotices(known([buildVm("bank")]), namespaces)).toEqual([]);
  });

  test.each([{ name: "shop" }, { name: "shop", annotations: {} }])("is missing in the namespace %j", (metadata) => {
    const notices = listConsentNotices(known([buildVm("shop")]), [{ metadata } as unknown as ObjectHead]);
    expect(notices).toEqual(refusal(/east:shop.web/));
  });

  test("says so if the vault cannot be listed", () => {
    expect(listConsentNotices({ tag: "absent" }, [])).toEqual(refusal(/cannot be listed.*may-recover=/));
  });
});
