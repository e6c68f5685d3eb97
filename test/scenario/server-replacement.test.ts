/** `replace-server` with the operator: what it refuses, and that VMs are protected again on a server of the same name. */
import { describe, expect, test } from "@jest/globals";
import type { ProtectedVmView } from "../../src/cluster/core/objects/vm-views.ts";
import { readObject, readObjects } from "../../src/lib/json-merge.ts";
import { known } from "../../src/lib/known.ts";
import type { ServerFacts } from "../../src/ui/core/server-checks.ts";
import { offerReplacement } from "../../src/ui/core/server-plan.ts";
import type { ReplacementOffer, ReplacementStep, ServerAction } from "../../src/ui/core/server-step.ts";
import { decideReplacementStep } from "../../src/ui/core/server-replacement.ts";
import { findVmState } from "../../src/ui/core/vm-state.ts";
import { buildPod } from "../fixtures/ui/doctor-facts.ts";
import { OperatorScenario } from "./scenario.ts";

let scenario: OperatorScenario;

const run = (commands: string): Promise<void> => scenario.run(commands.replaceAll(";", "\n"));
const list = (kind: string) => scenario.cluster.listKind(kind);
const listVms = (): readonly ProtectedVmView[] => scenario.listProtectedVms() as readonly ProtectedVmView[];
const listStates = (): readonly string[] => listVms().map(findVmState);
const listRunning = (): readonly unknown[] =>
  scenario.cluster.volumes.listRunning().map(({ metadata }) => metadata.uid);

const bindClaims = (): void => scenario.cluster.servers.provision();
const readFacts = (name: string): ServerFacts => scenario.cluster.servers.readFacts(name);
const perform = (action: ServerAction): void => scenario.cluster.servers.perform(action);

/** The adopted VM db has the user's claim on node-a, and web has a template. Both run on node-a. */
async function begin(): Promise<void> {
  scenario = new OperatorScenario();
  await run(
    "node node-a; node node-b; vm db stopped lan tpm; apply db ref=db nodes=node-a,node-b; apply web nodes=node-a,node-b; wait 20",
  );
  expect(listStates()).toEqual(["Protected", "Protected"]);
  bindClaims();
}

function readRefusal(name: string): string | undefined {
  const offer = offerReplacement(readFacts(name));
  return offer.tag === "refused" ? offer.message : undefined;
}

function readOffer(name: string): Extract<ReplacementOffer, { tag: "possible" }> {
  const offer = offerReplacement(readFacts(name));
  if (offer.tag === "refused") {
    throw new Error(offer.message);
  }
  return offer;
}

/**
 * Follows the command's instructions, and adds the new server. Returns the plan that was shown. `isRepeated`: the command is started
 * again for each step, as with --no-wait.
 */
async function replace(name: string, isRepeated = false): Promise<string> {
  const first = readOffer(name);
  let last = "";
  for (let seconds = 0; seconds < 120; seconds += 1) {
    const offer = isRepeated ? readOffer(name) : first;
    const { tag, message, actions } = decideReplacementStep(readFacts(name), offer.basis, "admin");
    if (tag === "done") {
      scenario.agents.reinstall(name);
      await run(`wait 10; power ${name} on; node ${name}; wait 40`);
      return first.confirmation.explains.join("\n");
    }
    last = message;
    expect(scenario.cluster.isOff(name) || actions.every((action) => action.tag === "patch")).toBe(true);
    actions.forEach(perform);
    await run(
      message.startsWith(`power ${name} off`) && !scenario.cluster.isOff(name) ? `power ${name} off` : "wait 1",
    );
  }
  throw new Error(last);
}

test("both servers are replaced in turn, one after a power loss and one as planned, and no VM reboots", async () => {
  await begin();
  const starts: string[] = [];
  scenario.cluster.volumes.onStart = (_, how) => void starts.push(how);
  await run("power node-a off; wait 15");
  const running = listRunning();
  expect(await replace("node-a")).toMatch(/^Claim shop\/db-disk .* is deleted, and created again empty/m);
  expect(listStates()).toEqual(["Protected", "Protected"]);
  expect(listRunning()).toEqual(running);
  expect(readFacts("node-a").volumes.filter((each) => JSON.stringify(each).includes("node-a"))).toEqual([]);
  bindClaims();
  expect(await replace("node-b")).toContain("node-b is up");
  expect(listStates()).toEqual(["Protected", "Protected"]);
  expect(listVms().map(({ status }) => status?.primary?.node)).toEqual(["node-a", "node-a"]);
  expect(starts).toEqual(["resume", "resume", "resume", "resume"]);
  expect(Object.keys(readFacts("node-a").revocations ?? {})).toEqual(["node.node-a", "node.node-b"]);
});

test("a server with the only current copy is refused until a user gives up its last writes", async () => {
  await begin();
  await run("power node-b off; wait 15");
  expect(readRefusal("node-a")).toMatch(/shop\/db is not known to have a current copy without node-a: wait until/);
  await run("power node-a off; power node-b on; wait 100");
  expect(readRefusal("node-a")).toContain("kubectl twinrun failover db -n shop --force-owner node-b");
  await run("force db node-b; force web node-b; wait 30");
  await replace("node-a");
  expect(listStates()).toEqual(["Protected", "Protected"]);
});

test("a standby that cannot take over does not count as a current copy", async () => {
  await begin();
  await run("quorum off; power node-a off; wait 10");
  expect(readRefusal("node-a")).toContain("wait for its failover");
});

test.each(["node-a", "node-b"])("VMs that were stopped in sync start after %s is replaced", async (node) => {
  await begin();
  await run("twinrun stop db; twinrun stop web; wait 20");
  await replace(node);
  await run("twinrun start db; twinrun start web; wait 100");
  expect(listStates()).toEqual(["Protected", "Protected"]);
  expect(listVms().map(({ status }) => status?.primary?.node)).not.toContain(node);
});

test("a VM that was not stopped in sync has to be started first", async () => {
  await begin();
  await run("unclean-stops; twinrun stop web; wait 20");
  expect(readRefusal("node-a")).toContain("start it first (kubectl twinrun start web -n shop)");
});

test("while the witness is down, a working server is refused, and a lost one is not", async () => {
  const [etcd, server] = ["etcd", "control-plane"].map((role) => `node-role.kubernetes.io/${role}=true`);
  scenario = new OperatorScenario();
  await run(`node node-a ${etcd} ${server}; node node-b ${etcd} ${server}; node witness ${etcd}`);
  await run("apply web nodes=node-a,node-b; wait 20");
  bindClaims();
  expect(readRefusal("node-a")).toBeUndefined();
  await run("power witness off; wait 60");
  expect(readRefusal("node-a")).toContain("the control plane needs it while witness does not work");
  await run("power node-a off; wait 15");
  expect(readRefusal("node-a")).toBeUndefined();
});

const listClaimUids = (): readonly unknown[] => list("PersistentVolumeClaim").map(({ metadata }) => metadata.uid);

/** A user's claim with data, on the local storage of a node. */
function addClaim(name: string, node: string): string {
  const spec = { accessModes: ["ReadWriteOnce"], resources: { requests: { storage: "10Gi" } } };
  const { cluster } = scenario;
  const metadata = { namespace: "shop", name };
  const claim = cluster.put({ apiVersion: "v1", kind: "PersistentVolumeClaim", metadata, spec });
  cluster.bindTo(claim, node);
  cluster.volumes.restored.add(claim.metadata.uid ?? "");
  return claim.metadata.uid ?? "";
}

const attach = (vm: string, more = ""): string =>
  `spec ${vm} {"hardware":{"disks":[{"name":"data","claimName":"archive"}]${more}}}; wait 50`;

describe.each([
  ["node-a", "node-b"],
  ["node-b", "node-a"],
])("a stopped VM, when %s is to be replaced", (node, other) => {
  async function stop(): Promise<void> {
    await begin();
    await run("twinrun stop db; twinrun stop web; wait 20");
  }

  async function expectRefusal(message: string): Promise<void> {
    const before = listClaimUids();
    await expect(replace(node, true)).rejects.toThrow(message);
    expect(listClaimUids()).toEqual(before);
  }

  test("keeps its last copy after the other server was replaced", async () => {
    await stop();
    await replace(other);
    await expectRefusal(`shop/db is not known to have a current copy without ${node}`);
    expect(scenario.cluster.isOff(node)).toBe(false);
  });

  test("keeps it if the other server was reinstalled", async () => {
    await stop();
    await run(`power ${other} off; empty-volume ${other}; wait 10; power ${other} on; wait 20`);
    await expectRefusal(`power it on and run kubectl twinrun maintenance ${node} end`);
    await run(`power ${node} on; resume ${node}; wait 20; twinrun start db; twinrun start web; wait 100`);
    expect(listStates()).toEqual(["Protected", "Protected"]);
  });

  test("is checked without a boot, and stays stopped", async () => {
    await stop();
    const starts: string[] = [];
    scenario.cluster.volumes.onStart = (_, how) => void starts.push(how);
    expect(await replace(node, true)).toContain(`shop/db is stopped. Its volumes on ${other} are checked`);
    expect([starts, list("VirtualMachineInstance"), listStates()]).toEqual([[], [], ["Stopped", "Stopped"]]);
    expect(JSON.stringify(listVms())).not.toContain("check-volumes");
  });

  test.each([false, true])(
    "keeps its replicas during the check, despite a spare node (emptied: %s)",
    async (isEmpty) => {
      await stop();
      const placement = '{"placement":{"nodes":null,"nodeSelector":{"pool":"x"}}}';
      await run(
        `label node-a pool x; label node-b pool x; node node-c pool=x; spec db ${placement}; spec web ${placement}`,
      );
      if (isEmpty) {
        await run(`power ${other} off; empty-volume ${other}; wait 10; power ${other} on; wait 20`);
        await expectRefusal("start it first");
        expect(list("Node").map(({ metadata }) => metadata.name)).toContain(node);
      } else {
        await run("wait 5");
        await replace(node);
      }
      expect(listVms().flatMap(({ status }) => status?.retiredVolumes ?? [])).toEqual([]);
    },
  );

  test("keeps it if the other server was reverted to an earlier stop", async () => {
    await stop();
    const { generation } = scenario.agents.replicaOf(listVms()[0]?.status?.guest ?? "", other);
    Object.assign(generation ?? {}, { syncedVersion: 1 });
    await run("wait 2");
    await expectRefusal(`shop/db is not known to have a current copy without ${node}`);
  });

  test("keeps its copy while the other one cannot be checked", async () => {
    await stop();
    await run("fail-starts no image");
    await expectRefusal("checking the remaining volumes of shop/db, shop/web");
  });

  test.each([
    ["is old", "skip 1000; wait 20"],
    ["precedes a reboot", `power ${other} off; wait 5; power ${other} on; wait 20`],
  ])("is checked again if the last check %s", async (_, commands) => {
    await stop();
    await run(`power ${node} off; wait 60`);
    const step = (): ReplacementStep => decideReplacementStep(readFacts(node), readOffer(node).basis, "admin");
    step().actions.forEach(perform);
    await run("wait 30");
    expect(step().message).toBe(`removing ${node}`);
    await run(`empty-volume ${other}; ${commands}`);
    await expectRefusal("start it first");
  });
});

test("a claim that was attached to a stopped VM has no copy until the VM has been protected with it", async () => {
  await begin();
  addClaim("archive", "node-a");
  await run(`twinrun stop db; wait 15; ${attach("db")}`);
  expect(readRefusal("node-a")).toContain("claim archive, which is attached to shop/db, has no copy outside node-a");
  await run("twinrun start db; wait 60");
  bindClaims();
  expect(await replace("node-a")).toMatch(/^Claim shop\/archive .* is deleted, and created again empty/m);
  expect(listStates()).toEqual(["Protected", "Protected"]);
});

test("a claim that waits for a restart has no copy either", async () => {
  await begin();
  addClaim("archive", "node-a");
  await run(attach("web"));
  expect(readRefusal("node-a")).toContain("take disk data out again (kubectl twinrun resize web --cancel -n shop");
});

test("a claim that is attached to a template's VM is replaced like its other disks", async () => {
  await begin();
  const uid = addClaim("archive", "node-a");
  await run(attach("web", `,"restartAt":"${scenario.cluster.iso()}"`));
  bindClaims();
  await run("power node-a off; wait 15");
  expect(await replace("node-a")).toMatch(/^Claim shop\/archive .* is deleted, and created again empty/m);
  expect(listClaimUids()).not.toContain(uid);
  expect(listStates()).toEqual(["Protected", "Protected"]);
});

test.each(["system", "data"])("a claim that an edit gives a stopped VM as its disk %s has no copy", async (name) => {
  await begin();
  addClaim("archive", "node-a");
  await run("twinrun stop db; wait 15");
  const ref = { namespace: "shop", name: "db" };
  const instance = readObject(scenario.cluster.get("VirtualMachine", ref), "spec", "template", "spec");
  const others = (...path: string[]) => readObjects(instance, ...path).filter((each) => each["name"] !== name);
  const volumes = [...others("volumes"), { name, persistentVolumeClaim: { claimName: "archive" } }];
  const disks = [...others("domain", "devices", "disks"), { name, disk: { bus: "virtio" } }];
  scenario.cluster.patch("VirtualMachine", ref, {
    spec: { template: { spec: { volumes, domain: { devices: { disks } } } } },
  });
  await run("wait 10");
  expect(readRefusal("node-a")).toContain("claim archive, which is attached to shop/db, has no copy");
});

const nameClaim = (claimName: string): string =>
  JSON.stringify({
    spec: { template: { spec: { volumes: [{ name: "system", persistentVolumeClaim: { claimName } }] } } },
  });

describe("a claim that an edit gives a running VM for one of its disks has no copy", () => {
  const refusal = (vm: string): string => `claim archive, which is attached to shop/${vm}, has no copy outside node-a`;

  test("in a VirtualMachine, until the edit is undone", async () => {
    await begin();
    const uid = addClaim("archive", "node-a");
    await run(`edit vm shop/db ${nameClaim("archive")}; wait 10`);
    expect(readRefusal("node-a")).toContain(refusal("db"));
    await run(`edit vm shop/db ${nameClaim("db-disk")}; wait 10`);
    await replace("node-a");
    expect(listClaimUids()).toContain(uid);
  });

  test("in a template", async () => {
    await begin();
    addClaim("archive", "node-a");
    await run(`spec web {"virtualMachineTemplate":${nameClaim("archive")}}; wait 10`);
    expect(readRefusal("node-a")).toContain(refusal("web"));
  });

  test("in spec.hardware", async () => {
    await begin();
    addClaim("first", "node-a");
    await run(attach("web", `,"restartAt":"${scenario.cluster.iso()}"`).replace("archive", "first"));
    bindClaims();
    addClaim("archive", "node-a");
    await run(attach("web"));
    expect(readRefusal("node-a")).toContain(refusal("web"));
  });
});

test("the claim that a VM runs from is replaced, although an edit names another", async () => {
  await begin();
  await run(`edit vm shop/db ${nameClaim("later")}; wait 10; power node-a off; wait 15`);
  expect(await replace("node-a")).toMatch(/^Claim shop\/db-disk .* is deleted, and created again empty/m);
  expect(listStates()).toEqual(["Protected", "Protected"]);
});

test("a protection can end while the new standby has yet to start", async () => {
  await begin();
  [scenario.cluster.startFailure, scenario.cluster.startFailureNode] = ["no image", "node-b"];
  await replace("node-b");
  await run("delete db; wait 60");
  expect(listVms().map(({ metadata }) => metadata.name)).toEqual(["web"]);
});

describe("a claim that a VM names, but has left, is not deleted", () => {
  const place = (nodes: string): string =>
    `spec db {"placement":{"nodes":${JSON.stringify(nodes.split(","))}}}; wait 60`;
  const RETURN = place("node-b,node-a");

  test.each([
    ["while it runs elsewhere", "wait 0", "Protected"],
    ["while it is stopped elsewhere", "twinrun stop db; wait 20", "Stopped"],
    ["after its return", RETURN, "Protected"],
    ["after its return and a stop", `${RETURN}; twinrun stop db; wait 20`, "Stopped"],
  ])("%s", async (_, commands, state) => {
    await begin();
    const { uid } =
      scenario.cluster.get("PersistentVolumeClaim", { namespace: "shop", name: "db-disk" })?.metadata ?? {};
    await run(`node node-c; ${place("node-b,node-c")}; ${commands}`);
    bindClaims();
    const plan = await replace("node-a");
    expect(listClaimUids()).toContain(uid);
    expect(plan).toMatch(/^Claim shop\/db-disk .* It is not deleted/m);
    expect(listStates()).toEqual([state, "Protected"]);
  });
});

test("a claim that the VM leaves during the replacement stays, as the plan and the result say", async () => {
  await begin();
  const { confirmation, basis } = readOffer("node-a");
  expect(confirmation.explains.join("\n")).toContain("moves to another node first, your own claims of it stay");
  expect(readOffer("node-b").confirmation.explains.join("\n")).not.toContain("your own claims");
  await run('node node-c; spec db {"placement":{"nodes":["node-b","node-c"]}}; wait 60; power node-a off; wait 15');
  const step = (): ReplacementStep => decideReplacementStep(readFacts("node-a"), basis, "admin");
  step().actions.forEach(perform);
  step().actions.forEach(perform);
  expect(step()).toMatchObject({ tag: "done", message: expect.stringContaining("not deleted: shop/db-disk, ") });
});

test("a CD on a user's claim is not deleted while its former replica is retired", async () => {
  await begin();
  const uid = addClaim("iso", "node-a");
  await run('twinrun resize db {"cds":{"tools":"iso"},"restartAt":"NOW"}; wait 50; node node-c; power node-a off');
  [scenario.cluster.startFailure, scenario.cluster.startFailureNode] = ["no image", "node-c"];
  await run('wait 15; spec db {"placement":{"nodes":["node-b","node-c"]}}; wait 60');
  expect(listVms()[0]?.status?.retiredVolumes).toContainEqual(expect.objectContaining({ uid, reason: "Replaced" }));
  expect(await replace("node-a")).toMatch(/^Claim shop\/iso .* It is not deleted/m);
  expect(listClaimUids()).toContain(uid);
});

test("a standby's claim that was exchanged is deleted only after the plan has said that it has no copy", async () => {
  await begin();
  await run("annotate db twinrun.dev/switchover-to node-b; wait 20");
  const { confirmation, basis } = readOffer("node-a");
  expect(confirmation.explains.join("\n")).not.toContain("NO copy");
  await run("twinrun stop db; wait 20");
  scenario.cluster.erase("PersistentVolumeClaim", { namespace: "shop", name: "db-disk" });
  addClaim("db-disk", "node-a");
  await run("foreign-volume node-a; twinrun start db; wait 60; power node-a off; wait 15");
  expect(decideReplacementStep(readFacts("node-a"), basis, "admin")).toMatchObject({ tag: "refused", actions: [] });
  expect(await replace("node-a")).toMatch(/^Claim shop\/db-disk .* is deleted, .* has NO copy/m);
});

test("a claim that only has the name of a DataVolume in a template is not deleted", async () => {
  await begin();
  const [template] = readObjects(listVms()[1], "spec", "virtualMachineTemplate", "spec", "dataVolumeTemplates");
  const uid = addClaim(String(readObject(template, "metadata")["name"]), "node-a");
  await replace("node-a");
  expect(listClaimUids()).toContain(uid);
});

test("the request to power off names what Twinrun cannot check", async () => {
  await begin();
  const { basis } = readOffer("node-b");
  await run("maintain node-b; wait 10");
  const facts = readFacts("node-b");
  const containers = [{ name: "quorum", args: ["--store=etcd:https://192.0.2.9:2379"] }];
  const pods = known([{ ...buildPod("quorum", "node-a"), spec: { nodeName: "node-a", containers } }]);
  expect(decideReplacementStep({ ...facts, pods }, basis, "admin").message).toMatch(
    /^power node-b off now; .*make sure that the quorum's external etcd keeps its majority/,
  );
});

test("a claim that one VM has retired and another is about to get has no copy", async () => {
  await begin();
  addClaim("archive", "node-a");
  await run(attach("db", `,"restartAt":"${scenario.cluster.iso()}"`));
  await run('twinrun resize db {"removeDisks":["data"],"restartAt":"NOW"}; wait 50');
  await run(`${attach("web")}; power node-a off; wait 15`);
  expect(readRefusal("node-a")).toContain("claim archive, which is attached to shop/web, has no copy");
});

test("a replica in dispute blocks a working server, and is marked on a lost one", async () => {
  await begin();
  const { basis } = readOffer("node-b");
  for (const node of ["node-a", "node-b"]) {
    scenario.agents.replicaOf(listVms()[0]?.status?.guest ?? "", node).isDisputed = true;
  }
  await run("wait 3");
  expect(readRefusal("node-b")).toContain("kubectl twinrun resync db");
  await run("power node-b off; wait 15");
  expect(decideReplacementStep(readFacts("node-b"), basis, "admin")).toEqual({
    tag: "refused",
    message: "the replicas of shop/db were found to differ meanwhile: start again, to see what would be lost",
    actions: [],
  });
  expect(await replace("node-b")).toContain("the one on node-b may be the only GOOD copy");
});

test("a server that is cut off from the API server is not removed while it replicates", async () => {
  await begin();
  await run("annotate db twinrun.dev/switchover-to node-b; annotate web twinrun.dev/switchover-to node-b; wait 20");
  const facts = readFacts("node-a");
  const notReady = { status: { conditions: [{ type: "Ready", status: "Unknown" }] } };
  const nodes = facts.nodes.map((node) => (node.metadata.name === "node-a" ? { ...node, ...notReady } : node));
  expect(decideReplacementStep({ ...facts, nodes }, readOffer("node-a").basis, "admin")).toEqual({
    tag: "waiting",
    message: expect.stringContaining("node-a is not Ready, but its replicas are in sync"),
    actions: [],
  });
});
