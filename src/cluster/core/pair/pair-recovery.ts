/**
 * What a guest's agents are told about its recovery points. Once they were told, they go on, whatever becomes of the credentials or
 * of the DRPolicy: after an engine has stopped recording what is written, everything has to be compared with the vault.
 */
import { isTrue } from "../../../api/conditions.ts";
import { type GuestPair } from "../../../api/guest-pair.ts";
import { RETURN_POLICY } from "../../../api/return-order.ts";
import { present } from "../../../lib/assert.ts";
import { parseHostPort } from "../../../lib/host-port.ts";
import { isGoing } from "../objects/cluster-objects.ts";
import { findReturnOrder } from "../guest/courier-view.ts";
import { type GuestSource } from "../guest/guest-source.ts";
import { type Observed } from "../guest/plan-types.ts";
import { encodeRecoveredGuest } from "../guest/recovered-guest.ts";
import { type GuestIdentity } from "../guest/twin-template.ts";
import { allowsNamespace } from "../../../api/dr-policy.ts";
import { pickRecoverySettings } from "../../../api/recovery-schemas.ts";

type PairRecovery = NonNullable<GuestPair["spec"]["recovery"]>;

/** The longer it is, the more is left to send when a guest that returns is stopped. */
const RETURN_OBJECTIVE_SECONDS = 30;

export const planPairRecovery = (
  observed: Observed,
  source: GuestSource,
  identity: GuestIdentity,
): PairRecovery | undefined =>
  planReturnOrder(observed, source, identity) ?? planPolicyOrder(observed, source, identity);

/** A guest sends to one vault, so its return (plan-return.ts) goes before a DRPolicy that it is given meanwhile. */
function planReturnOrder(
  { previous, pair }: Observed,
  source: GuestSource,
  identity: GuestIdentity,
): PairRecovery | undefined {
  const [status, order] = [previous?.recovery?.return, findReturnOrder(pair)];
  if (order !== undefined && order.guest.uid !== status?.id) {
    return order;
  }
  if (status?.vault === undefined || status.phase === "CalledOff") {
    return undefined;
  }
  // The vault keeps the machine as the former site has described it.
  const { name, machine } = encodeRecoveredGuest(source, identity);
  return {
    policy: RETURN_POLICY,
    vault: status.vault,
    objectiveSeconds: RETURN_OBJECTIVE_SECONDS,
    whenSuperseded: "Stop",
    guest: { uid: status.id, name, machine },
  };
}

function planPolicyOrder(observed: Observed, source: GuestSource, identity: GuestIdentity): PairRecovery | undefined {
  const { protectedVm, drPolicy } = observed;
  const policy = protectedVm.spec.disasterRecovery?.policyRef.name;
  const known = findKnown(observed, policy);
  if (policy === undefined || drPolicy === undefined) {
    return known;
  }
  if (known === undefined && !mayBegin(observed)) {
    return undefined;
  }
  const { target, recoveryPointObjectiveSeconds } = drPolicy.spec;
  const { consistency, ...settings } = pickRecoverySettings(drPolicy.spec);
  return {
    policy,
    vault: present(parseHostPort(target.endpoint), "an endpoint is HOST:PORT"),
    objectiveSeconds: recoveryPointObjectiveSeconds,
    ...settings,
    ...(consistency === "Crash" ? {} : { consistency }),
    ...encodeGroup(protectedVm),
    guest: encodeRecoveredGuest(source, identity),
  };
}

/** A deletion that has called a return off would take the last report on that return for the word of the DRPolicy's vault. */
const mayBegin = ({ drPolicy, protectedVm, previous }: Observed): boolean =>
  drPolicy !== undefined &&
  allowsNamespace(drPolicy, protectedVm.metadata.namespace) &&
  isTrue(drPolicy.status?.conditions, "Ready") &&
  !(isGoing(protectedVm) && previous?.recovery?.return !== undefined);

function encodeGroup({ metadata, spec }: Observed["protectedVm"]): Pick<PairRecovery, "group"> {
  const { group } = spec.failover;
  return group === undefined ? {} : { group: `${metadata.namespace}/${group}` };
}

function findKnown({ pair }: Observed, policy: string | undefined): PairRecovery | undefined {
  const recovery = pair?.spec.recovery;
  return recovery?.policy === policy ? recovery : undefined;
}
