/** A VM keeps its scheduling rules: replicas go only where the scheduler accepts them, and no VM is stopped in vain. */
import { describe, expect, test } from "@jest/globals";
import { ALLOW_RESTART_ANNOTATION, powerAnnotations, TRY_AGAIN_ANNOTATION } from "../../src/api/requests.ts";
import { GUEST_LABEL } from "../../src/api/vmi-contract.ts";
import { type Json, readText } from "../../src/lib/json-merge.ts";
import { PresetScenario } from "./preset-scenario.ts";

const REQUIRED = "requiredDuringSchedulingIgnoredDuringExecution";
const WEB = { namespace: "shop", name: "web" };
const protect = "apply web ref=web select=zone=red";
const allowRestart = `annotate web ${ALLOW_RESTART_ANNOTATION} true`;

const onNodes = (...nodeSelectorTerms: readonly Json[]): Json => ({
  affinity: { nodeAffinity: { [REQUIRED]: { nodeSelectorTerms } } },
});
const where = (key: string, operator: string, ...values: readonly string[]): Json => ({
  matchExpressions: [{ key, operator, values }],
});
const byRack = (app: string, more: Json = {}): Json => ({
  topologyKey: "rack",
  labelSelector: { matchLabels: { app } },
  ...more,
});
const apartFrom = (term: Json): Json => ({ affinity: { podAntiAffinity: { [REQUIRED]: [term] } } });
const beside = (term: Json): Json => ({ affinity: { podAffinity: { [REQUIRED]: [term] } } });
const spread = (more: Json = {}): Json => ({
  topologySpreadConstraints: [byRack("web", { maxSkew: 1, whenUnsatisfiable: "DoNotSchedule", ...more })],
});

/** VM web has the label app=web. It runs on node-a, if it may; node-b shares that rack. */
class SchedulingScenario extends PresetScenario {
  static async start(spec: Json = {}, options = "", crashes = false): Promise<SchedulingScenario> {
    const scenario = new SchedulingScenario(crashes);
    await scenario.play(
      "node node-a zone=red rack=1 uplink=true speed=25 kubevirt.io/cpumanager=true; node node-b zone=red rack=1 speed=1;" +
        "node node-c zone=red rack=2 uplink=true speed=10 kubevirt.io/cpumanager=true;" +
        `node node-d zone=red rack=3 speed=1; vm web ${options}`,
    );
    scenario.edit("VirtualMachine", { template: { spec } });
    await scenario.play("wait 3");
    return scenario;
  }

  taint(name: string, effect = "NoSchedule"): void {
    this.cluster.patch("Node", { namespace: "", name }, { spec: { taints: [{ key: "team", value: "db", effect }] } });
  }

  addPod(namespace: string, node: string, spec: Json = {}): void {
    const metadata = { namespace, name: "cache", labels: { app: "cache" } };
    this.cluster.put({ apiVersion: "v1", kind: "Pod", metadata, spec: { ...spec, nodeName: node } });
  }

  /** The nodes of both replicas, if the VM is protected. */
  readNodes(): unknown {
    const { status } = this.cluster.listKind("ProtectedVM")[0] ?? {};
    return this.readCondition("Ready")?.["status"] === "True"
      ? ["primary", "standby"].map((role) => readText(status, role, "node")).toSorted()
      : this.readCondition("Ready");
  }

  listInstances(): readonly Json[] {
    return this.cluster.listKind("VirtualMachineInstance").map(({ metadata: { uid, labels }, status }) => ({
      uid,
      phase: status?.["phase"],
      isReplica: labels?.[GUEST_LABEL] !== undefined,
    }));
  }

  expectStalled(reason: string, message: RegExp): void {
    expect(this.readCondition("Stalled")).toMatchObject({ reason, message: expect.stringMatching(message) });
  }
}

type Case = {
  readonly rule: string;
  readonly spec?: Json;
  readonly prepare?: (scenario: SchedulingScenario) => void;
  readonly named: RegExp;
};

/** Each rule excludes node-b, and allows node-a with node-c. */
const CASES: readonly Case[] = [
  {
    rule: "a node selector",
    spec: { nodeSelector: { uplink: "true" } },
    named: /uplink=true of the VM's nodeSelector/,
  },
  { rule: "a node affinity", spec: onNodes(where("uplink", "In", "true")), named: /node affinity: uplink In \(true\)/ },
  { rule: "a numeric node affinity", spec: onNodes(where("speed", "Gt", "9")), named: /speed Gt \(9\)/ },
  {
    rule: "alternative terms, one by name",
    spec: onNodes({}, where("rack", "NotIn", "1"), {
      matchFields: [{ key: "metadata.name", operator: "In", values: ["node-a"] }],
    }),
    named: /node affinity/,
  },
  { rule: "a taint", prepare: (scenario) => scenario.taint("node-b"), named: /taint team=db:NoSchedule/ },
  {
    rule: "a taint with another effect than the toleration",
    spec: { tolerations: [{ key: "team", operator: "Exists", effect: "NoSchedule" }] },
    prepare: (scenario) => {
      scenario.taint("node-b", "NoExecute");
      scenario.taint("node-c");
    },
    named: /taint team=db:NoExecute/,
  },
  {
    rule: "an anti-affinity that selects the other replica",
    spec: apartFrom(byRack("web")),
    named: /anti-affinity \(app=web by rack\) excludes rack=1, because of its other replica on node-a/,
  },
  {
    rule: "an anti-affinity to pods of selected namespaces",
    spec: apartFrom(
      byRack("cache", { topologyKey: "kubernetes.io/hostname", namespaceSelector: { matchLabels: { team: "db" } } }),
    ),
    prepare: (scenario) => {
      scenario.cluster.put({ apiVersion: "v1", kind: "Namespace", metadata: { name: "db", labels: { team: "db" } } });
      scenario.addPod("db", "node-b");
      scenario.addPod("shop", "node-c");
    },
    named: /pod db\/cache on node-b/,
  },
  {
    rule: "the anti-affinity of another pod",
    prepare: (scenario) =>
      scenario.addPod("shop", "node-b", apartFrom(byRack("web", { topologyKey: "kubernetes.io/hostname" }))),
    named: /anti-affinity of pod shop\/cache/,
  },
  {
    rule: "a pod affinity that selects the other replica",
    spec: beside(byRack("web", { topologyKey: "uplink" })),
    named: /label uplink of the VM's pod affinity/,
  },
  { rule: "a topology spread", spec: spread({ nodeAffinityPolicy: "Ignore" }), named: /rack=1 would exceed maxSkew 1/ },
  {
    rule: "dedicated CPUs",
    spec: { domain: { cpu: { dedicatedCpuPlacement: true } } },
    named: /dedicatedCpuPlacement/,
  },
  {
    rule: "KubeVirt's own node selector",
    prepare: ({ cluster }) => {
      const spec = { configuration: { developerConfiguration: { nodeSelectors: { uplink: "true" } } } };
      cluster.put({ apiVersion: "kubevirt.io/v1", kind: "KubeVirt", metadata: { name: "kubevirt" }, spec });
    },
    named: /uplink=true of KubeVirt's/,
  },
];

describe.each(CASES)("$rule", ({ spec, prepare, named }) => {
  test.each([
    ["with a restart", "", allowRestart],
    ["while it runs", "lan", ""],
  ])("a VM that is protected %s gets a node that fits", async (_, options, consent) => {
    const scenario = await SchedulingScenario.start(spec, options);
    prepare?.(scenario);
    await scenario.play(`${protect}; ${consent}; wait 40`);
    expect(scenario.readNodes()).toEqual(["node-a", "node-c"]);
  });

  test("named nodes are refused with the node and the rule, and the VM is not touched", async () => {
    const scenario = await SchedulingScenario.start(spec);
    prepare?.(scenario);
    const [instances, original] = [scenario.listInstances(), scenario.readVmSpec()];
    await scenario.play(`apply web ref=web nodes=node-a,node-b; ${allowRestart}; wait 10`);
    scenario.expectStalled("NodesMissing", new RegExp(`node-b: .*${named.source}`));
    expect([scenario.listInstances(), scenario.readVmSpec()]).toEqual([instances, original]);
  });
});

test("a VM that may run on neither node keeps running on its own", async () => {
  const scenario = await SchedulingScenario.start(onNodes(where("kubernetes.io/hostname", "In", "node-c")));
  const instances = scenario.listInstances();
  await scenario.play(`apply web ref=web nodes=node-a,node-b; ${allowRestart}; wait 20`);
  scenario.expectStalled("NodesMissing", /node-a: .*hostname In \(node-c\); node-b: /);
  expect(scenario.listInstances()).toEqual(instances);
  expect(instances).toMatchObject([{ phase: "Running" }]);
});

test("a pod affinity takes both replicas to the rack of its pod", async () => {
  const scenario = await SchedulingScenario.start(beside(byRack("cache")), "stopped");
  await scenario.play("label node-d rack 2");
  scenario.addPod("shop", "node-d");
  await scenario.play(`${protect}; wait 30`);
  expect(scenario.readNodes()).toEqual(["node-c", "node-d"]);
});

test("a topology spread is kept where possible, although the scheduler would not insist", async () => {
  const scenario = await SchedulingScenario.start(spread(), "stopped");
  await scenario.play(`${protect}; wait 30`);
  expect(scenario.readNodes()).toEqual(["node-a", "node-c"]);
});

test("the node selector of an instance type counts", async () => {
  const scenario = await PresetScenario.withVm("pinned", "fedora");
  const instancetype = { cpu: { guest: 1 }, memory: { guest: "1Gi" }, nodeSelector: { uplink: "true" } };
  scenario.cluster.presets.specs.set("pinned", instancetype);
  await scenario.play(`label node-a uplink true; ${protect}; wait 5`);
  expect(scenario.readCondition("Stalled")?.["message"]).toMatch(/node-b: it lacks the label uplink=true/);
});

test("a recovery does not begin if all of its nodes are tainted", async () => {
  const scenario = await SchedulingScenario.start({}, "stopped");
  ["node-a", "node-b"].forEach((node) => scenario.taint(node));
  await scenario.play("keep shop/db 3; apply db recover=shop/db nodes=node-a,node-b; wait 10");
  scenario.expectStalled("NodesMissing", /the volumes cannot be filled/);
});

async function startProtected(spec: Json = {}, apply = protect): Promise<SchedulingScenario> {
  const scenario = await SchedulingScenario.start(spec, "stopped");
  await scenario.play(`${apply}; wait 20`);
  return scenario;
}

describe("a protected VM", () => {
  test("gets a replacement that fits, also beside the pod that is stuck on the lost node", async () => {
    const scenario = await startProtected(apartFrom(byRack("web")));
    await scenario.play("node node-ca zone=red rack=2; power node-c off; wait 100");
    expect(scenario.readNodes()).toEqual(["node-a", "node-d"]);
  });

  test("names the rule if no replacement fits", async () => {
    const scenario = await startProtected({ nodeSelector: { uplink: "true" } });
    await scenario.play("power node-c off; wait 100");
    scenario.expectStalled("NodesMissing", /node-b: it lacks the label uplink=true/);
  });

  test("keeps its standby in a maintenance if no substitute fits", async () => {
    const scenario = await startProtected({ nodeSelector: { uplink: "true" } });
    await scenario.play("maintain node-c; wait 20");
    expect(scenario.cluster.listPairs()[0]?.spec.sides.map(({ node }) => node)).toEqual(["node-a", "node-c"]);
  });

  test("keeps replicas that break a rule while they run, also through a launcher upgrade", async () => {
    const scenario = await startProtected();
    const instances = scenario.listInstances();
    ["node-a", "node-b"].forEach((node) => scenario.taint(node));
    await scenario.play("wait 10; outdate; wait 10; skip 1800; wait 10");
    expect([scenario.readNodes(), scenario.listInstances()]).toEqual([["node-a", "node-b"], instances]);
  });

  test("tries one node after the other for a standby that the scheduler refuses", async () => {
    const scenario = await SchedulingScenario.start({}, "stopped");
    ["node-b", "node-c"].forEach((node) => scenario.cluster.scheduler.fullNodes.add(node));
    await scenario.play(`${protect}; wait 160`);
    expect(scenario.readNodes()).toEqual(["node-a", "node-d"]);
  });

  test("is stalled with the scheduler's reason if no other node is allowed, until the node has space", async () => {
    const scenario = await startProtected({}, "apply web ref=web nodes=node-a,node-b");
    scenario.cluster.scheduler.fullNodes.add("node-b");
    await scenario.play("kill node-b; wait 80");
    scenario.expectStalled("Unschedulable", /node-b cannot be scheduled: .*Insufficient memory/);
    scenario.cluster.scheduler.fullNodes.clear();
    await scenario.play("wait 20");
    expect(scenario.readNodes()).toEqual(["node-a", "node-b"]);
  });

  test.each([
    ["a restart", `annotate web ${powerAnnotations.restart} now`],
    ["virtctl restart", "virtctl restart web"],
    ["a resize", 'spec web {"hardware":{"cpus":2,"restartAt":"2026-11-27T12:00:00Z"}}'],
  ])("refuses %s if it could not start again", async (_, request) => {
    const scenario = await startProtected();
    const instances = scenario.listInstances();
    scenario.taint("node-a");
    scenario.taint("node-b");
    await scenario.play(`${request}; wait 20`);
    expect(scenario.listInstances()).toEqual(instances);
    expect(scenario.lines.join("\n")).toMatch(/could not start again: node-a: .*taint team=db/);
  });

  test("completes a virtctl restart once it can start again, because KubeVirt keeps the request", async () => {
    const scenario = await startProtected();
    await scenario.play("cordon node-a; cordon node-b; virtctl restart web; wait 10");
    expect(scenario.cluster.listPairs()[0]?.spec.power).toBeUndefined();
    await scenario.play("uncordon node-a; uncordon node-b; wait 40");
    expect([scenario.cluster.listPairs()[0]?.spec.power?.cycle, scenario.readNodes()]).toEqual([
      1,
      ["node-a", "node-b"],
    ]);
  });
});

describe.each([false, true])("a first start that fails (the operator crashes: %s)", (crashes) => {
  test.each(["Always", "Manual"])(
    "gives back a VM with runStrategy %s, and stops it only once",
    async (runStrategy) => {
      const scenario = await SchedulingScenario.start({}, "", crashes);
      scenario.edit("VirtualMachine", { runStrategy });
      const original = scenario.readVmSpec();
      scenario.cluster.scheduler.fullNodes.add("node-a");
      await scenario.play(`${protect}; ${allowRestart}; wait 85`);
      scenario.expectStalled("StartFailed", /node-a: .*Insufficient memory/);
      const instances = scenario.listInstances();
      expect(instances).toMatchObject([{ phase: "Running", isReplica: false }]);
      expect(scenario.readVmSpec()).toEqual(original);
      expect(scenario.cluster.get("VirtualMachine", WEB)?.metadata.annotations ?? {}).toEqual({});
      expect(scenario.cluster.listPairs()).toEqual([]);
      await scenario.play("operator on; skip 1800; wait 10");
      expect(scenario.listInstances()).toEqual(instances);

      scenario.cluster.scheduler.fullNodes.clear();
      const since = readText(scenario.readCondition("Stalled"), "lastTransitionTime") ?? "";
      await scenario.play(`annotate web ${TRY_AGAIN_ANNOTATION} ${since}; wait 30`);
      expect(scenario.readNodes()).toEqual(["node-a", "node-b"]);
    },
  );

  test("gives back a VM whose pod exceeds a quota", async () => {
    const scenario = await SchedulingScenario.start({}, "", crashes);
    scenario.cluster.overQuota = "shop/web";
    await scenario.play(`${protect}; ${allowRestart}; wait 75`);
    scenario.cluster.overQuota = undefined;
    await scenario.play("wait 5");
    scenario.expectStalled("StartFailed", /exceeded quota/);
    expect(scenario.listInstances()).toMatchObject([{ phase: "Running", isReplica: false }]);
  });

  test("gives back a VM whose node is cordoned while it shuts down", async () => {
    const scenario = await SchedulingScenario.start({}, "", crashes);
    await scenario.play(`grace 10; ${protect}; ${allowRestart}; wait 6; cordon node-a; wait 15; skip 300; wait 15`);
    scenario.expectStalled("StartFailed", /did not run on node-a within 300 s: it is cordoned/);
    expect(scenario.listInstances()).toMatchObject([{ phase: "Running", isReplica: false }]);
  });

  test("reports a pod that cannot start", async () => {
    const scenario = await SchedulingScenario.start({}, "", crashes);
    await scenario.play(`fail-starts no such image; ${protect}; ${allowRestart}; wait 80; allow-starts`);
    scenario.expectStalled("StartFailed", /no such image/);
    expect(scenario.readVmSpec()["runStrategy"]).toBe("Always");
  });
});

test("a VM that has run under protection is never given back", async () => {
  const scenario = await SchedulingScenario.start();
  await scenario.play(`${protect}; ${allowRestart}; wait 30`);
  await scenario.play(
    `fail-starts no such image; annotate web ${powerAnnotations.restart} now; wait 60; skip 600; wait 10`,
  );
  expect(scenario.cluster.listPairs()).toHaveLength(1);
  await scenario.play("allow-starts; wait 60");
  expect(scenario.readNodes()).toEqual(["node-a", "node-b"]);
});
