/** Doctor's checks of KubeVirt: its version, and what its configuration lets Twinrun do. */
import type { KubeVirt, Node } from "../../../cluster/core/objects/object-views.ts";
import { readPath } from "../../../lib/json-merge.ts";
import { valueOr } from "../../../lib/known.ts";
import type { Workload } from "../../../cluster/core/objects/pod-views.ts";
import { isControlPlane } from "../../core/control-plane.ts";
import type { ClusterFacts } from "./facts.ts";
import { listFlagValues } from "../../../cluster/core/objects/workloads.ts";
import { unknownFinding, failure, type Finding, ok, warning } from "./findings.ts";
import { adviseChange, adviseGate, hasFeatureGate } from "../../../cluster/core/objects/kubevirt-change.ts";
import { isOlder } from "./versions.ts";

export function checkKubeVirt({ kubevirts, workloads, kubernetesVersion, nodes }: ClusterFacts): readonly Finding[] {
  if (kubevirts.tag === "unknown") {
    return [unknownFinding("KubeVirt", kubevirts, "KubeVirt's own resource")];
  }
  const [kubevirt] = kubevirts.tag === "known" ? kubevirts.value : [];
  if (kubevirt === undefined) {
    return [
      failure(
        "KubeVirt",
        "there is no KubeVirt in this cluster",
        "install KubeVirt 1.4 or later; 1.9 is the tested version",
      ),
    ];
  }
  return [
    checkVersion(kubevirt),
    checkHook(kubevirt, valueOr(workloads, [])),
    checkSeccomp(kubevirt),
    ...checkImageVolumes(kubevirt, valueOr(kubernetesVersion, "")),
    ...checkInfraPlacement(kubevirt, valueOr(nodes, [])),
  ];
}

const versionOf = ({ status }: KubeVirt): string => status?.observedKubeVirtVersion ?? "of unknown version";

function checkVersion(kubevirt: KubeVirt): Finding {
  const { phase = "Deployed" } = kubevirt.status ?? {};
  const version = versionOf(kubevirt);
  if (phase !== "Deployed") {
    return failure("KubeVirt", `KubeVirt ${version} is ${phase}`, "wait, or check virt-operator's log");
  }
  return isOlder(version, 1, 4)
    ? failure(
        "KubeVirt",
        `KubeVirt ${version} resumes VMs that a checkpoint has stopped`,
        "upgrade KubeVirt to 1.4 or later",
      )
    : ok("KubeVirt", version);
}

/** Checks how the hook gets access to a guest's domain, which the chart's value hook.mode decides. */
export function checkHook(kubevirt: KubeVirt, workloads: readonly Workload[]): Finding {
  const [mode] = listFlagValues(workloads, "operator", "hook-mode");
  const hasBinding = kubevirt.spec?.configuration?.network?.binding?.["twinrun"] !== undefined;
  if (mode === "NetworkBinding" || (mode === undefined && hasBinding)) {
    return hasBinding ? checkBindingGate(kubevirt) : adviseBinding(kubevirt, workloads);
  }
  return checkSidecarGate(kubevirt);
}

function checkSidecarGate(kubevirt: KubeVirt): Finding {
  return hasFeatureGate(kubevirt, "Sidecar")
    ? ok("HookAdmission", "the feature gate Sidecar is on")
    : failure(
        "HookAdmission",
        "KubeVirt does not allow hook sidecars: the feature gate Sidecar is off",
        `${adviseGate(kubevirt, "Sidecar")}; or set hook.mode to NetworkBinding in the chart's values, which needs no gate`,
      );
}

/** Since 1.5 network bindings are always on. */
function checkBindingGate(kubevirt: KubeVirt): Finding {
  const gate = "NetworkBindingPlugins";
  return isOlder(versionOf(kubevirt), 1, 5) && !hasFeatureGate(kubevirt, gate)
    ? failure(
        "HookAdmission",
        `KubeVirt ${versionOf(kubevirt)} uses the network binding twinrun only with its feature gate ${gate}`,
        `${adviseGate(kubevirt, gate)}; or upgrade KubeVirt to 1.5 or later`,
      )
    : ok("HookAdmission", "the network binding twinrun is registered");
}

function adviseBinding(kubevirt: KubeVirt, workloads: readonly Workload[]): Finding {
  const [sidecarImage = "IMAGE_OF_THE_HOOK"] = listFlagValues(workloads, "operator", "hook-image");
  const value = { sidecarImage, domainAttachmentType: "managedTap" };
  return failure(
    "HookAdmission",
    "hook.mode is NetworkBinding, and KubeVirt has no network binding twinrun",
    `${adviseChange(kubevirt, { at: ["network", "binding", "twinrun"], value })}; or set hook.mode to Sidecar`,
  );
}

/** Only reports the profile. Each engine tests what it allows, and the node probe detects a default profile. */
function checkSeccomp({ spec }: KubeVirt): Finding {
  const { runtimeDefaultProfile, localhostProfile } =
    spec?.configuration?.seccompConfiguration?.virtualMachineInstanceProfile?.customProfile ?? {};
  const profile = runtimeDefaultProfile === true ? "RuntimeDefault" : localhostProfile;
  return ok(
    "Seccomp",
    profile === undefined
      ? "KubeVirt sets no profile, so each node's default applies"
      : `VMs run under ${profile}; the dirty log works with any profile`,
  );
}

const IMAGE_GATE = "ImageVolume";

/**
 * KubeVirt 1.9 mounts containerDisks as image volumes by default. Kubernetes before 1.35 silently drops such volumes,
 * unless its own gate of the same name is on, which cannot be checked from here.
 */
function checkImageVolumes(kubevirt: KubeVirt, kubernetesVersion: string): readonly Finding[] {
  const { disabledFeatureGates = [] } = kubevirt.spec?.configuration?.developerConfiguration ?? {};
  const isOnByDefault = !isOlder(versionOf(kubevirt), 1, 9) && !disabledFeatureGates.includes(IMAGE_GATE);
  if (!isOlder(kubernetesVersion, 1, 35) || !(isOnByDefault || hasFeatureGate(kubevirt, IMAGE_GATE))) {
    return [];
  }
  const change = { at: ["developerConfiguration", "disabledFeatureGates"], member: IMAGE_GATE };
  return [
    warning(
      "ImageVolume",
      `KubeVirt mounts containerDisks as image volumes, which Kubernetes ${kubernetesVersion} has only with its feature gate ` +
        `${IMAGE_GATE}: without it no VM with a containerDisk or a kernelBoot container starts`,
      `${adviseChange(kubevirt, change)}; ignore this if the API server and kubelets have the gate`,
    ),
  ];
}

/** Without a placement, KubeVirt's Deployments require a control plane node, and their disruption budgets retain one pod each. */
function checkInfraPlacement(kubevirt: KubeVirt, nodes: readonly Node[]): readonly Finding[] {
  const [only, another] = nodes.filter(isControlPlane);
  if (only === undefined || another !== undefined || readPath(kubevirt.spec, "infra", "nodePlacement") !== undefined) {
    return [];
  }
  return [
    warning(
      "KubeVirtPlacement",
      `virt-api and virt-controller can run only on ${only.metadata.name}, so they block its drain`,
      adviseChange(kubevirt, { section: "infra", at: ["nodePlacement"], value: {} }),
    ),
  ];
}
