/**
 * Node constraints that existing volumes put on a guest's first side: the node affinity of a bound claim's volume, or
 * the scheduler's selected node for a pending claim.
 *
 * https://kubernetes.io/docs/concepts/storage/persistent-volumes/#node-affinity
 */
import type { Claim, ClusterNode, Volume } from "../objects/cluster-objects.ts";
import { claimNameOf, type GuestSource, listClaimVolumes } from "../guest/guest-source.ts";
import type { Observed } from "../guest/plan-types.ts";
import { matchesNodeTerm } from "../objects/selectors.ts";
import { hasPersistentState } from "../objects/persistent-state.ts";
import { asText } from "../../../lib/json-merge.ts";

/** The scheduler writes this annotation on a claim whose volume is provisioned on the node of its first pod. */
export const SELECTED_NODE_ANNOTATION = "volume.kubernetes.io/selected-node";

/** Lists the pre-existing claims that the guest starts from. They are in the guest's namespace. */
export function listOriginalClaims(
  observed: Observed<"findClaim" | "listStateClaims" | "protectedVm">,
  source: GuestSource,
  volumes = listClaimVolumes(source),
): readonly Claim[] {
  const { namespace = "" } = observed.protectedVm.metadata;
  const disks = volumes
    .map(claimNameOf)
    .filter((name) => source.virtualMachine !== undefined || !isFromTemplate(source, name))
    .flatMap((name = "") => observed.findClaim({ namespace, name }) ?? []);
  const machine = hasPersistentState(source.spec) ? source.virtualMachine?.metadata.name : undefined;
  return machine === undefined ? disks : [...disks, ...observed.listStateClaims({ namespace, name: machine })];
}

const isFromTemplate = ({ dataVolumeTemplates }: GuestSource, name: string | undefined): boolean =>
  dataVolumeTemplates.some((template) => asText(template.metadata?.name) === name);

/** The node on which a claim was last used, or is about to be used; undefined if unknown. */
export function findLastNode(claims: readonly Claim[]): string | undefined {
  return claims.map(readSelectedNode).find((node) => node !== undefined);
}

const readSelectedNode = ({ metadata }: Claim): string | undefined => metadata.annotations?.[SELECTED_NODE_ANNOTATION];

/** Describes a claim that is known to be inaccessible from this node, if any. */
export function findUnreachable(observed: Observed, claims: readonly Claim[], node: ClusterNode): string | undefined {
  const claim = claims.find((each) => !isReachable(observed, each, node));
  if (claim === undefined) {
    return undefined;
  }
  const selected = readSelectedNode(claim);
  const where = selected === undefined || selected === node.metadata.name ? "elsewhere" : `on ${selected}`;
  return `volume ${claim.metadata.namespace ?? ""}/${claim.metadata.name} is ${where}`;
}

function isReachable(observed: Observed<"findVolume">, claim: Claim, node: ClusterNode): boolean {
  const volumeName = asText(claim.spec?.volumeName);
  if (volumeName === undefined) {
    const selected = readSelectedNode(claim);
    return selected === undefined || selected === node.metadata.name;
  }
  return canAccessVolume(node, observed.findVolume(volumeName));
}

/** A volume that is not known counts as accessible. */
export function canAccessVolume(node: ClusterNode, volume: Volume | undefined): boolean {
  const terms = volume?.spec?.nodeAffinity?.required?.nodeSelectorTerms ?? [];
  return terms.length === 0 || terms.some((term) => matchesNodeTerm(node, term));
}

/** The remedy if none of the allowed nodes can use the claims. */
export const MOVE_REMEDY =
  "add a node that can access it to spec.placement, or copy the volume to one of the VM's nodes";
