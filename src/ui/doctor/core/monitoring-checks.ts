/** Doctor's checks of `spec.monitoring`. None is a failure, because protection works without probes. */
import { isTrue } from "../../../api/conditions.ts";
import type { Known } from "../../../lib/known.ts";
import { findProbeSpecWarning } from "../../../monitoring/core/slowdown/probe-warnings.ts";
import { isProbed } from "../../core/service-summary.ts";
import type { PodView } from "../../../cluster/core/objects/pod-views.ts";
import type { ProtectedVmView } from "../../../cluster/core/objects/vm-views.ts";
import type { MonitoringFacts } from "./facts.ts";
import { unknownFinding, type Finding, ok, warning } from "./findings.ts";

export function checkMonitoring(vm: ProtectedVmView, facts: MonitoringFacts | undefined): readonly Finding[] {
  if (facts === undefined) {
    return [];
  }
  const { namespace = "default" } = vm.metadata;
  return [
    ...facts.credentials.map(({ name, entries }) => checkCredentials(namespace, name, entries)),
    ...facts.dependencies.map((dependency) => checkDependency(namespace, dependency)),
    ...checkProbers(vm, facts.probers),
    ...checkProbeWarnings(vm),
  ];
}

function checkProbeWarnings({
  metadata: { name, namespace = "default" },
  spec,
  status,
}: ProtectedVmView): readonly Finding[] {
  return (spec?.monitoring?.probes ?? []).flatMap((probe) => {
    const found = status?.monitoring?.probes.find((each) => each.name === probe.name);
    const text = found?.warning ?? findProbeSpecWarning(probe);
    const remedy = `correct the service, or the probe: kubectl edit protectedvm ${name} -n ${namespace}`;
    return text === undefined ? [] : [warning("Prober", `probe ${probe.name}: ${text}`, remedy)];
  });
}

function checkCredentials(namespace: string, name: string, entries: Known<readonly string[]>): Finding {
  if (entries.tag === "unknown") {
    return unknownFinding("ProbeCredentials", entries, `Secret ${name}`);
  }
  if (entries.tag === "absent") {
    return warning(
      "ProbeCredentials",
      `there is no Secret ${name} in namespace ${namespace}, so the probes that name it cannot log in`,
      `kubectl create secret generic ${name} -n ${namespace} --from-literal=username=USER --from-file=password=FILE`,
    );
  }
  return entries.value.includes("password")
    ? ok("ProbeCredentials", `Secret ${name} exists`)
    : warning("ProbeCredentials", `Secret ${name} has no entry password`, "give it the entries username and password");
}

function checkDependency(namespace: string, { kind, name, object }: MonitoringFacts["dependencies"][number]): Finding {
  if (object.tag === "unknown") {
    return unknownFinding("DependsOn", object, `${kind} ${name}`);
  }
  if (object.tag === "absent") {
    return warning(
      "DependsOn",
      `spec.monitoring.dependsOn names ${kind} ${name}, and namespace ${namespace} has none of that name`,
      `correct the name or remove it: kubectl get ${kind.toLowerCase()}s -n ${namespace}`,
    );
  }
  return kind === "Service" || isProbed(object.value)
    ? ok("DependsOn", `${kind} ${name}`)
    : warning(
        "DependsOn",
        `${name} has no probes, so slowdowns cannot be attributed to it`,
        `give it a probe: kubectl twinrun slow ${name} -n ${namespace} shows how`,
      );
}

/** Each node with a side of the guest has a prober. A guest that does not run needs none. */
function checkProbers(vm: ProtectedVmView, probers: Known<readonly PodView[]>): readonly Finding[] {
  const { metadata, spec, status = {} } = vm;
  if (!isProbed(vm) || status.primary === undefined || spec?.recoverFrom?.use === "Test") {
    return [];
  }
  if (probers.tag !== "known") {
    return [unknownFinding("Prober", probers, "list of pods")];
  }
  const { name, namespace = "default" } = metadata;
  const nodes = [status.primary, status.standby].flatMap((side) => side?.node ?? []);
  return nodes.map((node) => {
    const pods = probers.value.filter((pod) => pod.spec?.nodeName === node);
    const idle = pods.find((pod) => !isTrue(pod.status?.conditions, "Ready"));
    if (idle !== undefined) {
      const message = `the prober on ${node} does not run (${idle.status?.phase ?? "Pending"}, not ready)`;
      return warning("Prober", message, `kubectl describe pod ${idle.metadata.name} -n ${namespace}`);
    }
    return pods.length > 0
      ? ok("Prober", `the prober on ${node} runs`)
      : warning(
          "Prober",
          `there is no prober on ${node}`,
          `check that the node is ready and not cordoned, and that the namespace admits the pod: kubectl twinrun events ${name} -n ${namespace}`,
        );
  });
}
