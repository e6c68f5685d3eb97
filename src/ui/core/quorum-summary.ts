/** Which quorums decide for which guests, and whether the guests reach them. */
import { findVmCondition, type ShownVm } from "../../cluster/core/objects/vm-views.ts";

export type QuorumUse = {
  /** The addresses of the quorum that is in force; empty for the quorum of the installation. */
  readonly addresses: string;
  /** Whether it is in force because the preferred one was not reached. */
  readonly isAlternate: boolean;
  readonly guestsCount: number;
  /** The guests that do not reach it, and cannot fail over. */
  readonly cutOff: readonly ShownVm[];
};

function findInForce({ status }: ShownVm): Pick<QuorumUse, "addresses" | "isAlternate"> {
  const { quorum } = status ?? {};
  const replicas = quorum?.[quorum.inForce] ?? [];
  return {
    addresses: replicas.map(({ host, port }) => `${host.includes(":") ? `[${host}]` : host}:${port}`).join(", "),
    isAlternate: quorum?.inForce === "alternate",
  };
}

/** Those that are not reached come first. A guest counts only while its engines say whether they reach the quorum. */
export function listQuorumUses(vms: readonly ShownVm[]): readonly QuorumUse[] {
  const reach = (vm: ShownVm): string => findVmCondition(vm, "QuorumReachable")?.status ?? "Unknown";
  const told = vms.filter((vm) => reach(vm) !== "Unknown");
  return [...Map.groupBy(told, (vm) => findInForce(vm).addresses)]
    .map(([addresses, guests]) => ({
      addresses,
      isAlternate: guests.some((vm) => findInForce(vm).isAlternate),
      guestsCount: guests.length,
      cutOff: guests.filter((vm) => reach(vm) === "False"),
    }))
    .toSorted((one, other) => other.cutOff.length - one.cutOff.length || (one.addresses < other.addresses ? -1 : 1));
}
