/** VMI reconciler: launcher pods, launcher connections and status. */
import { createHash } from "node:crypto";
import type { Cluster } from "../../../../src/platform/kube/cluster.ts";
import { kindOf, type KubeObject, type ObjectRef } from "../../../../src/platform/kube/kube-object.ts";
import type { Caches } from "./controller.ts";
import { fillVolume, importedAnnotation } from "./data-volumes.ts";
import { attachHotplugVolumes } from "./hotplug-volumes.ts";
import { planLauncherPod, unpausedGate } from "./launcher-pod.ts";
import { type LauncherCommand, LauncherLink } from "./launcher-link.ts";
import { planMergePatch } from "./merge-patch.ts";
import { prepareNode } from "./node-setup.ts";
import type { LauncherProcess } from "./pod-processes.ts";
import type { Release } from "./release-reconciler.ts";
import { findLowestFrequency, isHintMissing } from "./topology-hints.ts";
import {
  type ClaimInfo,
  decideUnpausedGate,
  isFinal,
  isPodFinished,
  type LauncherPod,
  planVmiLabels,
  planVmiStatus,
} from "./vmi-status.ts";
import { claimNameOf, type Vmi, type VmiVolume } from "./vmi.ts";
import { listNetworkSelections } from "./interfaces.ts";
import { findStateClaim, needsStateClaim, planBackendClaim } from "./backend-storage.ts";

export type VmiReconcilerOptions = {
  readonly cluster: Cluster;
  readonly caches: Caches;
  readonly readRelease: () => Release;
  readonly images: Readonly<Record<string, string>>;
  readonly onChange: () => void;
};

const finalizer = "kubevirt.io/foregroundDeleteVirtualMachine";

const keyOf = ({ metadata }: Vmi): string => `${metadata.namespace}/${metadata.name}`;
const refOf = ({ metadata }: Vmi): ObjectRef => ({
  kind: kindOf("kubevirt.io/v1", "VirtualMachineInstance"),
  namespace: metadata.namespace,
  name: metadata.name,
});
const podRefOf = ({ metadata }: LauncherPod): ObjectRef => ({
  kind: kindOf("v1", "Pod"),
  namespace: metadata.namespace,
  name: metadata.name,
});

export class VmiReconciler {
  readonly #options: VmiReconcilerOptions;
  /** By the pod's uid. */
  readonly #links = new Map<string, LauncherLink>();
  /** Pod creation errors, by VMI uid. */
  readonly #errors = new Map<string, string>();

  constructor(options: VmiReconcilerOptions) {
    this.#options = options;
    options.caches.vmis.onChange(({ after }) => {
      const pod = after === undefined ? undefined : this.findPod(after);
      this.#links.get(pod?.metadata.uid ?? "")?.sync();
    });
  }

  stop(): void {
    for (const link of this.#links.values()) {
      link.stop();
    }
  }

  async send(vmi: Vmi, command: LauncherCommand): Promise<void> {
    const link = this.#links.get(this.findPod(vmi)?.metadata.uid ?? "");
    if (link === undefined) {
      throw new Error("VMI is not running");
    }
    await link.send(command);
  }

  /** An error in one VMI does not block the others. */
  async reconcile(): Promise<void> {
    const results = this.#options.caches.vmis.list().map((vmi) => this.#reconcileOne(vmi));
    const failed = (await Promise.allSettled(results)).find((result) => result.status === "rejected");
    this.#pruneLinks();
    if (failed !== undefined) {
      throw failed.reason;
    }
  }

  async #reconcileOne(vmi: Vmi & KubeObject): Promise<void> {
    const pod = this.findPod(vmi);
    if (vmi.metadata.deletionTimestamp !== undefined) {
      await this.#finalize(vmi, pod);
    } else if (pod === undefined && (vmi.status?.phase ?? "Pending") === "Pending" && this.#hasClaims(vmi)) {
      await this.#createPod(vmi);
    } else if (
      isFinal(vmi) &&
      pod !== undefined &&
      !isPodFinished(pod) &&
      pod.metadata.deletionTimestamp === undefined
    ) {
      await this.#options.cluster.remove(podRefOf(pod), { uid: pod.metadata.uid });
    }
    const link = pod === undefined ? undefined : this.#ensureLink(vmi, pod);
    await this.#report(vmi, pod, link);
  }

  findPod({ metadata }: Vmi): LauncherPod | undefined {
    return this.#options.caches.pods
      .list()
      .find((pod) => pod.metadata.labels?.["kubevirt.io/created-by"] === metadata.uid);
  }

  /** The pod's name is derived from the VMI, so repeated reconciles cannot create two pods. */
  async #createPod(vmi: Vmi): Promise<void> {
    const { cluster, caches, readRelease } = this.#options;
    if (isHintMissing(vmi)) {
      const tscFrequency = findLowestFrequency(caches.nodes.list(), caches.vmis.list());
      await cluster.patch(refOf(vmi), { status: { topologyHints: { tscFrequency } } });
      return;
    }
    const stateClaim = findStateClaim(vmi, caches.claims.list());
    if (stateClaim === undefined && needsStateClaim(vmi)) {
      await cluster.create(planBackendClaim(vmi) as KubeObject);
      return;
    }
    if (stateClaim !== undefined && !needsStateClaim(vmi)) {
      await cluster.remove({ ...refOf(vmi), kind: kindOf("v1", "PersistentVolumeClaim"), name: stateClaim });
      return;
    }
    try {
      await this.#requireAttachments(vmi);
      const bindingSidecars = await this.#readBindingSidecars();
      const claims = this.#findClaims(vmi);
      const suffix = createHash("sha256").update(vmi.metadata.uid).digest("hex").slice(0, 5);
      const { seccompConfiguration } = caches.kubevirts.list()[0]?.spec?.configuration ?? {};
      const pod = planLauncherPod(vmi, {
        launcherImage: readRelease().imageName,
        hasSeccomp: seccompConfiguration?.virtualMachineInstanceProfile?.customProfile?.runtimeDefaultProfile === true,
        suffix,
        bindingSidecars,
        claims,
        stateClaim,
      });
      await cluster.create(pod as KubeObject);
      this.#errors.delete(vmi.metadata.uid);
    } catch (cause) {
      this.#errors.set(vmi.metadata.uid, cause instanceof Error ? cause.message : String(cause));
      await this.#report(vmi, undefined, undefined);
      throw cause;
    }
  }

  /** Keeps the finalizer until the node reports that the pod has finished, however long the node is unreachable. */
  async #finalize(vmi: Vmi, pod: LauncherPod | undefined): Promise<void> {
    const { cluster } = this.#options;
    const others = (vmi.metadata.finalizers ?? []).filter((name) => name !== finalizer);
    if (pod === undefined || isPodFinished(pod)) {
      if (pod === undefined && (await this.#hasUnseenPod(vmi))) {
        return;
      }
      if (others.length !== (vmi.metadata.finalizers ?? []).length) {
        await cluster.patch(refOf(vmi), {
          metadata: { finalizers: others, resourceVersion: vmi.metadata.resourceVersion },
        });
      }
    } else if (pod.metadata.deletionTimestamp === undefined) {
      await cluster.remove(podRefOf(pod), { uid: pod.metadata.uid });
    }
  }

  /** Checks for a new pod that is not yet in the cache. KubeVirt uses controller expectations for this. */
  async #hasUnseenPod({ metadata }: Vmi): Promise<boolean> {
    const { items } = await this.#options.cluster.list(kindOf("v1", "Pod"), {
      namespace: metadata.namespace,
      labelSelector: `kubevirt.io/created-by=${metadata.uid}`,
    });
    return items.length > 0;
  }

  #ensureLink(vmi: Vmi, pod: LauncherPod): LauncherLink | undefined {
    const { uid } = pod.metadata;
    const known = this.#links.get(uid);
    if (known !== undefined || pod.spec.nodeName === undefined || isPodFinished(pod)) {
      return known;
    }
    const link = new LauncherLink({
      podUid: uid,
      readVmi: () => this.#options.caches.vmis.get(keyOf(vmi)),
      prepare: (now, launcher) => this.#prepare(now, launcher),
      attachVolumes: (now, launcher) => attachHotplugVolumes(this.#options, now, { pod, launcher }),
      onChange: this.#options.onChange,
    });
    this.#links.set(uid, link);
    return link;
  }

  async #prepare(vmi: Vmi, launcher: LauncherProcess): Promise<void> {
    for (const volume of vmi.spec.volumes ?? []) {
      await this.#fill(vmi, volume, launcher);
    }
    await prepareNode(vmi, launcher);
  }

  async #fill({ metadata: { namespace } }: Vmi, volume: VmiVolume, { pid }: LauncherProcess): Promise<void> {
    const { caches, cluster, images } = this.#options;
    const name = claimNameOf(volume);
    const dataVolume = name === undefined ? undefined : caches.dataVolumes.get(`${namespace}/${name}`);
    if (name === undefined || dataVolume === undefined) {
      return;
    }
    await fillVolume(volume.name, dataVolume, `/proc/${pid}/root`, images);
    const isKnown =
      caches.claims.get(`${namespace}/${name}`)?.metadata.annotations?.[importedAnnotation] === "Succeeded";
    if (!isKnown) {
      const ref = { kind: kindOf("v1", "PersistentVolumeClaim"), namespace, name };
      await cluster.patch(ref, { metadata: { annotations: { [importedAnnotation]: "Succeeded" } } });
    }
  }

  async #requireAttachments(vmi: Vmi): Promise<void> {
    const kind = kindOf("k8s.cni.cncf.io/v1", "NetworkAttachmentDefinition");
    for (const { namespace, name } of listNetworkSelections(vmi)) {
      if ((await this.#options.cluster.read({ kind, namespace, name })) === undefined) {
        throw new Error(`failed to locate network attachment definition ${namespace}/${name}`);
      }
    }
  }

  async #readBindingSidecars(): Promise<Map<string, string>> {
    type Kubevirt = KubeObject & {
      readonly spec?: {
        readonly configuration?: {
          readonly network?: { readonly binding?: Record<string, { sidecarImage?: string }> };
        };
      };
    };
    const kind = kindOf("kubevirt.io/v1", "KubeVirt");
    const [kubevirt] = (await this.#options.cluster.list<Kubevirt>(kind)).items;
    const bindings = Object.entries(kubevirt?.spec?.configuration?.network?.binding ?? {});
    return new Map(
      bindings.flatMap(([name, { sidecarImage }]) => (sidecarImage === undefined ? [] : [[name, sidecarImage]])),
    );
  }

  /** Patches the status only if it has changed. */
  async #report(vmi: Vmi, pod: LauncherPod | undefined, link: LauncherLink | undefined): Promise<void> {
    const { cluster } = this.#options;
    const { report } = link ?? {};
    const error = link?.error ?? this.#errors.get(vmi.metadata.uid);
    const now = new Date().toISOString().replace(/[.][0-9]+Z$/, "Z");
    const status = planVmiStatus({ vmi, pod, report, error, claims: this.#findClaims(vmi), now });
    const isNew = vmi.metadata.deletionTimestamp === undefined && vmi.metadata.finalizers?.includes(finalizer) !== true;
    const labels = planVmiLabels(vmi, status, this.#options.readRelease().imageName);
    const metadata = {
      ...(Object.keys(labels).length === 0 ? {} : { labels }),
      ...(isNew ? { finalizers: [...(vmi.metadata.finalizers ?? []), finalizer] } : {}),
    };
    const current = { status: vmi.status, metadata: pick(vmi.metadata, Object.keys(metadata)) };
    const patch = planMergePatch(current, { status, metadata });
    if (patch !== undefined) {
      await cluster.patch(refOf(vmi), patch);
    }
    if (pod !== undefined && !isPodFinished(pod)) {
      await this.#reportGate(pod, decideUnpausedGate(status));
    }
  }

  /** Updates the pod's readiness gate. */
  async #reportGate(pod: LauncherPod, status: "True" | "False"): Promise<void> {
    const conditions = pod.status?.conditions ?? [];
    if (pod.spec.nodeName === undefined || conditions.find(({ type }) => type === unpausedGate)?.status === status) {
      return;
    }
    const others = conditions.filter(({ type }) => type !== unpausedGate);
    const lastTransitionTime = new Date().toISOString().replace(/[.][0-9]+Z$/, "Z");
    const patch = {
      metadata: { resourceVersion: pod.metadata.resourceVersion },
      status: { conditions: [...others, { type: unpausedGate, status, lastTransitionTime }] },
    };
    await this.#options.cluster.patch(podRefOf(pod), patch, { subresource: "status" });
  }

  /** The volume modes are unknown until the claims exist. */
  #hasClaims(vmi: Vmi): boolean {
    const claims = this.#findClaims(vmi);
    return (vmi.spec.volumes ?? []).every((each) => claimNameOf(each) === undefined || claims.has(each.name));
  }

  #findClaims({ metadata, spec }: Vmi): Map<string, ClaimInfo> {
    const claims = new Map<string, ClaimInfo>();
    for (const volume of spec.volumes ?? []) {
      const claimName = claimNameOf(volume);
      const claim = this.#options.caches.claims.get(`${metadata.namespace}/${claimName ?? ""}`);
      if (claimName !== undefined && claim !== undefined) {
        const { resources, volumeMode = "Filesystem" } = claim.spec;
        claims.set(volume.name, { claimName, requests: resources.requests, volumeMode });
      }
    }
    return claims;
  }

  #pruneLinks(): void {
    const pods = new Set(this.#options.caches.pods.list().map(({ metadata }) => metadata.uid));
    for (const [uid, link] of this.#links) {
      if (!pods.has(uid)) {
        link.stop();
        this.#links.delete(uid);
      }
    }
  }
}

function pick(object: object, keys: readonly string[]): object {
  return Object.fromEntries(Object.entries(object).filter(([key]) => keys.includes(key)));
}
