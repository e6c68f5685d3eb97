/** Whether a VM's open connections survive, in one line. The operator's status, `protect` and the console all show this one. */
import { readText, asText, asObjects } from "../lib/json-merge.ts";
import { text } from "./fields.ts";
import type { GuestBlocker } from "./guest-blockers.ts";
import { applyKubevirtDefaults } from "./kubevirt-defaults.ts";
import {
  listAttachmentKeys,
  listNetworkBlockers,
  type NetworkedVm,
  type NetworkEnvironment,
} from "./network-blockers.ts";
import { isPodsOwnNetwork } from "./pod-network.ts";
import { listInstanceInterfaces, type InstanceNetwork } from "./kube-types.ts";

const LINE_LENGTH_MAX = 1_024;

export const connectionsStatus = text(LINE_LENGTH_MAX).describe(
  "Whether the VM's open connections survive a failover and a switchover, given its mode and networks.",
);

/** `why` is absent if the interface's connections survive. */
type Outcome = { readonly name: string; readonly why?: string; readonly isCertain?: boolean };

/** The result follows the word "connections". */
export function formatConnectionSurvival(mode: string, vm: NetworkedVm, environment: NetworkEnvironment): string {
  const outcomes = listOutcomes({ ...vm, spec: applyKubevirtDefaults(vm.spec) }, environment);
  if (outcomes.length === 0) {
    return "none, because the VM has no network interface";
  }
  const line =
    mode === "HighAvailability"
      ? `do not survive a failover, which reboots the VM; they ${formatOutcomes(outcomes, "a switchover")}`
      : formatOutcomes(outcomes, "a failover or switchover");
  return line.slice(0, LINE_LENGTH_MAX);
}

function listOutcomes(vm: NetworkedVm, environment: NetworkEnvironment): readonly Outcome[] {
  const blockers = listNetworkBlockers(vm, environment);
  const hasFixedAddress = blockers.some(({ code, severity }) => code === "PodAddressIsFixed" && severity === "refused");
  return listInstanceInterfaces(vm.spec).flatMap((device, index): readonly Outcome[] => {
    const name = asText(device.name) ?? "";
    const network = asObjects(vm.spec.networks).find((each) => each.name === name);
    if (network === undefined || device.state === "absent") {
      return [];
    }
    if (hasFixedAddress) {
      return [{ name, why: "the VM's pod has a fixed address", isCertain: true }];
    }
    const own = blockers.filter(({ field }) => field === `spec.domain.devices.interfaces[${index}]`);
    return [{ name, ...evaluateNetwork(network, own, environment) }];
  });
}

function evaluateNetwork(
  network: InstanceNetwork,
  blockers: readonly GuestBlocker[],
  { namespace, findAttachment }: NetworkEnvironment,
): Omit<Outcome, "name"> {
  const subject = `interface ${asText(network.name) ?? ""}`;
  if (isPodsOwnNetwork(network)) {
    return { why: `${subject} is on the pod network`, isCertain: true };
  }
  const [key = ""] = listAttachmentKeys({ networks: [network] }, namespace);
  if (readText(findAttachment(key), "spec", "config") === undefined) {
    return { why: `${subject} is on ${key}, whose configuration could not be read` };
  }
  // Misdirected traffic only delays a connection.
  const blocker = blockers.find(({ code }) => code !== "StandbyAttractsTraffic");
  return blocker === undefined ? {} : { why: blocker.message, isCertain: blocker.severity === "refused" };
}

function formatOutcomes(outcomes: readonly Outcome[], event: string): string {
  const surviving = outcomes.filter(({ why }) => why === undefined).map(({ name }) => name);
  const others = outcomes.filter(({ why }) => why !== undefined);
  if (others.length === 0) {
    return `survive ${event}`;
  }
  const verb = others.every(({ isCertain }) => isCertain === true) ? "do not" : "may not";
  const reasons = [...new Set(others.map(({ why }) => why))].join("; ");
  return surviving.length === 0
    ? `${verb} survive ${event}: ${reasons}`
    : `survive ${event} on interface ${surviving.join(", ")}, but ${verb} on the others: ${reasons}`;
}
