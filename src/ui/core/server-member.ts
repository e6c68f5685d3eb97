/**
 * Replacement of the member of the quorum's etcd whose volume is on a lost server; see server-replacement.ts.
 *
 *   registered --remove--> absent --add--> unstarted --edit the template, delete the claim--> a new pod joins
 *
 * An empty member must not start under the old one's ID, because it would vote without its log. So the old claim, which holds the
 * pod on the lost server, goes last. It is also what shows an interrupted run that work is left.
 */
import { decideDeletion } from "../../cluster/core/objects/deletion-rule.ts";
import { isNodeReady } from "../../cluster/core/objects/node-eligibility.ts";
import type { PodView } from "../../cluster/core/objects/pod-views.ts";
import { listQuorumMembers } from "../../cluster/core/objects/quorum-report.ts";
import { formatHostPort } from "../../lib/host-port.ts";
import { type Json, readObjects, readPath, readText } from "../../lib/json-merge.ts";
import { type Known, valueOr } from "../../lib/known.ts";
import type { ReplacementBasis } from "../api/console-protocol.ts";
import type { MemberFacts, OldServer, ServerFacts } from "./server-checks.ts";
import { planClaimRemoval, type ServerVolume } from "./server-volumes.ts";
import type { ReplacementStep, ServerAction } from "./server-step.ts";

type RegisteredMember = MemberFacts["registered"][number];

export type LostMember = {
  /** Also the name of its StatefulSet and Service. */
  readonly name: string;
  readonly volume: ServerVolume;
  /** The other members' pods that work. */
  readonly peers: readonly PodView[];
};

const PEERS_COUNT = 2;
const CLUSTER_STATE = { name: "ETCD_INITIAL_CLUSTER_STATE", value: "existing" };

/** Parses the output of `etcdctl member list`. */
export const parseMemberList = (text: string): readonly RegisteredMember[] =>
  text
    .split("\n")
    .map((line) => line.split(", "))
    .flatMap(([id = "", , name = "", peerUrl = ""]) => (/^[0-9a-f]+$/.test(id) ? [{ id, name, peerUrl }] : []));

/** A member on network storage needs nothing: its pod moves with its volume. */
export function findLostMember(facts: ServerFacts, { foreign }: OldServer): LostMember | undefined {
  const others = facts.nodes.filter((node) => node.metadata.name !== facts.name && isNodeReady(node));
  const working = valueOr(facts.pods, []).filter((pod) =>
    listQuorumMembers([pod]).some(
      ({ component, node, isReady }) =>
        component === "etcd" && isReady && others.some(({ metadata }) => metadata.name === node),
    ),
  );
  return foreign.flatMap((volume) => {
    const { namespace, name: claim = "" } = volume.claim?.metadata ?? {};
    const name = namespace === facts.systemNamespace ? /^data-(twinrun-etcd-\d)-0$/.exec(claim)?.[1] : undefined;
    const peers = working.filter(({ metadata }) => metadata.name !== `${name}-0`);
    return name === undefined ? [] : [{ name, volume, peers }];
  })[0];
}

const peerUrlOf = ({ service }: MemberFacts): string =>
  `https://${formatHostPort({ host: readText(service.spec, "clusterIP") ?? "", port: 2380 })}`;

/** Returns why the member must stay as it is. Without both others, its volume may have the only copy of a record. */
export function findMemberBlocker({ name, peers }: LostMember, facts?: Known<MemberFacts>): string | undefined {
  if (peers.length < PEERS_COUNT) {
    return `only ${peers.length} of the other ${PEERS_COUNT} members run`;
  }
  if (facts?.tag !== "known") {
    return `the members cannot be listed${facts?.tag === "unknown" ? ` (${facts.why})` : ""}`;
  }
  const others = facts.value.registered.filter(({ peerUrl }) => peerUrl !== peerUrlOf(facts.value));
  const isPeer = (member: RegisteredMember): boolean =>
    peers.some(({ metadata }) => metadata.name === `${member.name}-0`);
  return others.length === PEERS_COUNT && others.every(isPeer)
    ? undefined
    : `besides ${name}, etcd has other members than those that run`;
}

const isShown = (member: LostMember | undefined, { memberClaimUid }: ReplacementBasis): boolean =>
  memberClaimUid !== undefined && memberClaimUid === member?.volume.claim?.metadata.uid;

/** Undefined if the plan has no member to replace, or that is done. */
export function decideMemberStep(
  facts: ServerFacts,
  server: OldServer,
  basis: ReplacementBasis,
): ReplacementStep | undefined {
  const member = findLostMember(facts, server);
  const verdict = decideDeletion({ isGivenUp: isShown(member, basis) });
  if (member === undefined || verdict.tag === "refused") {
    return undefined;
  }
  const message = `replacing the etcd member ${member.name}`;
  const blocker = findMemberBlocker(member, facts.member);
  if (blocker !== undefined || facts.member?.tag !== "known") {
    return { tag: "waiting", message: `${message}: ${blocker ?? ""}`, actions: [] };
  }
  const removal = planClaimRemoval(member.volume, { node: facts.name, nodeUid: basis.nodeUid }, false, verdict);
  const { value } = facts.member;
  const actions = planRegistration(member, value) ??
    planPod(facts, member, value) ?? [...removal, ...removePod(facts, member)];
  return { tag: "waiting", message, actions };
}

function planRegistration({ name, peers }: LostMember, facts: MemberFacts): readonly ServerAction[] | undefined {
  const [pod = ""] = peers.map(({ metadata }) => metadata.name);
  const peerUrl = peerUrlOf(facts);
  const own = facts.registered.find((member) => member.peerUrl === peerUrl);
  if (own === undefined) {
    const done = `added an empty etcd member ${name}`;
    return [{ tag: "etcdctl", pod, args: ["member", "add", name, `--peer-urls=${peerUrl}`], done }];
  }
  const done = `removed the etcd member ${name}`;
  return own.name === "" ? undefined : [{ tag: "etcdctl", pod, args: ["member", "remove", own.id], done }];
}

const isJoining = (container: Json): boolean =>
  readObjects(container, "env").some(({ name, value }) => name === CLUSTER_STATE.name && value === CLUSTER_STATE.value);

const findPod = ({ pods }: ServerFacts, { name }: LostMember): PodView | undefined =>
  valueOr(pods, []).find(({ metadata }) => metadata.name === `${name}-0`);

/** A pod without that variable would found a cluster of its own on the new volume. Undefined once no such pod can start. */
function planPod(
  facts: ServerFacts,
  member: LostMember,
  { statefulSet }: MemberFacts,
): readonly ServerAction[] | undefined {
  const { namespace, name, resourceVersion, generation } = statefulSet.metadata;
  const [etcd = {}, ...others] = readObjects(statefulSet.spec, "template", "spec", "containers");
  if (!isJoining(etcd)) {
    const env = [...readObjects(etcd, "env").filter((each) => each["name"] !== CLUSTER_STATE.name), CLUSTER_STATE];
    const spec = { template: { spec: { containers: [{ ...etcd, env }, ...others] } } };
    const target = { kind: "statefulSet", namespace, name } as const;
    return [{ tag: "patch", target, patch: { metadata: { resourceVersion }, spec } }];
  }
  if (readPath(statefulSet.status, "observedGeneration") !== generation) {
    return [];
  }
  const pod = findPod(facts, member);
  const mayStart = pod !== undefined && pod.metadata.deletionTimestamp === undefined;
  return mayStart && !readObjects(pod.spec, "containers").some(isJoining) ? removePod(facts, member) : undefined;
}

/** The StatefulSet creates the pod again from its template, with a new claim if the old one is gone. */
function removePod(facts: ServerFacts, member: LostMember): readonly ServerAction[] {
  const { namespace, name, uid } = findPod(facts, member)?.metadata ?? {};
  return name === undefined ? [] : [{ tag: "remove", target: { kind: "pod", namespace, name }, uid }];
}
