/** Doctor's check of the Kubernetes control plane: whether it survives the loss of each node, judged by the nodes' roles. */
import type { Node } from "../../../cluster/core/objects/object-views.ts";
import { formatNodeNames, viewControlPlane } from "../../core/control-plane.ts";
import { type Finding, note, ok, warning } from "./findings.ts";

const CHECK = "ControlPlane";
const IMPACT = "running VMs would continue, but none could start";

export function checkControlPlane(nodes: readonly Node[]): Finding {
  const { servers, failed, layout, needsByDesign, needsNow } = viewControlPlane(nodes);
  if (servers.length === 0) {
    return ok(CHECK, "no node has the control plane role, so the control plane runs outside the cluster");
  }
  const vitalByDesign = nodes.filter(needsByDesign);
  if (vitalByDesign.length > 0) {
    return warning(
      CHECK,
      `the control plane does not survive the loss of ${formatAlternatives(vitalByDesign)} (${layout}): ${IMPACT}`,
      "run two API servers and three etcd members (docs/guides/two-servers.md), " +
        "or back up the control plane to another host (docs/guides/rebuild-control-plane.md)",
    );
  }
  const vitalNow = nodes.filter(needsNow);
  return vitalNow.length === 0
    ? note(CHECK, `the control plane survives the loss of any one node (${layout})`)
    : warning(
        CHECK,
        `without ${formatNodeNames(failed)}, the control plane does not survive the loss of ${formatAlternatives(vitalNow)}: ${IMPACT}`,
        `repair or replace ${formatNodeNames(failed)} before you reboot another node`,
      );
}

const formatAlternatives = (nodes: readonly Node[]): string => nodes.map(({ metadata }) => metadata.name).join(" or ");
