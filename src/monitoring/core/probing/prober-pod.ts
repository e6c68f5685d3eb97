/**
 * Prober pods: one for each namespace, network and node that has a side of a guest with probes.
 *
 * They run in the tenant's namespace, so a probe reaches only what the tenant can reach, and credentials stay in their
 * namespace. The pods are owned by the Secret with the probers' certificate, and the Secret by the ProtectedVMs. So
 * everything is garbage collected with the last of them, and `kubectl drain` finds a controller. The chart's policy
 * prober-pods.yaml rejects other specs.
 */
import { listProbeSecrets } from "../../../api/monitoring.ts";
import type { ObjectMeta, OwnerReference } from "../../../api/object-meta.ts";
import { CONTAINER_SECURITY } from "../../../cluster/core/objects/security-contexts.ts";
import { PROBER_PORT } from "../../api/prober-protocol.ts";
import type { ProberSettings } from "../../api/prober-settings.ts";
import type { Json } from "../../../lib/json-merge.ts";
import { sha256 } from "../../../lib/sha.ts";
import type { ClusterObject } from "../../../cluster/core/objects/cluster-objects.ts";
import type { ProbedGuest } from "./probed-guest.ts";

export const PROBER_SECRET = "twinrun-prober-tls";
export const PROBER_PREFIX = "twinrun-prober-";
export const PROBER_LABELS = { "app.kubernetes.io/name": "twinrun", "app.kubernetes.io/component": "prober" };
/** Hash of the pod's immutable fields. */
export const SPEC_HASH_ANNOTATION = "twinrun.dev/recipe";

/** Cached fields of a pod with prober labels. A tenant can write all of them. */
export type ProberPod = {
  readonly metadata: ObjectMeta;
  readonly specHash: string | undefined;
  readonly hasEnded: boolean;
  /** The address on the pod network, while the pod is ready. */
  readonly host: string | undefined;
  /** The pod's address by NAMESPACE/NAME of each attachment in which it has one; undefined if Multus reports nothing. */
  readonly addresses: Readonly<Record<string, string>> | undefined;
  /** The kubelet's reason that the pod is not running. */
  readonly error: string | undefined;
};

export type DesiredProber = {
  readonly namespace: string;
  readonly name: string;
  readonly node: string;
  readonly attachment: string | undefined;
  /** The Secrets of all guests in the network, so that any of its probers can take over any of them. */
  readonly secrets: readonly string[];
  readonly tolerations: readonly Json[];
  readonly specHash: string;
  /** The last time at which the node's pods have lost their ports; 0 if they never have. */
  readonly portsLostAtMs: number;
};

/** `guests` are those of one namespace. */
export function listDesiredProbers(
  guests: readonly ProbedGuest[],
  settings: ProberSettings,
  nowMs: number,
): readonly DesiredProber[] {
  const connected = guests.filter(({ network }) => network !== undefined);
  return [...Map.groupBy(connected, ({ network }) => network?.attachment)].flatMap(([attachment, members]) => {
    const secrets = [...new Set(members.flatMap(listCredentials))].sort();
    const specHash = sha256(JSON.stringify([encodeProberSpec(settings, secrets), attachment])).slice(0, 16);
    const tolerations = new Map(members.flatMap((each) => each.tolerations).map((one) => [JSON.stringify(one), one]));
    // A fault from the future would outdate each new pod too.
    const lostPorts = members.flatMap((each) => each.lostPorts).filter(({ lastAt }) => Date.parse(lastAt) <= nowMs);
    return [...new Set(members.flatMap(({ nodes }) => nodes))].sort().map((node) => ({
      namespace: members[0]?.namespace ?? "",
      name: PROBER_PREFIX + sha256(`${node} ${attachment ?? ""}`).slice(0, 10),
      node,
      attachment,
      secrets,
      tolerations: [...tolerations.values()],
      specHash,
      portsLostAtMs: Math.max(0, ...lostPorts.flatMap((each) => (each.node === node ? Date.parse(each.lastAt) : []))),
    }));
  });
}

const listCredentials = ({ spec }: ProbedGuest): readonly string[] => listProbeSecrets(spec.probes);

/** One owner is enough to retain the Secret, and the operator adds others when these are deleted. */
const OWNERS_MAX = 8;

/** Lists the owners of a namespace's Secret, given the guests of that namespace. */
export const listSecretOwners = (guests: readonly ProbedGuest[]): readonly OwnerReference[] =>
  guests
    .filter(({ nodes }) => nodes.length > 0)
    .map(({ name, uid }) => ({ apiVersion: "twinrun.dev/v1alpha1", kind: "ProtectedVM", name, uid }))
    .sort((one, other) => (one.name < other.name ? -1 : 1))
    .slice(0, OWNERS_MAX);

/** The pod is bound to its node without the scheduler, so only taints that evict need the tolerations of the guests. */
export function encodeProberPod(desired: DesiredProber, settings: ProberSettings, secretUid: string): ClusterObject {
  const { namespace, name, node, attachment, secrets, tolerations, specHash } = desired;
  const [networkNamespace, network] = attachment?.split("/") ?? [];
  const networks = JSON.stringify([{ name: network, namespace: networkNamespace }]);
  return {
    apiVersion: "v1",
    kind: "Pod",
    metadata: {
      namespace,
      name,
      // A service mesh proxy would accept connections instead of the guest.
      labels: { ...PROBER_LABELS, "sidecar.istio.io/inject": "false", "istio.io/dataplane-mode": "none" },
      annotations: {
        [SPEC_HASH_ANNOTATION]: specHash,
        "linkerd.io/inject": "disabled",
        "cluster-autoscaler.kubernetes.io/safe-to-evict": "true",
        ...(attachment === undefined ? {} : { "k8s.v1.cni.cncf.io/networks": networks }),
      },
      ownerReferences: [{ apiVersion: "v1", kind: "Secret", name: PROBER_SECRET, uid: secretUid, controller: true }],
    },
    spec: { ...encodeProberSpec(settings, secrets), nodeName: node, tolerations },
  };
}

const TLS_DIRECTORY = "/etc/twinrun/tls";
const CREDENTIALS_DIRECTORY = "/etc/twinrun/credentials";

/** There is no emptyDir, because `kubectl drain` refuses to evict a pod that has one. */
function encodeProberSpec(settings: ProberSettings, secrets: readonly string[]): Json {
  const sources = secrets.map((name) => ({
    secret: { name, optional: true, items: ["username", "password"].map((key) => ({ key, path: `${name}/${key}` })) },
  }));
  return {
    automountServiceAccountToken: false,
    enableServiceLinks: false,
    terminationGracePeriodSeconds: 2,
    imagePullSecrets: settings.pullSecrets.map((name) => ({ name })),
    securityContext: settings.securityContext,
    containers: [encodeProberContainer(settings)],
    volumes: [
      { name: "tls", secret: { secretName: PROBER_SECRET, defaultMode: 0o440 } },
      { name: "credentials", projected: { sources, defaultMode: 0o440 } },
    ],
  };
}

const encodeProberContainer = ({ image, pullPolicy, resources }: ProberSettings): Json => ({
  name: "prober",
  image,
  imagePullPolicy: pullPolicy,
  command: ["node", "--max-semi-space-size=1", "src/main/prober.ts"],
  args: [
    // The prober does not listen in the guests' network.
    ...["--listen", `[$(POD_IP)]:${PROBER_PORT}`],
    ...["--cert", `${TLS_DIRECTORY}/tls.crt`, "--key", `${TLS_DIRECTORY}/tls.key`, "--ca", `${TLS_DIRECTORY}/ca.crt`],
    ...["--credentials", CREDENTIALS_DIRECTORY],
  ],
  env: [{ name: "POD_IP", valueFrom: { fieldRef: { fieldPath: "status.podIP" } } }],
  ports: [{ name: "orders", containerPort: PROBER_PORT }],
  startupProbe: { tcpSocket: { port: PROBER_PORT }, periodSeconds: 2, failureThreshold: 150 },
  terminationMessagePolicy: "FallbackToLogsOnError",
  resources,
  securityContext: CONTAINER_SECURITY,
  volumeMounts: [
    { name: "tls", mountPath: TLS_DIRECTORY, readOnly: true },
    { name: "credentials", mountPath: CREDENTIALS_DIRECTORY, readOnly: true },
  ],
});
