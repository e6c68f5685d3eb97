/** `replace-server --reason` with the operator: one plan brings back the VMs of a lost server, and then removes it. */
import { describe, expect, test } from "@jest/globals";
import { LAST_OVERRIDE_ANNOTATION, parseOverrideRequest } from "../../src/api/requests.ts";
import type { GuestPairView, ProtectedVmView } from "../../src/cluster/core/objects/vm-views.ts";
import { type Json, mergeJson, readObjects } from "../../src/lib/json-merge.ts";
import { known } from "../../src/lib/known.ts";
import type { PairStoreReport } from "../../src/replication/core/pair-store-report.ts";
import type { ReplacementBasis } from "../../src/ui/api/console-protocol.ts";
import type { LossFacts, ServerFacts } from "../../src/ui/core/server-checks.ts";
import { offerReplacement } from "../../src/ui/core/server-plan.ts";
import { decideReplacementStep } from "../../src/ui/core/server-replacement.ts";
import type { ReplacementStep } from "../../src/ui/core/server-step.ts";
import { findVmState } from "../../src/ui/core/vm-state.ts";
import { OperatorScenario } from "./scenario.ts";

let scenario: OperatorScenario;
let loss: LossFacts;
/** What the command has reported as done. */
let done: string[];

const run = (commands: string): Promise<void> => scenario.run(commands.replaceAll(";", "\n"));
const listVms = (): readonly ProtectedVmView[] => scenario.listProtectedVms() as readonly ProtectedVmView[];
const listStates = (): readonly string[] => listVms().map(findVmState);
const listOverridden = (): readonly string[] =>
  listVms().flatMap(({ metadata }) =>
    metadata.annotations?.[LAST_OVERRIDE_ANNOTATION] === undefined ? [] : metadata.name,
  );
const readFacts = (): ServerFacts => ({ ...scenario.cluster.servers.readFacts("node-a"), loss });

/** node-a runs the VMs alone for a while, and then only node-b returns. */
const BEHIND = "power node-b off; wait 15; power node-a off; power node-b on; wait 100";

const WITH_VAULT =
  'policy far objective=20; credentials far usable; spec web {"disasterRecovery":{"policyRef":{"name":"far"}}}';

/** The adopted VM db has the user's claim on node-a, and web has a template. Both run on node-a. */
async function begin(commands: string): Promise<void> {
  [scenario, loss, done] = [new OperatorScenario(), { reason: "fire" }, []];
  scenario.reconcilesEverySecond = false;
  await run(
    "node node-a; node node-b; vm db stopped lan; apply db ref=db nodes=node-a,node-b; apply web nodes=node-a,node-b",
  );
  await run("wait 20");
  scenario.cluster.servers.provision();
  await run(commands);
}

type Plan = { readonly text: string; readonly basis: ReplacementBasis };

function readPlan(facts = readFacts()): Plan {
  const offer = offerReplacement(facts);
  if (offer.tag === "refused") {
    throw new Error(offer.message);
  }
  return { text: [...offer.confirmation.explains, offer.confirmation.asks].join("\n"), basis: offer.basis };
}

const decide = ({ basis }: Pick<Plan, "basis">, facts = readFacts()): ReplacementStep =>
  decideReplacementStep(facts, basis, "admin");

/** Performs the steps until the command ends, or for `seconds`. Returns the last message. */
async function follow({ basis }: Plan, seconds = 200): Promise<string> {
  let step = decide({ basis });
  for (let current = basis, left = seconds; step.tag === "waiting" && left > 0; left -= 1) {
    for (const action of step.actions) {
      done.push(...(action.done === undefined ? [] : [action.done]));
      if (action.tag === "forceSole") {
        setStore({ standing: "Sole", leader: action.node });
        await run("quorum on");
      } else {
        scenario.cluster.servers.perform(action);
      }
    }
    current = step.basis ?? current;
    await run("wait 1");
    step = decide({ basis: current });
  }
  return `${step.tag}: ${step.message}`;
}

function setStore(report: Partial<PairStoreReport>): void {
  const witness = { kind: "quorum", isReachable: false, problem: "the witness is unreachable" } as const;
  const usual = {
    node: "node-b",
    peerNode: "node-a",
    view: 2,
    isPeerConnected: false,
    claimants: [],
    links: [],
    witness,
  };
  loss = { ...loss, store: known({ ...usual, standing: "Waiting", ...report }) };
}

/** The facts, with changes to what node-b shows of web. The simulated agents lose no record. */
function changeSurvivor(change: { readonly content?: Json | null; readonly report?: Json; readonly quorum?: Json }) {
  const facts = readFacts();
  const { content = {}, report = {}, quorum = {} } = change;
  const edit = (items: readonly Json[], key: string, value: string, patch: (item: Json) => Json): readonly Json[] =>
    items.map((item) => (item[key] === value ? mergeJson(item, patch(item)) : item));
  const vms = facts.vms.map((vm) => {
    const replicas = edit(readObjects(vm, "status", "replicas"), "node", "node-b", () => ({ content }));
    return vm.metadata.name === "web" ? mergeJson(vm, { status: { replicas } }) : vm;
  });
  const pairs = facts.pairs.map((pair) => {
    const sides = edit(readObjects(pair, "status", "sides"), "node", "node-b", (side) => ({
      ...report,
      conditions: edit(readObjects(side, "conditions"), "type", "QuorumReachable", () => quorum),
    }));
    return pair.metadata.name.includes("web") ? mergeJson(pair, { status: { sides } }) : pair;
  });
  return { ...facts, vms, pairs } as ServerFacts;
}

const listPatched = ({ actions }: ReplacementStep): readonly string[] =>
  actions.map((action) => ("target" in action ? action.target.name : action.tag));

async function expectProtectedOnNewServer(): Promise<void> {
  scenario.agents.reinstall("node-a");
  await run("wait 10; power node-a on; node node-a; wait 40");
  expect(listStates()).toEqual(["Protected", "Protected"]);
}

describe.each(["etcd", "a pair store that waits"])("with %s,", (store) => {
  const isPair = store !== "etcd";

  async function loseServer(before: string): Promise<void> {
    await begin(`${before}; power node-a off; ${isPair ? "quorum off" : "wait 1"}; power node-b on; wait 100`);
    if (isPair) {
      setStore({});
    }
  }

  test("a VM that was stopped in sync stays so, and an unprotected one boots from its old copy", async () => {
    await loseServer("twinrun stop db; wait 20; power node-b off; wait 15");
    const plan = readPlan();
    expect(plan.text).toMatchSnapshot();
    expect(await follow(plan)).toMatch(/^done: the old node-a is removed/);
    expect(done.filter((line) => !/^(deleted|created|revoked)/.test(line))).toEqual([
      ...(isPair ? ["the pair store on node-b decides alone"] : []),
      "requested that node-b owns shop/web",
    ]);
    expect(listStates()).toEqual(["Stopped", "Unprotected"]);
    const override = parseOverrideRequest(listVms()[1]?.metadata.annotations?.[LAST_OVERRIDE_ANNOTATION]);
    expect(override).toMatchObject({ who: "admin", node: "node-b", why: "fire", isCertain: false });
    await run("twinrun start db; wait 100");
    await expectProtectedOnNewServer();
  });

  test("a VM that was stopped without its standby is started for its override", async () => {
    await loseServer("power node-b off; wait 15; twinrun stop db; wait 20");
    const plan = readPlan();
    expect(plan.text).toMatch(/^shop\/db is stopped, and is STARTED.* Unless the quorum .* an OVERRIDE/m);
    expect(await follow(plan)).toMatch(/^done/);
    expect(done.filter((line) => line.includes("start of"))).toEqual(["requested the start of shop/db"]);
    expect(listOverridden()).toEqual(["db", "web"]);
    await expectProtectedOnNewServer();
  });
});

test("after a blackout, a standby without durable commits needs an override", async () => {
  const turnOff = 'spec web {"checkpoint":{"durableCommits":false}}; wait 10';
  await begin(`${turnOff}; power node-a off; power node-b off; wait 5; power node-b on; wait 100`);
  const plan = readPlan();
  expect(plan.text).toMatch(/^shop\/web is down[.] .* An OVERRIDE/m);
  expect(await follow(plan)).toMatch(/^done/);
  expect(listStates()).toEqual(["Unprotected", "Unprotected"]);
});

test("VMs that have failed over get no override", async () => {
  await begin("power node-a off; wait 15");
  const plan = readPlan();
  expect(plan.text).toContain("The quorum responds.\nnode-a is down.");
  expect(plan.text).toContain("shop/db runs on node-b.\nshop/web runs on node-b.\nIts certificates");
  expect(await follow(plan)).toMatch(/^done/);
  expect(listOverridden()).toEqual([]);
});

test("standbys that wait for the quorum get no override, and keep the VMs' memory", async () => {
  await begin("quorum off; power node-a off; wait 100");
  const starts: string[] = [];
  scenario.cluster.volumes.onStart = (_, how) => void starts.push(how);
  const plan = readPlan();
  expect(plan.text).toMatch(/^The quorum has a problem: .* start the witness/m);
  expect(plan.text).not.toMatch(/OVERRIDE|LOST|LACK|SPLIT/);
  expect(await follow(plan, 60)).toMatch(/^waiting: shop\/db is down[.] It runs on node-b once the quorum agrees/);
  expect(decide(plan).actions).toEqual([]);
  setStore({});
  expect(decide(plan).message).toMatch(/^the pair store on node-b needs an override: start again/);
  const forced = readPlan();
  expect(forced.text).toMatch(/^shop\/web .* Whether node-a has later writes is Unknown/m);
  expect(await follow(forced)).toMatch(/^done/);
  expect([starts, listOverridden()]).toEqual([["resume", "resume"], []]);
});

test("the pair store is overridden once, and only for its lost server", async () => {
  await begin(BEHIND);
  setStore({});
  const plan = readPlan();
  const first = decide(plan);
  expect(listPatched(first)).toEqual(["forceSole"]);
  expect(decide({ basis: first.basis ?? plan.basis })).toMatchObject({ tag: "waiting", actions: [] });
  setStore({ witness: { kind: "none", isReachable: false }, problem: "run twinrun pair force-sole" });
  expect(readPlan().text).toContain("\nThe pair store on node-b waits for node-a.\nOVERRIDE");
  setStore({ peerNode: "node-c", isPeerConnected: true });
  expect(readPlan).toThrow("the pair store on node-b waits, but not for node-a");
  loss = { ...loss, store: { tag: "unknown", why: "no permission" } };
  expect(readPlan().text).toContain("The state of the pair store is Unknown: no permission.");
  expect(readPlan().basis.recovery?.soleNode).toBeUndefined();
});

test.each(["arbitrating", "declaring", "protected", "handingOver"])(
  "a primary that is %s may have been superseded, so it is not said to run, or to be current",
  async (state) => {
    await begin("power node-a off; wait 100");
    const paused = (): ServerFacts => changeSurvivor({ report: { state } });
    expect(decide(readPlan(), paused())).toMatchObject({ tag: "waiting", actions: [] });
    expect(() => readPlan({ ...paused(), loss: undefined })).toThrow(
      /^shop\/web is not known to have a current copy without node-a: .* waits for the quorum.*add --reason/,
    );
    setStore({});
    expect(readPlan(paused()).text).toMatch(
      /^shop\/web is paused on node-b, .* Whether node-a has later writes is Unknown/m,
    );
  },
);

test("a standby that was cut off from its primary holds an old state, which is no sign of life", async () => {
  await begin(BEHIND);
  const facts = changeSurvivor({ report: { state: "holding", links: [{ alive: false }] } });
  expect(readPlan(facts).text).toMatch(/^shop\/web is down[.] .* An OVERRIDE/m);
  expect(listPatched(decide(readPlan(facts), facts))).toEqual(["db", "web"]);
});

test.each([
  [
    "on",
    /^shop\/web is down.* LOST[.] Its vault has a NEWER copy, as of \S+Z: kubectl twinrun restore web \d+ -n shop/m,
  ],
  ["off", /^shop\/web is down.* LOST[.]$/m],
])("an override names a recovery point only if that is newer than the copy (vault %s)", async (vault, line) => {
  await begin(`${WITH_VAULT}; wait 40; vault ${vault}; wait 5; power node-b off; wait 40; ${BEHIND}`);
  expect(readPlan().text).toMatch(line);
  // Only a replica that runs the VM learns of a failover to another site.
  expect(readPlan().text).toMatch(/^If one of these was started at another site, .*: shop\/web[.]$/m);
});

test.each([{ reason: "fire" }, undefined])(
  "a volume is not said to have a copy after an earlier override of the pair store (%j)",
  async (given) => {
    await begin("power node-a off; wait 100");
    // The lost server's last report does not show whether it ran the VM alone, so the operator retires nothing.
    const generation = { term: 2, overrideTerm: 2, syncedVersion: 0 };
    const facts = { ...changeSurvivor({ report: { content: { generation } } }), loss: given };
    const plan = readPlan(facts);
    expect(plan.text.match(/^Claim \S+(?=.* LACK[.]$)/gm)).toEqual(["Claim shop/system-b6f2a5"]);
    expect(plan.text).not.toContain("shop/web has a current copy");
    expect(decide(readPlan(), facts).message).toMatch(/^claim shop\/system-b6f2a5 has lost an override meanwhile/);
    expect(decide(plan, facts).actions.flatMap((action) => action.done?.match(/^deleted claim .*/) ?? [])).toEqual([
      "deleted claim shop/system-b6f2a5: a user has given it up",
      "deleted claim shop/db-disk: the VM uses a replica that has its data",
    ]);
  },
);

test("a standby that has missed writes is not said to have all commits, as its last engine has reported", async () => {
  await begin("power node-b off; wait 15; twinrun stop web; wait 20; power node-a off; power node-b on; wait 100");
  expect(readPlan().text).toMatch(/^shop\/web is stopped, and is STARTED[.] .* as of \S+Z, \S+ old[.] .* OVERRIDE/m);
});

test("a VM that is down is recovered after a user has deleted the Node, although it has no volume there", async () => {
  await begin(BEHIND);
  const facts = readFacts();
  const { text } = readPlan({
    ...facts,
    volumes: [],
    nodes: facts.nodes.filter(({ metadata }) => metadata.name !== "node-a"),
  });
  expect(text).toMatch(/^shop\/web is down[.] .* An OVERRIDE/m);
});

test("without a reason, no override is offered", async () => {
  await begin(BEHIND);
  expect(() => readPlan({ ...readFacts(), loss: undefined })).toThrow(/current copy without node-a.*add --reason/);
});

describe("a server that may still run", () => {
  test("is refused", async () => {
    await begin("wait 1");
    expect(readPlan).toThrow("node-a is Ready, so it is not known to be down");
    await run(BEHIND);
    const links = [{ alive: false }, { alive: true }];
    expect(() => readPlan(changeSurvivor({ report: { links } }))).toThrow(
      "node-a is still connected to the replica of shop/web",
    );
    setStore({ isPeerConnected: true });
    expect(readPlan).toThrow("node-a is still connected to the pair store on node-b");
  });

  test("is refused while its agent reports, because only its kubelet has failed", async () => {
    await begin(BEHIND);
    const plan = readPlan();
    const reportedAgo = (seconds: number): ServerFacts => {
      const facts = readFacts();
      const reportedAt = new Date(facts.nowMs - 1_000 * seconds).toISOString();
      const pairs = facts.pairs.map((pair) => {
        const sides = readObjects(pair, "status", "sides");
        const status = { sides: sides.map((side) => (side["node"] === "node-a" ? { ...side, reportedAt } : side)) };
        return mergeJson(pair, { status }) as GuestPairView;
      });
      return { ...facts, pairs };
    };
    expect(() => readPlan(reportedAgo(70))).toThrow("the agent on node-a still reports");
    expect(decide(plan, reportedAgo(70))).toMatchObject({ tag: "refused", actions: [] });
    expect(readPlan(reportedAgo(80)).text).toContain("node-a is down.");
  });

  test("ends a plan that was confirmed", async () => {
    await begin(BEHIND);
    const plan = readPlan();
    await run("power node-a on; wait 10");
    expect(decide(plan)).toEqual({ tag: "refused", message: "node-a is Ready, so nothing more is done", actions: [] });
  });
});

test("nothing is decided by a status that is Unknown", async () => {
  await begin("power node-b off; wait 15; power node-a off; power node-b on; wait 10");
  expect(readPlan).toThrow(/stay for as long as a VM may need them.*shop\/web is in an Unknown state/s);
  await run("wait 100");
  const plan = readPlan();
  expect(readPlan(changeSurvivor({ content: null })).text).toContain("its copy on node-b is Unknown.");
  expect(listPatched(decide(plan, changeSurvivor({ content: null })))).toEqual(["db"]);
  loss = { ...loss, outage: "no operator runs" };
  expect(readPlan).toThrow("the state of the VMs is Unknown, because no operator runs");
  expect(decide(plan)).toMatchObject({ tag: "waiting", message: "no operator runs", actions: [] });
});

test("a VM without a usable copy keeps the server, but does not delay the other VM", async () => {
  await begin(BEHIND);
  const plan = readPlan(changeSurvivor({ content: { state: "Inconsistent" } }));
  expect(plan.text).toContain("shop/web has NO usable copy on node-b, which is Inconsistent");
  expect(plan.text).toMatch(/stay for as long as a VM may need them.*\nRecover these VMs from node-a\?$/);
  expect(plan.text).not.toMatch(/deleted|never start it/);
  // Nor is the server removed when the obstacle has gone, because that was not shown.
  await run("force web node-b");
  expect(await follow(plan)).toMatch(/^refused: node-a is not removed yet/);
  expect([listStates(), done]).toEqual([["Unprotected", "Unprotected"], ["requested that node-b owns shop/db"]]);
});

test("a VM whose other server is down too, or whose replicas conflict, is left alone", async () => {
  await begin(BEHIND);
  const conflict = changeSurvivor({ report: { conflict: "node-a is behind" } });
  expect(readPlan(conflict).text).toContain("shop/web is not recovered");
  await run("power node-b off; wait 100");
  expect(readPlan).toThrow(/Whether the quorum responds is Unknown.*shop\/db is not recovered/s);
});

test("a standby with all commits gets no override, unless the quorum has lost its record", async () => {
  await begin(BEHIND);
  const content = { hasAllCommits: true };
  const unaided = readPlan(changeSurvivor({ content }));
  expect(unaided.text).toMatch(
    /^shop\/web is down[.] It runs on node-b once the quorum agrees[.] Its copy [^.]*old[.]$/m,
  );
  expect(listPatched(decide(readPlan(), changeSurvivor({ content })))).toEqual(["db"]);
  const lost = changeSurvivor({ content, quorum: { status: "False", reason: "RecordLost" } });
  expect(listPatched(decide(readPlan(lost), lost))).toEqual(["db", "web"]);
  expect(await follow(unaided)).toMatch(/^refused: shop\/web needs an override for a copy that the plan did not offer/);
});

describe("an override is not sent", () => {
  test.each<[string, () => Parameters<typeof changeSurvivor>[0]]>([
    ["for an older copy", () => ({ content: { time: "2020-01-01T00:00:00Z" } })],
    ["for a copy of unknown age", () => ({ content: { time: null } })],
    ["for other volumes", () => ({ content: { volumes: [{ name: "system", id: "other", state: "Consistent" }] } })],
    ["for a copy of another term", () => ({ content: { generation: { term: 7 } } })],
    ["for a copy that has become unusable", () => ({ content: { state: "Empty" } })],
    ["without a quorum", () => ({ quorum: { status: "False", reason: "Unreachable" } })],
    ["just after the quorum has returned", () => ({ quorum: { lastTransitionTime: scenario.cluster.iso() } })],
  ])("%s", async (_, change) => {
    await begin(BEHIND);
    const plan = readPlan();
    expect(listPatched(decide(plan))).toEqual(["db", "web"]);
    expect(listPatched(decide(plan, changeSurvivor(change())))).toEqual(["db"]);
  });

  test("again after the operator has refused it", async () => {
    await begin(BEHIND);
    const plan = readPlan();
    expect(decide({ basis: decide(plan).basis ?? plan.basis })).toEqual({
      tag: "refused",
      message: "the operator has refused the override of shop/db; see why: kubectl twinrun events db -n shop",
      actions: [],
    });
  });

  test("for a VM that a user has stopped since the plan", async () => {
    await begin(BEHIND);
    const plan = readPlan();
    await run('spec web {"runState":"Stopped"}; wait 100');
    expect(listPatched(decide(plan))).toEqual(["db"]);
  });
});

test("a VM is started only if the plan has said so, and not again after GitOps has stopped it", async () => {
  await begin("unclean-stops; twinrun stop web; wait 20; power node-a off; wait 100");
  const plan = readPlan();
  const vms = plan.basis.recovery?.vms.map((vm) => ({ ...vm, starts: false }));
  const unshown = mergeJson(plan.basis, { recovery: { vms } }) as ReplacementBasis;
  expect(decide({ basis: unshown })).toMatchObject({
    message: expect.stringMatching(/^shop\/web was stopped/),
    actions: [],
  });
  expect(decide({ basis: decide(plan).basis ?? plan.basis }).message).toContain(
    "shop/web: spec.runState is Stopped again",
  );
});

test("a VM that was stopped in sync is not started only because the other server's agent is not ready yet", async () => {
  await begin("twinrun stop db; wait 20; power node-a off; wait 100; agent node-b off; wait 2");
  expect(readPlan).toThrow("shop/db is in an Unknown state: node-b has no ready agent");
  await run("agent node-b on; wait 10");
  expect(readPlan().text).toContain("shop/db is stopped, and stays so.");
});

test("the copy of a VM that was stopped in sync is not called old, but a pair store that waits cannot vouch for it", async () => {
  await begin("twinrun stop db; wait 20; power node-a off; wait 100");
  expect(readPlan().text).toMatch(
    /^shop\/db is stopped, and stays so[.] Its copy on node-b is checked before [^.]*[.]$/m,
  );
  expect(readPlan().text).not.toContain("LACK");
  setStore({});
  expect(readPlan().text).toMatch(/^shop\/db is stopped, and stays so.* Whether node-a has later writes is Unknown/m);
  expect(readPlan().text).toMatch(/^Claim shop\/db-disk .* LACK[.]$/m);
  expect(readPlan().text).toContain("shop/web runs on node-b.\n");
});

test("a VM that was recovered at another site is not booted here too", async () => {
  await begin(WITH_VAULT);
  await run("wait 40; power node-b off; wait 15; vault superseded; wait 30");
  await run("power node-a off; power node-b on; wait 100");
  const plan = readPlan();
  expect(plan.text).toMatch(/^shop\/web is not recovered, because it was started at another site/m);
  expect(plan.text).not.toContain("deleted");
  expect(listPatched(decide(plan))).toEqual(["db"]);
});

test("the wait for a VM that does not boot after its override shows its status", async () => {
  await begin(BEHIND);
  const plan = readPlan();
  await run("fail-starts no image; kill node-b; wait 100");
  expect(decide(plan).message).toBe("starting shop/db on node-b; starting shop/web on node-b");
  expect(await follow(plan, 20)).toContain("node-b restarts it from its disks");
});

describe("both servers are lost in turn:", () => {
  const readOtherPlan = (): Plan => readPlan({ ...scenario.cluster.servers.readFacts("node-b"), loss });

  test("a VM that has stayed stopped has no copy on the first one's successor, so its volumes stay", async () => {
    await begin("twinrun stop db; wait 20; power node-a off; wait 100");
    expect(await follow(readPlan())).toMatch(/^done/);
    scenario.agents.reinstall("node-a");
    await run("wait 10; power node-a on; node node-a; wait 40");
    scenario.cluster.servers.provision();
    await run("power node-b off; wait 100");
    expect(readOtherPlan).toThrow(
      /stay for as long as a VM may need them.*shop\/db .* copy on node-a is Unknown.*shop\/web runs on node-a/s,
    );
  });
});

test.each([
  ["stopped in sync", "twinrun stop web; wait 20; power node-a off"],
  ["stopped alone", "power node-b off; wait 15; twinrun stop web; wait 20; power node-a off; power node-b on"],
  ["down", BEHIND],
])("nothing is deleted if the remaining disk of a VM that is %s turns out to be empty", async (_, loseServer) => {
  await begin(`${loseServer}; wait 100`);
  const plan = readPlan();
  await run("empty-volume node-b system");
  expect(await follow(plan)).not.toMatch(/^done/);
  expect(done.filter((line) => line.startsWith("deleted"))).toEqual([]);
});

test("a command that is interrupted after each step sends each request once, and finishes", async () => {
  await begin("power node-b off; wait 15; twinrun stop db; wait 20; power node-a off; power node-b on; wait 100");
  let message = "";
  for (let left = 300; left > 0 && !message.startsWith("done"); left -= 1) {
    const offer = offerReplacement(readFacts());
    message =
      offer.tag === "refused" ? await run("wait 1").then(() => offer.message) : await follow({ ...offer, text: "" }, 1);
  }
  expect(message).toMatch(/^done/);
  expect(done.filter((line) => line.startsWith("requested")).toSorted()).toEqual([
    "requested that node-b owns shop/db",
    "requested that node-b owns shop/web",
    "requested the start of shop/db",
  ]);
  await expectProtectedOnNewServer();
});
