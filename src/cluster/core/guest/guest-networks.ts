/** Validation of networks that cannot fail over with a VM. */
import { allowsNetworkLoss, listAttachmentKeys, listNetworkBlockers } from "../../../api/network-blockers.ts";
import type { Json } from "../../../lib/json-merge.ts";
import { formatBlockers } from "../objects/template-blockers.ts";
import type { Observed } from "./plan-types.ts";

type NetworkInput = Pick<Observed, "protectedVm" | "pair" | "findAttachment">;

/** The problems with their fixes; undefined if there are none. `spec` is that of the VM's VMIs. */
export function findNetworkProblem({ protectedVm, findAttachment }: NetworkInput, spec: Json): string | undefined {
  const { namespace = "" } = protectedVm.metadata;
  return formatBlockers(listNetworkBlockers(spec, namespace, (key) => findAttachment?.(key)));
}

/** A VM that has a pair is never refused, because it would get no new standby. */
export function findNetworkRefusal(observed: NetworkInput, spec: Json): string | undefined {
  const { protectedVm, pair, findAttachment } = observed;
  if (pair !== undefined || allowsNetworkLoss(protectedVm)) {
    return undefined;
  }
  // A definition that is created after the pair would never be refused.
  const missing = listAttachmentKeys(spec, protectedVm.metadata.namespace ?? "").find(
    (key) => findAttachment !== undefined && findAttachment(key) === undefined,
  );
  return missing === undefined
    ? findNetworkProblem(observed, spec)
    : `there is no NetworkAttachmentDefinition ${missing}; create it, or correct networkName`;
}
