/** Controller for prober pods and their certificates, which applies prober-plan.ts. It runs only in the leader. */
import type { OwnerReference } from "../../api/object-meta.ts";
import type { ProberSettings } from "../api/prober-settings.ts";
import type { ClusterNode } from "../../cluster/core/objects/cluster-objects.ts";
import type { ProbedGuest } from "../core/probing/probed-guest.ts";
import {
  countProberAttempt,
  listProberStates,
  planProbers,
  type ProberPlanInput,
  type ProberState,
  type ProberAttempts,
} from "../core/probing/prober-plan.ts";
import {
  encodeProberPod,
  listSecretOwners,
  listDesiredProbers,
  PROBER_LABELS,
  PROBER_SECRET,
  type ProberPod,
  type DesiredProber,
} from "../core/probing/prober-pod.ts";
import type { Cluster } from "../../platform/kube/cluster.ts";
import { hasKubeCode } from "../../platform/kube/kube-failure.ts";
import { Reflector } from "../../platform/kube/reflector.ts";
import type { Log } from "../../platform/telemetry/log.ts";
import type { Certificates } from "../../cluster/certificates/certificates.ts";
import { cachedKinds } from "../../cluster/informers/object-caches.ts";
import { type RawProberPod, transformProberPod } from "./prober-transform.ts";
import { elapsedSince } from "../../lib/elapsed.ts";

export type ProberControllerOptions = {
  readonly cluster: Pick<Cluster, "listPages" | "watch" | "create" | "remove">;
  readonly certificates: Pick<Certificates, "reconcileLeaf">;
  readonly settings: ProberSettings;
  readonly findNode: (name: string) => ClusterNode | undefined;
  /** True only if this process is certain to be the leader now. */
  readonly isLeader: () => boolean;
  readonly nowMs: () => number;
  readonly log: Log;
};

/** The guests with probes, by their namespaces. */
export type GuestsByNamespace = ReadonlyMap<string, readonly ProbedGuest[]>;

type Tenant = {
  readonly attempts: Map<string, ProberAttempts>;
  /** Time and owners of the Secret's last reconciliation. */
  secret?: { readonly atMs: number; readonly owners: string };
};

const SECRET_CHECK_MS = 60_000;
const labelSelector = Object.entries(PROBER_LABELS)
  .map((label) => label.join("="))
  .join(",");

export class ProberController {
  readonly #options: ProberControllerOptions;
  /** The namespaces that have, or may still have, prober resources. */
  readonly #tenants = new Map<string, Tenant>();
  /** Pods are watched only while there is a tenant. */
  #pods: Reflector<RawProberPod, ProberPod> | undefined;

  /** `previousNamespaces` are the namespaces in which an earlier leader has probed. */
  constructor(options: ProberControllerOptions, previousNamespaces: Iterable<string>) {
    this.#options = options;
    for (const namespace of previousNamespaces) {
      this.#tenants.set(namespace, { attempts: new Map() });
    }
  }

  /** True once the pod cache has synced. */
  get isSynced(): boolean {
    return this.#pods?.isSynced ?? false;
  }

  listStates(namespace: string, guests: readonly ProbedGuest[]): readonly ProberState[] {
    return listProberStates(this.#readPlanInput(namespace, guests));
  }

  /** Reconciles all namespaces. Never rejects: an error in one is logged, and the others continue. */
  async reconcile(guests: GuestsByNamespace): Promise<void> {
    const withPods = this.#pods?.list().map(({ metadata }) => metadata.namespace ?? "") ?? [];
    const namespaces = new Set([...guests.keys(), ...this.#tenants.keys()]);
    if (namespaces.size === 0) {
      return this.stop();
    }
    if (!this.#watchPods().isSynced) {
      return;
    }
    for (const namespace of new Set([...namespaces, ...withPods])) {
      await this.#reconcileNamespace(namespace, guests.get(namespace) ?? []).catch((error: unknown) => {
        this.#options.log.warn({ namespace, error }, "cannot reconcile the probers of a namespace");
      });
    }
  }

  async stop(): Promise<void> {
    const pods = this.#pods;
    this.#pods = undefined;
    await pods?.stop();
  }

  #watchPods(): Reflector<RawProberPod, ProberPod> {
    const { cluster, log } = this.#options;
    const indexes = { namespace: ({ metadata }: ProberPod) => [metadata.namespace ?? ""] };
    this.#pods ??= new Reflector({
      cluster,
      kind: cachedKinds.pod,
      scope: { labelSelector },
      toEntry: transformProberPod,
      indexes,
      log,
    });
    this.#pods.start();
    return this.#pods;
  }

  #readPlanInput(namespace: string, guests: readonly ProbedGuest[]): ProberPlanInput {
    const { settings, findNode, nowMs } = this.#options;
    return {
      desired: listDesiredProbers(guests, settings, nowMs()),
      pods: this.#pods?.listBy("namespace", namespace) ?? [],
      attempts: this.#tenants.get(namespace)?.attempts ?? new Map<string, ProberAttempts>(),
      findNode,
      nowMs: nowMs(),
    };
  }

  async #reconcileNamespace(namespace: string, guests: readonly ProbedGuest[]): Promise<void> {
    if (!this.#options.isLeader()) {
      return;
    }
    const input = this.#readPlanInput(namespace, guests);
    const { create, remove } = planProbers(input);
    for (const pod of remove) {
      await this.#remove(pod);
    }
    const owners = listSecretOwners(guests);
    if (owners.length === 0) {
      return this.#cleanUp(namespace);
    }
    const tenant = this.#tenants.get(namespace) ?? { attempts: new Map<string, ProberAttempts>() };
    this.#tenants.set(namespace, tenant);
    [...tenant.attempts.keys()]
      .filter((name) => !input.desired.some((each) => each.name === name))
      .forEach((name) => tenant.attempts.delete(name));
    for (const desired of create) {
      await this.#create(desired, tenant, owners);
    }
    const { atMs = -Infinity, owners: before } = tenant.secret ?? {};
    if (before !== JSON.stringify(owners) || elapsedSince(atMs, input.nowMs) >= SECRET_CHECK_MS) {
      await this.#reconcileSecret(namespace, tenant, owners);
    }
  }

  /** A pod that cannot be removed must not keep the namespace's certificate from being renewed. */
  async #remove({ metadata: { namespace, name, uid } }: ProberPod): Promise<void> {
    const { cluster, log } = this.#options;
    log.info({ namespace, name }, "deleting a prober");
    await cluster.remove({ kind: cachedKinds.pod, namespace, name }, { uid }).catch((error: unknown) => {
      log.warn({ namespace, name, error }, "cannot delete a prober");
    });
  }

  async #cleanUp(namespace: string): Promise<void> {
    if (this.#tenants.has(namespace)) {
      await this.#options.cluster.remove({ kind: cachedKinds.secret, namespace, name: PROBER_SECRET });
      this.#tenants.delete(namespace);
    }
  }

  /** The Secret is read each time, because a pod whose owner is gone would be garbage collected. */
  async #create(desired: DesiredProber, tenant: Tenant, owners: readonly OwnerReference[]): Promise<void> {
    const { cluster, settings, nowMs, log } = this.#options;
    const { namespace, name, node } = desired;
    const attempts = countProberAttempt(tenant.attempts.get(name), nowMs());
    try {
      const secretUid = await this.#reconcileSecret(namespace, tenant, owners);
      log.info({ namespace, name, node }, "creating a prober");
      await cluster.create(encodeProberPod(desired, settings, secretUid), { fieldManager: "twinrun-operator" });
      tenant.attempts.set(name, attempts);
    } catch (error) {
      log.warn({ namespace, name, error }, "cannot create a prober");
      tenant.attempts.set(name, { ...attempts, refusal: formatRefusal(error) });
    }
  }

  #reconcileSecret(namespace: string, tenant: Tenant, owners: readonly OwnerReference[]): Promise<string> {
    const { certificates, nowMs } = this.#options;
    tenant.secret = { atMs: nowMs(), owners: JSON.stringify(owners) };
    const identity = { service: "prober", name: namespace } as const;
    return certificates.reconcileLeaf({ secret: PROBER_SECRET, namespace, owners, identity });
  }
}

/** Other errors can name addresses and files of the installation, which are not for tenants. */
function formatRefusal(error: unknown): string {
  const isRejection = hasKubeCode(error, "Refused", "Forbidden", "AlreadyExists", "NotFound");
  return isRejection && "says" in error.detail ? error.detail.says : "the operator's log has the error";
}
