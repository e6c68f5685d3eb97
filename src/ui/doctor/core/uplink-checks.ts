/** Doctor's check that a replica's agent would notice the loss of the VM's client network. */
import { UPLINKS_ANNOTATION } from "../../../api/requests.ts";
import { isDeadEnd } from "../../../cluster/core/objects/switchover-preconditions.ts";
import type { SideStatusView } from "../../../cluster/core/objects/vm-views.ts";
import { type Finding, note, ok, warning } from "./findings.ts";

export function checkUplinks({ node, clientNetwork }: SideStatusView): readonly Finding[] {
  if (clientNetwork === undefined) {
    return [];
  }
  const { uplinks, problem } = clientNetwork;
  const annotate = `kubectl annotate node ${node} ${UPLINKS_ANNOTATION}=INTERFACE`;
  if (problem !== undefined && isDeadEnd(problem)) {
    return [
      warning(
        "Uplinks",
        `${node}: ${problem}, so clients may not reach the VM there`,
        `on ${node}, add the missing port to the bridge that the VM's NetworkAttachmentDefinition names; only if the node ` +
          `routes or tunnels that network, name the interface that leads to the clients: ${annotate}`,
      ),
    ];
  }
  if (problem !== undefined) {
    return [
      warning(
        "Uplinks",
        `${node}: cannot derive an uplink, because ${problem}; the VM would not switch over if its client network failed`,
        `name the interfaces that lead to the clients: ${annotate}`,
      ),
    ];
  }
  return [
    uplinks.length > 0
      ? ok("Uplinks", `${node}: ${uplinks.join(", ")}`)
      : note(
          "Uplinks",
          `${node}: none is watched, because the VM has no bridged network or agent.deriveUplinks is false`,
        ),
  ];
}
