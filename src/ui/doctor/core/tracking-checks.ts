/** Doctor's check of the dirty-page tracker that a replica's engine has chosen by trying each with its QEMU. */
import type { SideStatusView } from "../../../cluster/core/objects/vm-views.ts";
import { failure, type Finding, note, ok, warning } from "./findings.ts";

const REMEDY =
  "the dirty log needs this release's shim and a QEMU built with modules; a VM that an earlier release started gets the shim " +
  "when it is renewed (kubevirt.renewLaunchers) or restarted";

/** Agents of earlier releases report only `tracker`. */
export function checkTracking({ node, tracker, tracking = { method: tracker } }: SideStatusView): readonly Finding[] {
  const { method, passedOver = [] } = tracking;
  const reasons = passedOver.length === 0 ? "" : `; skipped: ${passedOver.join("; ")}`;
  switch (method) {
    case "none":
      return reasons === "" ? [] : [failure("Tracking", `${node}: no dirty-page tracker works${reasons}`, REMEDY)];
    case "softDirty":
    case "comparison":
      return [
        warning(
          "Tracking",
          `${node}: dirty pages are tracked by a slow method (${method}), which lengthens every pause${reasons}`,
          REMEDY,
        ),
      ];
    default:
      return [(reasons === "" ? ok : note)("Tracking", `${node}: ${method}${reasons}`)];
  }
}
