/**
 * Routes the Services of VMs on the pod network to the running replica. The leader runs this with a queue of its own, so that a
 * failover does not wait for the reconciliation of other VMs.
 */
import type { GuestPair } from "../../api/guest-pair.ts";
import { hasPodNetwork } from "../../api/network-blockers.ts";
import { virtualMachineNameOf } from "../../api/recover-from.ts";
import { CREATED_BY_LABEL, GUEST_LABEL, TRIAL_LABEL, vmiAnnotations } from "../../api/vmi-contract.ts";
import { findCondition, isFinal, type Vmi } from "../../cluster/core/objects/cluster-objects.ts";
import { cachedKinds, type ObjectCaches, type StoredVm } from "../../cluster/informers/object-caches.ts";
import { diffJson, type Json, readObject, readObjects, readText } from "../../lib/json-merge.ts";
import type { Cluster } from "../../platform/kube/cluster.ts";
import { hasKubeCode } from "../../platform/kube/kube-failure.ts";
import { keyOf, kindOf, type KubeObject } from "../../platform/kube/kube-object.ts";
import type { Leadership } from "../../platform/kube/leader-election.ts";
import { type Change, Reflector } from "../../platform/kube/reflector.ts";
import { WorkQueue } from "../../platform/kube/work-queue.ts";
import { monotonicMs } from "../../platform/telemetry/clock.ts";
import type { Log } from "../../platform/telemetry/log.ts";
import {
  planReplicaLabels,
  type ReplicaPod,
  type ReplicaRouting,
  STANDBY_ANNOTATION,
  UNPAUSED_GATE,
  WITHHELD_ANNOTATION,
} from "./core/replica-labels.ts";
import {
  type ExposedVm,
  type LabelSet,
  planServiceOwners,
  planServiceSelector,
  type SelectingService,
  sharedLabelOf,
} from "./core/service-selectors.ts";

export type ServiceRouterOptions = {
  readonly cluster: Pick<Cluster, "listPages" | "watch" | "patch">;
  readonly caches: Pick<ObjectCaches, "pairs" | "protectedVms" | "machines" | "vmis">;
  /** The namespace of the GuestPairs. */
  readonly namespace: string;
  readonly leadership: Leadership;
  readonly log: Log;
};

type Named = Pick<KubeObject, "metadata">;

const serviceKind = kindOf("v1", "Service");
/** Limits the rate of writes if another controller reverts them. */
const BATCH_MS = 100;
const BACKOFF = { firstMs: 200, maxMs: 5_000 };
/** virt-handler normally removes the condition Paused well within this time. It cannot while no virt-api is running. */
const GATE_WAIT_MS = 5_000;
const GATE_RECHECK_MS = 500;

export class ServiceRouter {
  readonly #options: ServiceRouterOptions;
  readonly #pods: Reflector<KubeObject, ReplicaPod>;
  readonly #services: Reflector<KubeObject, SelectingService>;
  readonly #queue: WorkQueue;
  /** Since when a pod that has taken over waits for its readiness gate, by the pod's key. */
  readonly #gateWaits = new Map<string, number>();

  constructor(options: ServiceRouterOptions) {
    const { cluster, log } = options;
    this.#options = options;
    this.#pods = new Reflector<KubeObject, ReplicaPod>({
      cluster,
      kind: cachedKinds.pod,
      scope: { labelSelector: `${GUEST_LABEL},kubevirt.io=virt-launcher` },
      toEntry: trimPod,
      indexes: { guest: listGuests, namespace: listNamespaces },
      log,
    });
    this.#services = new Reflector<KubeObject, SelectingService>({
      cluster,
      kind: serviceKind,
      toEntry: trimService,
      indexes: { namespace: listNamespaces },
      log,
    });
    this.#queue = new WorkQueue({ work: (guest) => this.#route(guest), workerCount: 8, backoff: BACKOFF, log });
  }

  /** Runs until the leadership ends. */
  async run(): Promise<void> {
    const { signal } = this.#options.leadership;
    if (signal.aborted) {
      return;
    }
    const ended = new Promise((resolve) => {
      signal.addEventListener("abort", resolve);
    });
    const subscriptions = this.#subscribe();
    this.#pods.start();
    this.#services.start();
    await Promise.race([Promise.all([this.#pods.synced(), this.#services.synced()]), ended]);
    this.#queue.start();
    await ended;
    subscriptions.forEach((unsubscribe) => {
      unsubscribe();
    });
    await Promise.all([this.#queue.stop(), this.#pods.stop(), this.#services.stop()]);
  }

  #subscribe(): readonly (() => void)[] {
    const { pairs, vmis } = this.#options.caches;
    const enqueue =
      (listKeys: (object: Named) => readonly string[], afterMs: number) =>
      ({ before, after }: Change<Named>): void => {
        for (const guest of [after ?? before ?? []].flat().flatMap(listKeys)) {
          this.#queue.add(guest, afterMs);
        }
      };
    const listNeighbors = ({ metadata }: Named): readonly string[] =>
      this.#pods.listBy("namespace", metadata.namespace ?? "").flatMap(listGuests);
    for (const { metadata } of pairs.list()) {
      this.#queue.add(metadata.name);
    }
    return [
      pairs.onChange(enqueue(({ metadata }) => [metadata.name], 0)),
      vmis.onChange(enqueue(listGuests, 0)),
      this.#pods.onChange(enqueue(listGuests, BATCH_MS)),
      this.#pods.onChange(({ key, after }) => {
        if (after === undefined) {
          this.#gateWaits.delete(key);
        }
      }),
      this.#services.onChange(enqueue(listNeighbors, BATCH_MS)),
    ];
  }

  async #route(guest: string): Promise<number | undefined> {
    if (!this.#options.leadership.isCertain()) {
      return BACKOFF.firstMs;
    }
    for (const result of await Promise.allSettled(this.#startWrites(guest))) {
      // After a conflict the watch delivers the newer object, which starts another pass.
      if (result.status === "rejected" && !hasKubeCode(result.reason, "Conflict", "NotFound", "Aborted")) {
        throw result.reason;
      }
    }
    return undefined;
  }

  #startWrites(guest: string): readonly Promise<void>[] {
    const { caches } = this.#options;
    const pair = caches.pairs.get(keyOf({ namespace: this.#options.namespace, name: guest }));
    // A trial's pod must not get the label by which Services select the VM.
    const pods = this.#pods.listBy("guest", guest).filter(({ metadata }) => !(TRIAL_LABEL in (metadata.labels ?? {})));
    if (pair === undefined) {
      return pods.map((pod) => this.#labelPod(pod, { pair, sharedLabel: {}, selectors: [], hasEnded: false }));
    }
    const protectedVm = caches.protectedVms.get(pair.metadata.annotations?.[vmiAnnotations.protectedVm] ?? "");
    if (protectedVm === undefined) {
      return [];
    }
    const { namespace = "" } = protectedVm.metadata;
    const vm = this.#describeVm(pair, protectedVm);
    const vmis = caches.vmis.listBy("guest", guest);
    const services = this.#services.listBy("namespace", namespace);
    const selectors = services.map((service) => planServiceSelector(vm, service));
    const routed = vmis.some(({ spec }) => hasPodNetwork(spec))
      ? pods.filter(({ metadata }) => metadata.namespace === namespace)
      : [];
    return [
      ...routed.map((pod) => {
        const vmi = vmis.find(({ metadata }) => metadata.uid === pod.metadata.labels?.[CREATED_BY_LABEL]);
        const hasEnded = vmi !== undefined && isFinal(vmi);
        const keepsGateClosed = this.#keepsGateClosed(pod, vmi);
        return this.#labelPod(pod, { pair, sharedLabel: sharedLabelOf(vm), selectors, hasEnded, keepsGateClosed });
      }),
      ...services.map((service) => this.#retarget(vm, service, routed.length > 0)),
    ];
  }

  #keepsGateClosed({ metadata }: ReplicaPod, vmi: Vmi | undefined): boolean {
    const waitedMs = monotonicMs() - (this.#gateWaits.get(keyOf(metadata)) ?? Infinity);
    return vmi !== undefined && findCondition(vmi, "Paused")?.status === "True" && waitedMs < GATE_WAIT_MS;
  }

  #awaitGate(pod: ReplicaPod): void {
    const key = keyOf(pod.metadata);
    this.#gateWaits.set(key, this.#gateWaits.get(key) ?? monotonicMs());
    listGuests(pod).forEach((guest) => this.#queue.add(guest, GATE_RECHECK_MS));
  }

  #describeVm({ spec }: GuestPair, protectedVm: StoredVm): ExposedVm {
    const { namespace } = protectedVm.metadata;
    const machine = virtualMachineNameOf(protectedVm);
    const adopted = this.#options.caches.machines.get(keyOf({ namespace, name: machine ?? "" }));
    const { name, uid = "" } = (adopted ?? protectedVm).metadata;
    const { apiVersion, kind } = adopted === undefined ? cachedKinds.protectedVm : cachedKinds.machine;
    const replicas = spec.sides.map(({ vmi }) => vmi.name);
    const vmis = this.#options.caches.vmis.listBy("guest", spec.guest);
    const hostnames = vmis.flatMap((vmi) => readText(vmi.spec, "hostname") ?? []);
    return { guest: spec.guest, machine, replicas, hostnames, owner: { apiVersion, kind, name, uid } };
  }

  /** The owner changes before there are replicas, because an adoption may restart the VM and so delete its VMI. */
  async #retarget(vm: ExposedVm, service: SelectingService, hasPods: boolean): Promise<void> {
    const { cluster, leadership, log } = this.#options;
    const { namespace, name, resourceVersion } = service.metadata;
    const ownerReferences = planServiceOwners(vm, service);
    const selector = hasPods ? diffJson(service.selector, planServiceSelector(vm, service)) : {};
    if (ownerReferences !== service.metadata.ownerReferences || Object.keys(selector).length > 0) {
      const patch = { metadata: { resourceVersion, ownerReferences }, spec: { selector } };
      await cluster.patch({ kind: serviceKind, namespace, name }, patch, { signal: leadership.signal });
      log.info({ namespace, name, guest: vm.guest }, "changed a Service from one replica to its VM");
    }
  }

  async #labelPod(pod: ReplicaPod, routing: ReplicaRouting): Promise<void> {
    const { cluster, leadership, log } = this.#options;
    const { namespace, name, resourceVersion } = pod.metadata;
    const { patch, hasTakenOver, awaitsGate } = planReplicaLabels(pod, routing);
    if (awaitsGate === true) {
      this.#awaitGate(pod);
    }
    if (Object.keys(patch).length === 0) {
      return;
    }
    const ref = { kind: cachedKinds.pod, namespace, name };
    const { signal } = leadership;
    const patched = await cluster.patch(ref, { metadata: { ...patch, resourceVersion } }, { signal });
    log.info({ namespace, name, patch }, "updated a replica's pod for the VM's Services");
    // virt-controller opens the gate too, but its leader may have died with the node.
    if (hasTakenOver && readCondition(patched, UNPAUSED_GATE) === "False") {
      await cluster.patch(ref, encodeOpenGate(patched), { signal, subresource: "status" });
    }
  }
}

function encodeOpenGate(pod: KubeObject): Json {
  const others = readObjects(pod, "status", "conditions").filter(({ type }) => type !== UNPAUSED_GATE);
  const gate = {
    type: UNPAUSED_GATE,
    status: "True",
    reason: "NotPaused",
    lastTransitionTime: new Date().toISOString(),
  };
  return { metadata: { resourceVersion: pod.metadata.resourceVersion }, status: { conditions: [...others, gate] } };
}

const listGuests = ({ metadata }: Named): readonly string[] => [metadata.labels?.[GUEST_LABEL] ?? []].flat();

const listNamespaces = ({ metadata }: Named): readonly string[] => [metadata.namespace ?? ""];

const readCondition = (pod: KubeObject, conditionType: string): unknown =>
  readObjects(pod, "status", "conditions").find(({ type }) => type === conditionType)?.["status"];

function trimPod(pod: KubeObject): ReplicaPod {
  const { namespace, name, resourceVersion, labels, annotations = {} } = pod.metadata;
  const own = Object.entries(annotations).filter(([key]) => [WITHHELD_ANNOTATION, STANDBY_ANNOTATION].includes(key));
  return {
    metadata: { namespace, name, resourceVersion, labels, annotations: Object.fromEntries(own) },
    node: readText(pod, "spec", "nodeName"),
    isPaused: readCondition(pod, UNPAUSED_GATE) === "False" && readCondition(pod, "Ready") !== "True",
  };
}

function trimService(service: KubeObject): SelectingService {
  const { namespace, name, resourceVersion, ownerReferences } = service.metadata;
  const selector = readObject(service, "spec", "selector") as LabelSet;
  return { metadata: { namespace, name, resourceVersion, ownerReferences }, selector };
}
