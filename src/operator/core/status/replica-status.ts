/** What the status of a ProtectedVM shows of its replicas: the content of their volumes, and the primary's IP addresses. */
import { isTrue } from "../../../api/conditions.ts";
import type { ProtectedVmStatus } from "../../../api/protected-vm.ts";
import type { ReplicaContent } from "../../../api/replica-content.ts";
import { isCold, type PairSide, type PairView, peerOf } from "../../../cluster/core/guest/pair-view.ts";
import { findRunningSide, isSideDown } from "../../../cluster/core/guest/power-view.ts";
import type { GuestContext } from "../../../cluster/core/pair/pair-spec.ts";
import { listReplicaChoices } from "../../../cluster/core/sides/replica-choice.ts";
import { omitUndefined } from "../../../lib/omit-undefined.ts";
import type { Observed } from "../../../cluster/core/guest/plan-types.ts";
import type { Vmi } from "../../../cluster/core/objects/cluster-objects.ts";
import { asObjects, asText } from "../../../lib/json-merge.ts";
import { findNetworkAddress } from "../../../monitoring/core/probing/probed-guest.ts";
import { VM_ADDRESSES_MAX } from "../../../api/vm-addresses.ts";

/** Uses the operator's own check of an override, so that the plugin refuses only what the operator would refuse. */
export const listUnknownContentNodes = (context: GuestContext, view: PairView): readonly string[] =>
  listReplicaChoices(context, view)
    .filter(({ retired, content }) => retired === undefined && content === undefined)
    .map(({ side }) => side.node);

/** Empty until an agent reports the content of its replica. */
export function encodeReplicas(view: PairView, unknownOn: readonly string[] = []): Pick<ProtectedVmStatus, "replicas"> {
  const replicas = view.sides.map((side) => ({
    node: side.node,
    ...omitUndefined({ content: unknownOn.includes(side.node) ? undefined : contentOf(view, side) }),
  }));
  return view.sides.some(({ report }) => report?.content !== undefined) ? { replicas } : {};
}

/** Leaves out the time of a current replica, which advances with every report, and would cause a status write for each. */
function contentOf(view: PairView, side: PairSide): ReplicaContent | undefined {
  const { primary, isInSync } = view;
  const content = readContent(view, side);
  const isCurrent = side === primary ? !isCold(side) : isInSync;
  if (content === undefined || !isCurrent) {
    return content;
  }
  const { state, message, hasAllCommits, isDisputed, generation, volumes } = content;
  return { state, ...omitUndefined({ message, hasAllCommits, isDisputed, generation }), volumes };
}

/**
 * True if the VM may have made commits since the side's report was true. An agent without an engine repeats the last content.
 * An agent that cannot reach the API server leaves its report behind, although its node stays Ready.
 */
function mayHaveMissedCommits(view: PairView, side: PairSide): boolean {
  const [own, owner] = [side.report, peerOf(view, side).report];
  if (own?.role !== "standby" || isSideDown(side)) {
    return true;
  }
  if (owner === undefined || isTrue(owner.conditions, "InSync")) {
    return false;
  }
  return findRunningSide(view) !== undefined || Date.parse(own.reportedAt) <= Date.parse(owner.reportedAt);
}

/** The plugin and the console show `hasAllCommits` as it is in the status, so an outdated one is dropped here. */
function readContent(view: PairView, side: PairSide): ReplicaContent | undefined {
  const content = side.report?.content;
  if (content?.hasAllCommits !== true || !mayHaveMissedCommits(view, side)) {
    return content;
  }
  const { state, volumes } = content;
  return { state, ...omitUndefined({ ...content, hasAllCommits: undefined }), volumes };
}

type Inputs = Observed<"protectedVm" | "previous">;

/** Without a primary the last values stay, because a VM that fails over retains an address that its new VMI may not know. */
export function encodeVmAddresses(observed: Inputs, running: Vmi | undefined): Pick<ProtectedVmStatus, "addresses"> {
  const { protectedVm, previous = {} } = observed;
  if (running === undefined) {
    return omitUndefined({ addresses: previous.addresses });
  }
  const addresses = asObjects(running.spec?.networks)
    .flatMap((network) => {
      const known = previous.addresses?.find((each) => each.network === asText(network.name));
      return findNetworkAddress({ protectedVm, known }, network, { running, instances: [] }) ?? [];
    })
    .slice(0, VM_ADDRESSES_MAX);
  return addresses.length === 0 ? {} : { addresses };
}
