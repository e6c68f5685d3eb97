/**
 * The CD pod: has the image of a claim as its standard input, so that the engine on its node can copy it. It mounts the claim
 * read-only, and has no token or port. The chart's policy cd-pods admits no other command.
 */
import type { Action, Observed } from "../../../cluster/core/guest/plan-types.ts";
import { encodeGuestMetadata } from "../../../cluster/core/guest/replica-template.ts";
import {
  type Claim,
  type ClusterObject,
  isTerminating,
  type LauncherPod,
} from "../../../cluster/core/objects/cluster-objects.ts";
import { encodeNodeAffinity } from "../../../cluster/core/objects/node-affinity.ts";
import { CONTAINER_SECURITY, VOLUME_POD_SECURITY } from "../../../cluster/core/objects/security-contexts.ts";
import type { GuestContext } from "../../../cluster/core/pair/pair-spec.ts";
import { sha256 } from "../../../lib/sha.ts";

export type CdPod = {
  readonly name: string;
  /** Undefined unless the pod runs, because an engine searches all processes for it every second. */
  readonly uid?: string | undefined;
  readonly actions: readonly Action[];
  /** Why it cannot read the claim, with the fix. */
  readonly failure?: string | undefined;
  /** What it waits for. */
  readonly delay?: string | undefined;
};

const PREFIX = "twinrun-cd-";
const DEVICE_PATH = "/dev/volume";
const RESOURCES = { cpu: "10m", memory: "32Mi" };

export const isCdPod = ({ metadata }: LauncherPod): boolean => metadata.name.startsWith(PREFIX);

const listCdPods = ({ launchers, protectedVm }: Observed<"launchers" | "protectedVm">): readonly LauncherPod[] =>
  launchers.filter((pod) => isCdPod(pod) && pod.metadata.namespace === protectedVm.metadata.namespace);

/** A pod has a reason once its kubelet has evicted or rejected it, and never runs again. */
const hasEnded = ({ status }: LauncherPod): boolean => status?.reason !== undefined;

export function planCdPod(context: GuestContext, claim: Claim, node: string): CdPod {
  const object = encodePod(context, claim, node);
  const { name } = object.metadata;
  const pod = listCdPods(context.observed).find(({ metadata }) => metadata.name === name);
  if (pod === undefined) {
    return { name, actions: [{ tag: "createObject", object }], failure: context.observed.refusal };
  }
  const { waiting, terminated } = pod.status?.containerStatuses?.[0]?.state ?? { waiting: {} };
  // The container ends at once if it cannot open the image.
  if ((terminated !== undefined || waiting?.reason === "CrashLoopBackOff") && !hasEnded(pod) && !isTerminating(pod)) {
    const failure = `claim ${claim.metadata.name} has no disk.img that user 107 may read; upload an ISO with kubectl twinrun import`;
    return { name, actions: [], failure };
  }
  return {
    name,
    uid: waiting === undefined ? pod.metadata.uid : undefined,
    actions: [],
    delay: waiting && [`waiting for pod ${name}`, pod.warning ?? waiting.message ?? []].flat().join(": "),
  };
}

export const planCdPodDeletions = (observed: Observed, needed: CdPod | undefined): readonly Action[] =>
  listCdPods(observed)
    .filter((pod) => (pod.metadata.name !== needed?.name || hasEnded(pod)) && !isTerminating(pod))
    .map(({ metadata: { namespace = "", name, uid } }) => ({
      tag: "deleteObject",
      kind: "Pod",
      name: { namespace, name },
      uid,
      reason: "no CD is read from it any more",
    }));

/** Another claim or node gives another name, so the name alone shows whether a pod is still the right one. */
function encodePod({ observed, source, identity }: GuestContext, claim: Claim, node: string): ClusterObject {
  const { labels, annotations } = encodeGuestMetadata(identity);
  const { name, uid } = observed.protectedVm.metadata;
  const isBlock = claim.spec?.volumeMode === "Block";
  return {
    apiVersion: "v1",
    kind: "Pod",
    metadata: {
      namespace: identity.namespace,
      name: PREFIX + sha256(`${identity.guest} ${claim.metadata.uid ?? ""} ${node}`).slice(0, 16),
      labels: { ...labels, "sidecar.istio.io/inject": "false" },
      annotations: { ...annotations, "linkerd.io/inject": "disabled" },
      // `kubectl drain` refuses to evict a pod without a controller.
      ownerReferences: [
        { apiVersion: "twinrun.dev/v1alpha1", kind: "ProtectedVM", name, uid: uid ?? "", controller: true },
      ],
    },
    spec: {
      automountServiceAccountToken: false,
      enableServiceLinks: false,
      // It never becomes ready, or a Service that selects the VM by its label would send clients here.
      readinessGates: [{ conditionType: "twinrun.dev/serves-clients" }],
      terminationGracePeriodSeconds: 1,
      affinity: encodeNodeAffinity([node]),
      tolerations: source.spec.tolerations ?? [],
      securityContext: VOLUME_POD_SECURITY,
      containers: [
        {
          name: "cd",
          image: observed.settings.cdImage,
          imagePullPolicy: "IfNotPresent",
          command: ["sh", "-c", `exec sleep infinity <${isBlock ? DEVICE_PATH : "/volume/disk.img"}`],
          resources: { requests: RESOURCES, limits: { ...RESOURCES, cpu: "100m" } },
          securityContext: CONTAINER_SECURITY,
          ...(isBlock
            ? { volumeDevices: [{ name: "cd", devicePath: DEVICE_PATH }] }
            : { volumeMounts: [{ name: "cd", mountPath: "/volume", readOnly: true }] }),
        },
      ],
      volumes: [{ name: "cd", persistentVolumeClaim: { claimName: claim.metadata.name, readOnly: true } }],
    },
  };
}
