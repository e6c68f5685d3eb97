/** The state of a server that is to be replaced, and the conditions under which it may go; see server-replacement.ts. */
import { formatDisputeCommands, formatForceOwnerCommand, formatResizeCommand } from "../../api/remedies.ts";
import { formatReleaseCommand, type RetiredVolume } from "../../api/retired-volumes.ts";
import type { ClusterObject } from "../../cluster/core/objects/cluster-objects.ts";
import type { DeletionRefusal } from "../../cluster/core/objects/deletion-rule.ts";
import { listNodesOf } from "../../cluster/core/objects/neighbours.ts";
import { isNodeReady } from "../../cluster/core/objects/node-eligibility.ts";
import type { Node } from "../../cluster/core/objects/object-views.ts";
import { summarizePair } from "../../cluster/core/objects/pair-summary.ts";
import { needsDecision } from "../../cluster/core/objects/retired-views.ts";
import { findMigration, type GuestPairView, type ProtectedVmView } from "../../cluster/core/objects/vm-views.ts";
import type { Json } from "../../lib/json-merge.ts";
import type { Known } from "../../lib/known.ts";
import type { PairStoreReport } from "../../replication/core/pair-store-report.ts";
import { isInDispute } from "./content-text.ts";
import type { QuorumFacts } from "./power-off.ts";
import {
  decideReplicaDeletion,
  decideVolumeDeletion,
  type EvidenceFacts,
  findOtherNode,
  isCheckRequested,
  isExchangedClaim,
  isOwnerByOverride,
} from "./server-evidence.ts";
import {
  findPairOf,
  formatObjectName,
  listServerVolumes,
  listPendingRemovals,
  type ServerVolume,
  type PendingRemoval,
} from "./server-volumes.ts";
import { findVmState } from "./vm-state.ts";

export type MemberFacts = {
  /** `name` is empty until a member has started. The ID is hexadecimal, and too large for a number. */
  readonly registered: readonly { readonly id: string; readonly name: string; readonly peerUrl: string }[];
  readonly statefulSet: ClusterObject & { readonly status?: Json | undefined };
  readonly service: ClusterObject;
};

export type LossFacts = {
  readonly reason: string;
  /** Set while no operator keeps the status of the VMs current. */
  readonly outage?: string | undefined;
  /** From the other server of a pair store. */
  readonly store?: Known<PairStoreReport> | undefined;
};

export type ServerFacts = EvidenceFacts &
  QuorumFacts & {
    /** The name of the new server, if it differs. */
    readonly to: string | undefined;
    /** Undefined without the ConfigMap. */
    readonly revocations: Readonly<Record<string, string>> | undefined;
    readonly systemNamespace: string;
    /** The data of the ConfigMap in api/node-settings.ts; undefined without it. */
    readonly nodeSettings?: Readonly<Record<string, string>> | undefined;
    /** Read only if the server has the volume of a member of the quorum's etcd. */
    readonly member?: Known<MemberFacts> | undefined;
    /** Read only if the user has declared the server lost. */
    readonly loss?: LossFacts | undefined;
  };

export type OldServer = {
  readonly node: Node | undefined;
  /** A new server has the name already, so only the rest of an earlier run is left to do. */
  readonly hasSuccessor: boolean;
  readonly isUp: boolean;
  /** The VMs with a replica or a volume there. */
  readonly vms: readonly ProtectedVmView[];
  /** The volumes whose removal has yet to begin. */
  readonly removable: readonly ServerVolume[];
  readonly foreign: readonly ServerVolume[];
  readonly pending: readonly PendingRemoval[];
};

/** `nodeUid` identifies the old server once the user has confirmed. */
export function viewOldServer(facts: ServerFacts, nodeUid?: string): OldServer {
  const { name } = facts;
  const node = facts.nodes.find(({ metadata }) => metadata.name === name);
  const pending = listPendingRemovals(facts, name);
  const oldUid = nodeUid ?? pending[0]?.removal.nodeUid ?? node?.metadata.uid;
  if (node !== undefined && node.metadata.uid !== oldUid) {
    return { node: undefined, hasSuccessor: true, isUp: false, vms: [], removable: [], foreign: [], pending };
  }
  const local = listServerVolumes(facts, name, facts.nodes).filter(
    ({ volume }) => !pending.some((each) => each.volume === volume),
  );
  const removable = local.filter(({ use }) => use !== "foreign");
  return {
    node,
    hasSuccessor: false,
    isUp: isNodeReady(node) || facts.pairs.some((pair) => isInSyncOn(facts, pair)),
    vms: facts.vms.filter((vm) => hasReplicaThere(facts, vm) || removable.some((each) => each.vm === vm)),
    removable,
    foreign: local.filter(({ use }) => use === "foreign"),
    pending,
  };
}

export const hasReplicaThere = (facts: ServerFacts, vm: ProtectedVmView): boolean =>
  listNodesOf(findPairOf(facts, vm)).includes(facts.name);

/** A node that is only cut off from the API server is not Ready either, but its peers still replicate to it. */
function isInSyncOn({ name }: ServerFacts, pair: GuestPairView): boolean {
  const { nodes, primary = name, isRedundant } = summarizePair(pair);
  return nodes.includes(name) && primary !== name && isRedundant;
}

/** Only a replica that stays on the server's name needs the user's claim again. */
export const needsSuccessor = (facts: ServerFacts, { use, vm }: ServerVolume): boolean =>
  use === "userClaim" && facts.to === undefined && vm !== undefined && hasReplicaThere(facts, vm);

/** The retired volumes there that may have data which no replica has. */
export const listUnreleased = ({ removable }: OldServer): readonly RetiredVolume[] =>
  removable.flatMap(({ retired }) => (retired !== undefined && needsDecision(retired) ? [retired] : []));

/** The volumes that have lost an override, but are not retired. A lost server's last report need not show its last writes. */
export const listOverriddenVolumes = (facts: ServerFacts, { isUp, removable }: OldServer): readonly ServerVolume[] =>
  removable.filter(
    ({ vm, retired }) =>
      !isUp &&
      vm !== undefined &&
      retired === undefined &&
      isOwnerByOverride(findPairOf(facts, vm), findOtherNode(facts, vm)),
  );

/** What else the deletion may cost. The plan marks each of these, and one that arises later needs a new confirmation. */
export function listDoubts(
  facts: ServerFacts,
  server: OldServer,
): readonly { readonly uid: string; readonly event: string }[] {
  const { vms, removable } = server;
  const overridden = listOverriddenVolumes(facts, server).flatMap(({ claim }) => claim ?? []);
  const disputed = vms.filter((vm) => isInDisputeThere(facts, vm));
  const exchanged = removable.filter((each) => isExchangedClaim(facts, each)).flatMap(({ claim }) => claim ?? []);
  return [
    ...disputed.map((vm) => ({
      uid: vm.metadata.uid ?? "",
      event: `the replicas of ${formatObjectName(vm)} were found to differ`,
    })),
    ...exchanged.map((claim) => ({
      uid: claim.metadata.uid ?? "",
      event: `claim ${formatObjectName(claim)} was exchanged`,
    })),
    ...overridden.map((claim) => ({
      uid: claim.metadata.uid ?? "",
      event: `claim ${formatObjectName(claim)} has lost an override`,
    })),
  ];
}

/** A patch of `spec.placement` that names the new server instead of the old one; undefined if nothing changes. */
export function renamePlacement({ name, to }: ServerFacts, { spec }: ProtectedVmView): Json | undefined {
  const { nodes, preferredNode } = spec?.placement ?? {};
  const patch = {
    ...(nodes?.includes(name) === true && { nodes: nodes.map((node) => (node === name ? to : node)) }),
    ...(preferredNode === name && { preferredNode: to }),
  };
  return to === undefined || Object.keys(patch).length === 0 ? undefined : patch;
}

/** The VMs whose other replica has to be checked before their volumes on the server are deleted, or is being checked. */
export const listUncheckedVms = (facts: ServerFacts, { vms, removable }: OldServer): readonly ProtectedVmView[] =>
  vms.filter((vm) => {
    const verdict = decideReplicaDeletion(facts, vm);
    const needsCheck = isCheckRequested(facts, vm) || (verdict.tag === "refused" && verdict.code === "Uninspected");
    return needsCheck && removable.some((each) => each.vm === vm);
  });

export function findReplacementBlocker(facts: ServerFacts, server: OldServer): string | undefined {
  return (
    findNameBlocker(facts) ??
    server.vms.map((vm) => findVmBlocker(facts, server, vm)).find((each) => each !== undefined) ??
    findQuorumBlocker(facts, server) ??
    findDisputeBlocker(facts, server) ??
    findRetiredBlocker(facts, server)
  );
}

/** Once the Node and the claims are deleted, no VM has anything left to lose there. */
export const findVmBlocker = (facts: ServerFacts, server: OldServer, vm: ProtectedVmView): string | undefined =>
  server.node === undefined && server.removable.length === 0
    ? undefined
    : (findSurvivorBlocker(facts, server, vm) ?? findDiskBlocker(facts, server, vm));

export function findNameBlocker({ name, to = "", vms }: ServerFacts): string | undefined {
  const onBoth = vms.find(({ spec }) => [name, to].every((each) => spec?.placement?.nodes?.includes(each) === true));
  return onBoth && `--to must not be ${to}, which has the other replica of ${formatObjectName(onBoth)}`;
}

const formatVmArguments = ({ metadata }: ProtectedVmView): string => `${metadata.name} -n ${metadata.namespace ?? ""}`;

/** A standby that was in sync when the server fell silent counts only once it has taken over. */
export function findSurvivorBlocker(facts: ServerFacts, server: OldServer, vm: ProtectedVmView): string | undefined {
  const { name } = facts;
  const pair = findPairOf(facts, vm);
  const awaitsFailover = pair !== undefined && summarizePair(pair).primary === name && !server.isUp;
  const code = findReplicaRefusal(facts, server, vm);
  if (code === undefined && !awaitsFailover && findMigration(vm) === undefined) {
    return undefined;
  }
  const other = findOtherNode(facts, vm) ?? "NODE";
  const remedy = formatCopyRemedy({ name, other, isUp: server.isUp, awaitsFailover }, vm);
  return `${formatObjectName(vm)} is not known to have a current copy without ${name}: ${formatCause(code, other)}${remedy}`;
}

/** A check that the operator can make later is no reason to refuse. */
function findReplicaRefusal(
  facts: ServerFacts,
  { removable }: OldServer,
  vm: ProtectedVmView,
): DeletionRefusal["code"] | undefined {
  const verdict = decideReplicaDeletion(facts, vm);
  const hasVolumes = removable.some((each) => each.vm === vm);
  // The reports show no current copy while the replica's engine starts for its check.
  if (verdict.tag === "permitted" || (hasVolumes && isCheckRequested(facts, vm))) {
    return undefined;
  }
  return verdict.code === "Uninspected" && (isCheckable(facts, vm) || !hasVolumes) ? undefined : verdict.code;
}

function isCheckable(facts: ServerFacts, vm: ProtectedVmView): boolean {
  const report = findPairOf(facts, vm)?.status?.sides?.find(({ node }) => node === findOtherNode(facts, vm));
  return findVmState(vm) === "Stopped" && report !== undefined;
}

function formatCause(code: DeletionRefusal["code"] | undefined, other: string): string {
  const causes: Partial<Record<DeletionRefusal["code"], string>> = {
    OtherClaims: `the claims on ${other} are not those that it wrote to, so `,
    Unusable: `the volumes on ${other} do not have its data, so `,
  };
  return (code && causes[code]) ?? "";
}

type Situation = {
  readonly name: string;
  readonly other: string;
  readonly isUp: boolean;
  readonly awaitsFailover: boolean;
};

function formatCopyRemedy({ name, other, isUp, awaitsFailover }: Situation, vm: ProtectedVmView): string {
  if (findVmState(vm) === "Stopped") {
    const undo = isUp
      ? ""
      : `; if ${name} still works, power it on and run kubectl twinrun maintenance ${name} end before that`;
    return `start it first (kubectl twinrun start ${formatVmArguments(vm)})${undo}`;
  }
  return awaitsFailover
    ? `wait for its failover; or, if it stays down and ${name} is off for good, accept the loss of its last writes: ` +
        formatForceOwnerCommand(vm.metadata, other)
    : `wait until its replica on ${other} is current (kubectl twinrun describe ${formatVmArguments(vm)})`;
}

function findDiskBlocker(facts: ServerFacts, { removable }: OldServer, vm: ProtectedVmView): string | undefined {
  const { disk } =
    removable.find((each) => {
      const verdict = each.vm === vm ? decideVolumeDeletion(facts, each, []) : undefined;
      return verdict?.tag === "refused" && verdict.code === "DiskNotCopied";
    }) ?? {};
  return (
    disk &&
    `claim ${disk.claim}, which is attached to ${formatObjectName(vm)}, has no copy outside ${facts.name}: start or restart the ` +
      `VM, and wait until it is protected; or take disk ${disk.name} out again (${formatResizeCommand(vm.metadata, "--cancel")}, ` +
      `or --remove-disk ${disk.name} once it is attached), ` +
      "or undo the edit that names the claim"
  );
}

/** The states of a primary in which the quorum's record may let its standby take over; see replication/core/primary.ts. */
const CONTESTABLE_STATES = ["declaring", "protected", "handingOver", "arbitrating"];

/** For a server that is down. It may have taken the VM over, which only the quorum can show to the other replica. */
export function mayBeSuperseded(facts: ServerFacts, vm: ProtectedVmView): boolean {
  const report = findPairOf(facts, vm)?.status?.sides?.find(({ node }) => node === findOtherNode(facts, vm));
  return hasReplicaThere(facts, vm) && CONTESTABLE_STATES.some((state) => state === report?.state);
}

function findQuorumBlocker(facts: ServerFacts, { isUp, vms }: OldServer): string | undefined {
  const vm = vms.find((each) => !isUp && mayBeSuperseded(facts, each));
  return (
    vm &&
    `${formatObjectName(vm)} is not known to have a current copy without ${facts.name}: its other replica waits for the quorum`
  );
}

export const isInDisputeThere = (facts: ServerFacts, vm: ProtectedVmView): boolean =>
  hasReplicaThere(facts, vm) && isInDispute(vm);

/** While the server works, a user can still choose its copy. */
function findDisputeBlocker(facts: ServerFacts, { isUp, vms }: OldServer): string | undefined {
  const vm = vms.find((each) => isUp && isInDisputeThere(facts, each));
  return (
    vm &&
    `the replicas of ${formatObjectName(vm)} differ, and either may be the only good copy: while the VM runs, ${formatDisputeCommands(vm.metadata)}`
  );
}

/** While the server works, its retired volumes can still be exported. */
function findRetiredBlocker({ name }: ServerFacts, { isUp, removable }: OldServer): string | undefined {
  const { vm, retired } =
    removable.find((each) => isUp && each.retired !== undefined && needsDecision(each.retired)) ?? {};
  return (
    vm &&
    retired &&
    `the retired volume ${retired.claim} on ${name} may have data that ${formatObjectName(vm)} lacks: export it if you need ` +
      `it, and release it (${formatReleaseCommand(vm.metadata, [retired.claim])})`
  );
}
