/** Reads the addresses of nodes with one short-lived pod each, which also proves that they can get Twinrun's image. */
import { randomUUID } from "node:crypto";
import type { PodView } from "../../../cluster/core/objects/pod-views.ts";
import { CliFailure } from "../../../lib/cli-failure.ts";
import { type Json, readObjects, readText } from "../../../lib/json-merge.ts";
import { hasKubeCode } from "../../../platform/kube/kube-failure.ts";
import type { KubeObject } from "../../../platform/kube/kube-object.ts";
import type { InterfaceAddress } from "../../core/install-links.ts";
import { waitUntil } from "../shell/follow.ts";
import { PodWatch } from "../shell/pod-watch.ts";
import { kinds, listObjects, type Session } from "../shell/session.ts";

const LABEL = "app.kubernetes.io/instance";
const IMAGE_ERRORS = ["ErrImagePull", "ImagePullBackOff", "ErrImageNeverPull", "InvalidImageName"];

/** Node.js lists only interfaces with a carrier. A termination message has 4 KiB, so unusable addresses are left out. */
const PROGRAM = `
const lines = Object.entries(os.networkInterfaces()).flatMap(([device, addresses]) =>
  addresses.filter(({ internal, scopeid }) => !internal && !scopeid).map(({ cidr }) => device + " " + cidr));
fs.writeFileSync("/dev/termination-log", lines.join("\\n"));`;

type AddressQuery = {
  readonly nodes: readonly string[];
  readonly namespace: string;
  /** The agents' pod spec. */
  readonly agent: Json;
};

function encodeProbe({ namespace, agent }: AddressQuery, id: string, index: number, nodeName: string): KubeObject {
  const [{ image, imagePullPolicy } = {}] = readObjects(agent, "containers");
  const securityContext = {
    runAsNonRoot: true,
    allowPrivilegeEscalation: false,
    readOnlyRootFilesystem: true,
    capabilities: { drop: ["ALL"] },
  };
  const spec = {
    nodeName,
    hostNetwork: true,
    restartPolicy: "Never",
    automountServiceAccountToken: false,
    tolerations: [{ operator: "Exists" }],
    imagePullSecrets: agent["imagePullSecrets"],
    containers: [{ name: "addresses", image, imagePullPolicy, args: ["--eval", PROGRAM], securityContext }],
  };
  const metadata = { name: `${id}-${index}`, namespace, labels: { [LABEL]: id } };
  return { apiVersion: "v1", kind: "Pod", metadata, spec } as KubeObject;
}

/** Returns the addresses by node. The pods are deleted also after a failure or ^C. */
export async function readNodeAddresses(
  session: Session,
  request: AddressQuery,
): Promise<ReadonlyMap<string, readonly InterfaceAddress[]>> {
  const { cluster, call } = session;
  const { nodes, namespace } = request;
  const id = `twinrun-install-${randomUUID().slice(0, 8)}`;
  const probes = nodes.map((node, index) => encodeProbe(request, id, index, node));
  const found = new Map<string, readonly InterfaceAddress[]>();
  const watch = new PodWatch(session, "Nothing has been changed. Fix the cause, and repeat the command.");
  const poll = async () => {
    const pods = await listObjects<PodView>(session, kinds.pod, { namespace, labelSelector: `${LABEL}=${id}` });
    for (const pod of pods) {
      const addresses = readResult(pod);
      if (addresses !== undefined) {
        found.set(readText(pod, "spec", "nodeName") ?? "", addresses);
      }
    }
    await watch.check({ namespace, pods, controllers: [] });
    const pending = nodes.filter((node) => !found.has(node));
    return { tag: pending.length === 0 ? "done" : "waiting", message: `checking ${pending.join(", ")}` } as const;
  };
  try {
    for (const probe of probes) {
      await cluster.create(probe, call).catch(explainPodSecurity(namespace));
    }
    await watch.explain(waitUntil(session, { timeoutHint: "check that these nodes can start pods", poll }));
    return found;
  } finally {
    const remove = ({ metadata: { name } }: KubeObject): Promise<void> =>
      cluster.remove({ kind: kinds.pod, namespace, name }, { gracePeriodSeconds: 0, timeoutMs: call.timeoutMs });
    // A pod that remains has ended and uses nothing. An error here would hide the one that matters.
    await Promise.allSettled(probes.map(remove));
  }
}

/** Undefined while the pod has not ended. */
function readResult(pod: KubeObject): readonly InterfaceAddress[] | undefined {
  const node = readText(pod, "spec", "nodeName") ?? "";
  const [{ state } = {}] = readObjects(pod, "status", "containerStatuses");
  if (IMAGE_ERRORS.includes(readText(state, "waiting", "reason") ?? "")) {
    const image = readText(readObjects(pod, "spec", "containers")[0], "image") ?? "";
    const remedy = "run the bundle's load.sh on that node, or set image.repository and imagePullSecrets in --values";
    throw new CliFailure("Refused", `${node} cannot get the image ${image}: ${remedy}`);
  }
  const phase = readText(pod, "status", "phase");
  if (phase === "Failed") {
    const cause = readText(pod, "status", "message") ?? JSON.stringify(state);
    throw new CliFailure("Failed", `Twinrun's image does not run on ${node}: ${cause}`);
  }
  const lines = (readText(state, "terminated", "message") ?? "").matchAll(/^(\S+) (\S+)$/gm);
  return phase === "Succeeded" ? [...lines].map(([, device = "", cidr = ""]) => ({ device, cidr })) : undefined;
}

function explainPodSecurity(namespace: string): (error: unknown) => never {
  return (error) => {
    if (hasKubeCode(error, "Forbidden") && error.message.includes("violates PodSecurity")) {
      const remedy = `kubectl label namespace ${namespace} pod-security.kubernetes.io/enforce=privileged --overwrite`;
      throw new CliFailure("Refused", `the namespace ${namespace} does not allow the agents' privileges: ${remedy}`);
    }
    throw error;
  };
}
