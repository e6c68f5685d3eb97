/** Doctor's check of the dirty-page tracker that a replica's engine has chosen by trying each with its QEMU. */
import type { SideStatusView } from "../../../cluster/core/objects/vm-views.ts";
import { failure, type Finding, note, ok, warning } from "./findings.ts";

const REMEDY = "the dirty log needs a QEMU built with modules; restart the VM with one";

export function checkTracking({ node, tracking }: SideStatusView): readonly Finding[] {
  const { method = "none", passedOver = [] } = tracking ?? {};
  const reasons = passedOver.length === 0 ? "" : `; skipped: ${passedOver.join("; ")}`;
  switch (method) {
    case "none":
      return reasons === "" ? [] : [failure("Tracking", `${node}: no dirty-page tracker works${reasons}`, REMEDY)];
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
