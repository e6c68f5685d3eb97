import { describe, expect, test } from "@jest/globals";
import type { QuorumReport } from "../../api/quorum-report-schema.ts";
import { buildPairOn } from "../../../test/fixtures/cluster/pairs-on.ts";
import { buildNode, buildPod } from "../../../test/fixtures/ui/doctor-facts.ts";
import type { Node } from "../../cluster/core/objects/object-views.ts";
import type { PodView } from "../../cluster/core/objects/pod-views.ts";
import { listQuorumMembers } from "../../cluster/core/objects/quorum-report.ts";
import type { GuestPairView } from "../../cluster/core/objects/vm-views.ts";
import { mergeJson } from "../../lib/json-merge.ts";
import { known } from "../../lib/known.ts";
import { evaluateRedundancy } from "../../operator/core/status/store-redundancy.ts";
import type { PairStoreReport } from "../../replication/core/pair-store-report.ts";
import { type Absence, evaluatePowerOff, type PowerOffDecision, type PowerOffFacts } from "./power-off.ts";

const standby = buildPairOn("web", { runsOn: "node-b" });
const primary = buildPairOn("db", { runsOn: "node-a" });
const stopped = buildPairOn("off", { isShutDown: true });

/** Takes `NAME[:ROLE,...]` for each node, with a leading `!` for one that is down. */
const listNodes = (text: string): readonly Node[] =>
  text.split(" ").map((each) => {
    const [name = "", roles] = each.replace("!", "").split(":");
    const labels = Object.fromEntries((roles?.split(",") ?? []).map((role) => [`node-role.kubernetes.io/${role}`, ""]));
    return buildNode(name, { labels, ready: each.startsWith("!") ? "Unknown" : "True" });
  });

const change = <T>(object: T, patch: object): T => mergeJson(object as never, patch as never) as T;
const listPods = (component: string, nodes: string, store = ""): readonly PodView[] =>
  nodes.split(" ").map((node) => {
    const containers = [{ name: "sidecar" }, { name: component, args: [component, `--store=${store}`] }];
    return change(buildPod(component, node), { spec: { containers } });
  });

/** The decision about node-a. By default it has a standby, and the quorum and the control plane are external. */
function decide(given: Partial<PowerOffFacts>, absence: Absence = "temporary"): PowerOffDecision {
  const { nodes = listNodes("node-a node-b node-c") } = given;
  const pods = known(listPods("agent", "node-a node-b"));
  return evaluatePowerOff(
    { node: structuredClone(nodes[0] as Node), nodes, pairs: [standby], pods, ...given },
    absence,
  );
}

const NOT_YET = "node-a must not be switched off yet: ";
const SEE_DOCTOR = "see what is wrong: kubectl twinrun doctor";
const UNPROTECTED = "; unprotected until it is back: shop/web";
const allowed = (caveats = UNPROTECTED): object => ({
  tag: "allowed",
  message: `node-a may be switched off now${caveats}`,
  caveats: caveats.split("; ").filter((each) => each !== "" && !each.startsWith("unprotected")),
});
const waiting = (text: string): object => ({ tag: "waiting", message: NOT_YET + text });
const refused = (text: string): object => ({ tag: "refused", message: NOT_YET + text, refusal: NOT_YET + text });
const unknown = (text: string, isDenied = false): object => ({
  tag: "unknown",
  message: `no VM needs node-a, but it is unknown whether the quorum works without it: ${text}`,
  isDenied,
});

describe("the VMs of a server", () => {
  const elsewhere = buildPairOn("far", { nodes: ["node-b", "node-c"], runsOn: "node-b", isInSync: false });
  const status = "kubectl twinrun status db -n shop";

  test("allow it if none runs there, and those that lose their standby are named", () => {
    expect(decide({ pairs: [stopped, elsewhere] })).toEqual(allowed(""));
    const resyncing = buildPairOn("new", { runsOn: "node-b", isInSync: false });
    expect(decide({ pairs: [standby, resyncing] })).toEqual(
      allowed("; unprotected until it is back: shop/new, shop/web"),
    );
  });

  test("have to switch over first", () => {
    const text = "shop/db is waiting for its switchover to node-b";
    expect(decide({ pairs: [standby, primary] })).toEqual(waiting(text));
    expect(decide({ pairs: [primary, buildPairOn("mail", { runsOn: "node-a" })] })).toEqual(
      waiting(`${text}, and 1 more`),
    );
  });

  test.each([
    [
      { runsOn: "node-a", isInSync: false },
      "its standby on node-b to be in sync",
      `the only complete copy of shop/db is on node-a: wait until node-b has one (${status} --watch), or stop the VM (kubectl twinrun stop)`,
    ],
    [{}, "a primary", `the primary of shop/db is unknown: check it first (${status})`],
    [
      { runsOn: "node-b", isQuorumDown: true },
      "a response from the quorum",
      `shop/db still needs node-a: it has to wait for a response from the quorum; ${SEE_DOCTOR}`,
    ],
  ])("refuse it with %j", (state, awaited, refusal) => {
    const message = `${NOT_YET}shop/db is waiting for ${awaited}`;
    expect(decide({ pairs: [buildPairOn("db", state)] })).toEqual({ tag: "refused", message, refusal });
  });

  test("refuse it while one migrates from or to it", () => {
    const liveProtection = { attempt: "1", sourceNode: "node-b", maxPauseMs: 300 };
    const migrate = (pair: GuestPairView): GuestPairView => change(pair, { spec: { liveProtection } });
    const refusal = `shop/db migrates from node-b to node-a, to be protected without a restart: wait until it is protected (${status} --watch)`;
    const pairs = [standby, migrate(buildPairOn("db", { runsOn: "node-b" }))];
    expect(decide({ pairs })).toEqual({ tag: "refused", message: NOT_YET + refusal, refusal });
    expect(decide({ pairs: [migrate(elsewhere), { metadata: { name: "invalid" } }] })).toEqual(allowed(""));
  });
});

describe("the chart's etcd", () => {
  const servers = listPods("quorum", "node-a node-b node-c", "etcd:https://$(TWINRUN_ETCD_0_SERVICE_HOST):2379");
  const [a, b, c] = listPods("etcd", "node-a node-b node-c") as [PodView, PodView, PodView];
  const withMembers = (...members: readonly PodView[]) => ({ pods: known([...servers, ...members]) });
  const noMajority = (counts = "1 of 3"): object =>
    refused(
      `the quorum's etcd would have ${counts} members, which is no majority, and VMs would be paused; ` +
        `repair or replace the other members first, and ${SEE_DOCTOR}`,
    );
  const witnessDown = { ...withMembers(a, b, c), nodes: listNodes("node-a node-b !node-c") };

  test("survives the loss of one member", () => {
    expect(decide(withMembers(a, b, c))).toEqual(allowed());
    expect(decide(withMembers(b, c))).toEqual(allowed());
  });

  test.each<[string, Partial<PowerOffFacts>]>([
    ["on a node that is down, and its pod still looks ready", witnessDown],
    ["on a node that was deleted", { ...witnessDown, nodes: listNodes("node-a node-b") }],
    ["not ready", withMembers(a, b, change(c, { status: { conditions: [{ type: "Ready", status: "False" }] } }))],
    ["without a status", withMembers(a, b, change(c, { status: null }))],
    ["not scheduled", withMembers(change(c, { spec: null }), a, b)],
    ["terminating", withMembers(a, b, change(c, { metadata: { deletionTimestamp: "2026-01-31T08:30:00Z" } }))],
    ["without a pod", withMembers(a, b)],
    ["on the same server", withMembers(a, a, b)],
  ])("does not while another is %s", (_, given) => {
    expect(decide(given)).toEqual(noMajority());
    expect(decide({ ...given, pairs: [] })).toEqual(noMajority());
  });

  test("has no majority with half of its members", () => {
    expect(decide(withMembers(a, a, b, c))).toEqual(noMajority("2 of 4"));
  });

  test("works without the control plane", () => {
    const nodes = listNodes("node-a:control-plane node-b node-c");
    expect(decide({ ...withMembers(a, b, c), nodes })).toMatchObject({ tag: "allowed" });
  });

  test("is refused before any VM has moved", () => {
    expect(decide({ ...witnessDown, pairs: [primary] })).toEqual(noMajority());
  });

  test("matters to a server without a member only if a running VM has a replica there", () => {
    expect(decide({ ...withMembers(b), pairs: [stopped, standby] })).toEqual(noMajority());
    expect(decide({ ...withMembers(b), pairs: [stopped] })).toEqual(allowed(""));
  });
});

describe("the quorum's servers", () => {
  const noServer = refused(
    `no quorum server is ready on another node, so VMs would be paused; raise quorum.replicas, or ${SEE_DOCTOR}`,
  );

  test.each(["file:/var/lib/twinrun", "etcd:https://192.0.2.9:2379"])(
    "with the store %s need one on another node",
    (store) => {
      expect(decide({ pods: known(listPods("quorum", "node-a", store)) })).toEqual(noServer);
      const nodes = listNodes("node-a node-b !node-c");
      expect(decide({ nodes, pods: known(listPods("quorum", "node-c", store)) })).toEqual(noServer);
    },
  );

  test("do not vouch for an external etcd", () => {
    const caveat =
      "; make sure that the quorum's external etcd keeps its majority, because Twinrun cannot see its members";
    const pods = known(listPods("quorum", "node-a node-b", "etcd:https://192.0.2.9:2379"));
    expect(decide({ pods })).toEqual(allowed(UNPROTECTED + caveat));
  });
});

test("quorum pods without a spec or containers are ignored", () => {
  const bare = buildPod("quorum", "node-c");
  const others = [change(bare, { spec: null }), change(bare, { spec: { containers: null } })];
  const pods = known([...others, ...listPods("quorum", "node-a node-b", "file:/var/lib/twinrun")]);
  expect(decide({ pods })).toEqual(allowed());
});

describe("the pair store", () => {
  const pods = known(listPods("pair-store", "node-a node-b"));
  const paired: PairStoreReport = {
    node: "node-a",
    peerNode: "node-b",
    standing: "Paired",
    leader: "node-a",
    view: 1,
    isPeerConnected: true,
    claimants: ["node-a", "node-b"],
    links: [{ address: "192.0.2.2", isUp: true }],
    witness: { kind: "quorum", isReachable: true },
  };
  const reporting = (report: Partial<PairStoreReport>) => ({
    pods,
    pairStore: known(evaluateRedundancy([{ ...paired, ...report }], undefined)),
  });
  const noDecision = (remedy: string): string =>
    `the pair store could not decide without it, so VMs would be paused; ${remedy}`;

  test.each(["quorum", "s3", "none"] as const)(
    "with the witness %s survives either server while it is paired",
    (kind) => {
      expect(decide(reporting({ witness: { kind, isReachable: true } }))).toEqual(allowed());
    },
  );

  test.each(["quorum", "s3"] as const)("without its witness %s needs the server that decides alone", (kind) => {
    const witness = { kind, isReachable: false, problem: "the witness does not respond" };
    const sole = (leader: string) => reporting({ standing: "Sole", leader, claimants: [], witness });
    const text = noDecision("restore the witness, or the access of node-a to it");
    expect(decide(sole("node-b"))).toEqual(allowed());
    expect(decide(sole("node-a"))).toEqual(refused(text));
    // The store follows the VMs, so their evacuation may begin.
    expect(decide({ ...sole("node-a"), pairs: [primary, standby] })).toEqual(
      waiting(`shop/db is waiting for its switchover to node-b; ${text}`),
    );
  });

  test("needs the only server that reaches the witness", () => {
    expect(decide(reporting({ claimants: ["node-b"] }))).toEqual(allowed());
    expect(decide(reporting({ claimants: ["node-a"] }))).toEqual(refused(noDecision(SEE_DOCTOR)));
  });

  test.each<Partial<PairStoreReport>>([{ claimants: [] }, { standing: "Waiting" }])("needs both with %j", (report) => {
    expect(decide({ ...reporting(report), pairs: [primary] })).toEqual(refused(noDecision(SEE_DOCTOR)));
  });

  test("is not believed while its other server is seen to be down", () => {
    expect(decide({ ...reporting({}), nodes: listNodes("node-a !node-b"), pairs: [] })).toEqual(
      refused(`no server of the pair store is ready on another node, so VMs would be paused; ${SEE_DOCTOR}`),
    );
  });

  test("is unknown without a report", () => {
    const silent = evaluateRedundancy([], undefined);
    expect(decide({ pods, pairStore: known(silent) })).toEqual(unknown(silent.message));
    expect(decide({ pods, pairStore: known({}) })).toEqual(unknown("the pair store has no report"));
    expect(decide({ pods })).toEqual(unknown(`the report on the pair store cannot be found; ${SEE_DOCTOR}`));
  });
});

describe("the report in the operator's Lease", () => {
  const denied = { tag: "unknown", why: "forbidden", isDenied: true } as const;
  const reportOn = (pods: readonly PodView[], pairStore?: QuorumReport["pairStore"]): QuorumReport => ({
    holder: "operator",
    members: listQuorumMembers(pods),
    pairStore,
  });

  test("counts only in place of pods that cannot be read", () => {
    const [whole, degraded] = [listPods("etcd", "node-a node-b node-c"), listPods("etcd", "node-a node-b")];
    expect(decide({ pods: denied, report: reportOn(whole) })).toEqual(allowed());
    expect(decide({ pods: denied, report: reportOn(degraded) }).tag).toBe("refused");
    expect(decide({ pods: known(degraded), report: reportOn(whole) }).tag).toBe("refused");
  });

  test("counts only in place of a report on the pair store that cannot be read", () => {
    const pods = listPods("pair-store", "node-a node-b");
    const report = reportOn(pods, { reason: "Redundant", message: "paired" });
    expect(decide({ pods: denied, pairStore: denied, report })).toEqual(allowed());
    expect(decide({ pods: denied, pairStore: known({}), report }).tag).toBe("unknown");
    expect(decide({ pods: denied, pairStore: denied, report: reportOn(pods) })).toMatchObject({ isDenied: true });
  });
});

describe("pods that cannot be read", () => {
  const denied = { tag: "unknown", why: "forbidden", isDenied: true } as const;

  test("never mean yes", () => {
    expect(decide({ pods: { tag: "unknown", why: "timeout" } })).toEqual(
      unknown("Twinrun's pods cannot be read (timeout)"),
    );
    expect(decide({ pods: denied })).toEqual(
      unknown("you may not read Twinrun's pods; have an administrator check it before you switch it off", true),
    );
  });

  test("do not hide what is known", () => {
    expect(decide({ pods: denied, pairs: [primary] })).toMatchObject({ tag: "waiting" });
    const nodes = listNodes("node-a:master node-b:master !node-c:master");
    expect(decide({ pods: denied, nodes })).toMatchObject({ tag: "refused" });
  });
});

describe("the control plane", () => {
  const [a, b] = ["node-a:control-plane,etcd", "node-b:control-plane,etcd"];
  const needs = (names: string): object =>
    refused(`the control plane needs it while ${names} does not work; repair or replace that first`);

  test.each<Absence>(["temporary", "permanent"])(
    "with a witness allows a %s absence only while all others work",
    (absence) => {
      expect(decide({ nodes: listNodes(`${a} ${b} witness:etcd`) }, absence)).toEqual(allowed());
      expect(decide({ nodes: listNodes(`!${a} ${b} witness:etcd`) }, absence)).toEqual(allowed());
      expect(decide({ nodes: listNodes(`${a} ${b} !witness:etcd`) }, absence)).toEqual(needs("witness"));
      expect(decide({ nodes: listNodes(`!${a} ${b} !witness:etcd`) }, absence)).toEqual(needs("witness"));
      expect(decide({ nodes: listNodes(`node-a ${b} node-c:master,etcd !witness:etcd`) }, absence)).toEqual(allowed());
    },
  );

  test("needs the last API server that works", () => {
    const nodes = listNodes(`${a} node-b:etcd node-c:etcd !api:control-plane`);
    expect(decide({ nodes })).toEqual(needs("api"));
  });

  test.each([
    [`${a} node-b`, "it has the only control plane"],
    [`${a} ${b}`, "the control plane needs it (API servers on node-a, node-b; etcd on node-a, node-b)"],
  ])("of %s can be serviced, but a replacement could not finish", (layout, cause) => {
    const nodes = listNodes(layout);
    expect(decide({ nodes })).toEqual(
      allowed(`${UNPROTECTED}; the control plane is down until it is back, so no VM can start`),
    );
    expect(decide({ nodes }, "permanent")).toEqual(
      refused(`${cause}, so nothing could continue once it is off; add another control plane node first`),
    );
  });
});
