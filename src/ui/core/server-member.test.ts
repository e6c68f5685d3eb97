/** The order and the guards of an etcd member's replacement. test/kubernetes/etcd-member.test.ts runs it with a real etcd. */
import { expect, test } from "@jest/globals";
import { known } from "../../lib/known.ts";
import type { ReplacementBasis } from "../api/console-protocol.ts";
import { REMOVAL_ANNOTATION } from "../api/volume-removal.ts";
import type { OldServer, ServerFacts } from "./server-checks.ts";
import { decideMemberStep, parseMemberList } from "./server-member.ts";

const [OWN, EXISTING] = ["https://[fd00::1]:2380", { name: "ETCD_INITIAL_CLUSTER_STATE", value: "existing" }];
const ready = (isReady = true): object => ({ conditions: [{ type: "Ready", status: isReady ? "True" : "False" }] });
const line = (id: string, name: string, url: string): string =>
  `${id}, started, ${name}, ${url}, https://a:2379, false\n`;
const PEERS =
  line("a0", "twinrun-etcd-0", "https://[fd00::a]:2380") + line("a2", "twinrun-etcd-2", "https://[fd00::c]:2380");
const [STARTED, UNSTARTED] = [line("f1e2d3c4b5a69788", "twinrun-etcd-1", OWN), line("b1", "", OWN)];

const buildPod = (index: number, metadata = {}, env: readonly object[] = [], component = "etcd"): object => ({
  metadata: { name: `twinrun-etcd-${index}-0`, labels: { "app.kubernetes.io/component": component }, ...metadata },
  spec: { nodeName: `node-${index}`, containers: [{ env }] },
  status: ready(),
});

/** node-1 is lost. Its pod is still Ready, as Kubernetes shows it at first. */
const usual = {
  list: PEERS + STARTED,
  env: [EXISTING] as readonly object[],
  observedGeneration: 2,
  own: [buildPod(1, {}, [{ name: "A", value: "b" }, EXISTING])],
  peer: buildPod(2),
  isPeerNodeReady: true,
  claim: { namespace: "twinrun", name: "data-twinrun-etcd-1-0", uid: "shown" } as object,
  shownUid: "shown" as string | undefined,
};

function decide(changes: Partial<typeof usual>, overrides = {}) {
  const { list, env, observedGeneration, own, peer, isPeerNodeReady, claim, shownUid } = { ...usual, ...changes };
  const statefulSet = {
    metadata: { name: "twinrun-etcd-1", generation: 2, resourceVersion: "7" },
    spec: { template: { spec: { containers: [{ name: "etcd", env }] } } },
    status: { observedGeneration },
  };
  const facts = {
    name: "node-1",
    systemNamespace: "twinrun",
    nodes: [true, false, isPeerNodeReady].map((each, index) => ({
      metadata: { name: `node-${index}` },
      status: ready(each),
    })),
    pods: known([buildPod(0), ...own, peer]),
    member: known({ registered: parseMemberList(list), statefulSet, service: { spec: { clusterIP: "fd00::1" } } }),
    ...overrides,
  };
  const server = { foreign: [{ volume: { metadata: { name: "pv" } }, claim: { metadata: claim } }] };
  const basis = { nodeUid: "old", memberClaimUid: shownUid } as ReplacementBasis;
  return decideMemberStep(facts as unknown as ServerFacts, server as unknown as OldServer, basis);
}

const listActions = (changes: Partial<typeof usual>): readonly string[] | undefined =>
  decide(changes)?.actions.map((action) =>
    action.tag === "etcdctl"
      ? `${action.pod}: ${action.args.join(" ")}`
      : `${action.tag} ${"target" in action ? action.target.kind : ""}`,
  );

const list = PEERS + UNSTARTED;

test.each<[string, Partial<typeof usual>, readonly string[]]>([
  ["the old member is removed", {}, ["twinrun-etcd-0-0: member remove f1e2d3c4b5a69788"]],
  ["a new one is added", { list: PEERS }, [`twinrun-etcd-0-0: member add twinrun-etcd-1 --peer-urls=${OWN}`]],
  ["its template is edited", { list, env: [] }, ["patch statefulSet"]],
  ["the controller has to see that", { list, observedGeneration: 1 }, []],
  ["a pod of the old template goes", { list, own: [buildPod(1)] }, ["remove pod"]],
  ["then the claim goes", { list }, ["patch volume", "remove claim", "remove pod"]],
  ["also without a pod", { list, own: [] }, ["patch volume", "remove claim"]],
  [
    "or with one that is being deleted",
    { list, own: [buildPod(1, { deletionTimestamp: "2026-01-01T00:00:00Z" })] },
    ["patch volume", "remove claim", "remove pod"],
  ],
])("%s", (_, changes, actions) => {
  expect(listActions(changes)).toEqual(actions);
});

test("the volume is marked for its removal with the server, and its claim is left to the StatefulSet to create", () => {
  const removal = { node: "node-1", nodeUid: "old", claim: { namespace: "twinrun", name: "data-twinrun-etcd-1-0" } };
  const step = decide({ list });
  expect(step).toMatchObject({ tag: "waiting", message: "replacing the etcd member twinrun-etcd-1" });
  expect(step?.actions[0]).toMatchObject({
    patch: { metadata: { annotations: { [REMOVAL_ANNOTATION]: JSON.stringify(removal) } } },
  });
});

test("only a line that begins with an ID is a member", () => {
  const warnings = "warning: retried, of, three\n2026-01-01 warning, a, b\n";
  expect(parseMemberList(warnings + UNSTARTED)).toEqual([{ id: "b1", name: "", peerUrl: OWN }]);
});

test("a pod of the new template is recognized beside an injected container", () => {
  const own = [{ ...buildPod(1), spec: { containers: [{ env: [EXISTING] }, {}] } }];
  expect(listActions({ list, own })).toContain("remove claim");
});

test("only the member's own pod is removed, and not a successor of it", () => {
  expect(decide({ list, own: [buildPod(1, { namespace: "twinrun", uid: "old-pod" })] })?.actions).toEqual([
    { tag: "remove", target: { kind: "pod", namespace: "twinrun", name: "twinrun-etcd-1-0" }, uid: "old-pod" },
  ]);
});

test("the edit retains other variables, and fails on a StatefulSet that has changed", () => {
  const other = { name: "A", value: "existing" };
  const containers = [{ name: "etcd", env: [other, EXISTING] }];
  expect(decide({ list, env: [{ ...EXISTING, value: "new" }, other] })?.actions).toMatchObject([
    { patch: { metadata: { resourceVersion: "7" }, spec: { template: { spec: { containers } } } } },
  ]);
});

test.each<[string, Partial<typeof usual>]>([
  ["that the plan has not offered", { shownUid: undefined }],
  ["without a uid", { shownUid: undefined, claim: { ...usual.claim, uid: undefined } }],
  ["whose claim is not the one of the plan", { shownUid: "other" }],
  ["of another namespace", { claim: { ...usual.claim, namespace: "shop" } }],
  ["whose claim only has a similar name", { claim: { ...usual.claim, name: "old-data-twinrun-etcd-1-0" } }],
  ["whose claim is a copy of the member's", { claim: { ...usual.claim, name: "data-twinrun-etcd-1-0-copy" } }],
])("a member %s stays", (_, changes) => {
  expect(decide(changes)).toBeUndefined();
});

test.each<[string, Partial<typeof usual>, object?]>([
  ["only 1 of the other 2 members run", { peer: { ...buildPod(2), status: ready(false) } }],
  ["only 1 of the other 2 members run", { peer: buildPod(2, {}, [], "quorum") }],
  ["only 1 of the other 2 members run", { isPeerNodeReady: false }],
  [
    "only 1 of the other 2 members run",
    { isPeerNodeReady: false, own: [{ ...buildPod(1), spec: { nodeName: "node-0" } }] },
  ],
  ["only 1 of the other 2 members run", { peer: buildPod(2, { labels: {} }) }],
  ["only 1 of the other 2 members run", { peer: { ...buildPod(2), spec: { nodeName: "node-9" } } }],
  [
    "only 1 of the other 2 members run",
    { peer: { ...buildPod(2), spec: { nodeName: "node-1" } } },
    { nodes: ["node-0", "node-1"].map((name) => ({ metadata: { name }, status: ready() })) },
  ],
  ["other members than those that run", { list: usual.list + line("a3", "extra", "https://b:2380") }],
  ["other members than those that run", { list: usual.list.replace("twinrun-etcd-2", "") }],
  ["other members than those that run", { list: usual.list.replace(/^.*\n/, "") }],
  ["cannot be listed (denied)", {}, { member: { tag: "unknown", why: "denied" } }],
  ["cannot be listed", {}, { member: undefined }],
])("nothing is changed while %s (%#)", (...[message, changes, overrides]) => {
  expect(decide(changes, overrides)).toEqual({
    tag: "waiting",
    message: expect.stringContaining(message),
    actions: [],
  });
});
