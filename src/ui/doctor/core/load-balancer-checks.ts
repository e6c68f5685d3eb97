/**
 * Doctor's check of Harvester's load balancers. They select VMIs instead of pods, and so ignore that the standby is not ready.
 * Only their own health check excludes it.
 */
import { applyKubevirtDefaults } from "../../../api/kubevirt-defaults.ts";
import { hasPodNetwork } from "../../../api/network-blockers.ts";
import { type Json, readObject, readPath, readText, asStrings } from "../../../lib/json-merge.ts";
import { findGuestSpec, findGuestTemplate, type GuestFacts } from "./facts.ts";
import { failure, type Finding, ok, unknownFinding } from "./findings.ts";

const CHECK = "LoadBalancers";

/** On other networks, the standby has no address of its own to which a load balancer could send. */
export function hasAddressPerReplica(guest: GuestFacts): boolean {
  const spec = findGuestSpec(guest);
  return spec !== undefined && hasPodNetwork(applyKubevirtDefaults(spec));
}

export function checkLoadBalancers(guest: GuestFacts): readonly Finding[] {
  const { loadBalancers, vm } = guest;
  if (loadBalancers?.tag !== "known") {
    return loadBalancers?.tag === "unknown" ? [unknownFinding(CHECK, loadBalancers, "Harvester's load balancers")] : [];
  }
  const labels = readObject(findGuestTemplate(guest), "metadata", "labels");
  return loadBalancers.value
    .filter((balancer) => isSelected(labels, readObject(balancer, "spec", "backendServerSelector")))
    .map((balancer) => {
      const { name } = balancer.metadata;
      return Number(readPath(balancer, "spec", "healthCheck", "port")) > 0
        ? ok(CHECK, `${name} has a health check`)
        : failure(
            CHECK,
            `Harvester's load balancer ${name} has no health check, so it also sends connections to the paused standby`,
            "set spec.healthCheck.port to a port on which the VM listens: " +
              `kubectl edit loadbalancers.loadbalancer.harvesterhci.io ${name} -n ${vm.metadata.namespace ?? ""}`,
          );
    });
}

/** The selector lists the allowed values of each label. An empty one selects nothing. */
function isSelected(labels: Json, selector: Json): boolean {
  const names = Object.keys(selector);
  return names.length > 0 && names.every((name) => asStrings(selector[name]).includes(readText(labels, name) ?? ""));
}
