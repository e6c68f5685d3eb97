/** Controller for prober pods and their certificates, which applies prober-plan.ts. It runs only in the leader. */
import { type OwnerReference } from "../../api/object-meta.ts";
import { type ProberSettings } from "../api/prober-settings.ts";
import { type ClusterNode } from "../../cluster/core/objects/cluster-objects.ts";
import { type ProbedGuest } from "../core/probing/probed-guest.ts";
import {
  countTry,
  listProberStates,
  planProbers,
  type ProberFacts,
  type ProberState,
  type ProberTries,
} from "../core/probing/prober-plan.ts";
import {
  encodeProberPod,
  listSecretOwners,
  listWantedProbers,
  PROBER_LABELS,
  PROBER_SECRET,
  type ProberPod,
  type WantedProber,
} from "../core/probing/prober-pod.ts";
import { type Cluster } from "../../platform/kube/cluster.ts";
import { hasKubeCode } from "../../platform/kube/kube-failure.ts";
import { Reflector } from "../../platform/kube/reflector.ts";
import { type Log } from "../../platform/telemetry/log.ts";
import { type Certificates } from "../../cluster/certificates/certificates.ts";
import { cachedKinds } from "../../cluster/informers/object-caches.ts";
import { type GivenProber, keepProber } from "./prober-transform.ts";
import { elapsedSince } from "../../lib/elapsed.ts";

export type ProberControllerOptions = {
  readonly cluster: Pick<Cluster, "listPages" | "watch" | "create" | "remove">;
  readonly certificates: Pick<Certificates, "keepLeaf">;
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
  readonly tries: Map<string, ProberTries>;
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
  #pods: Reflector<GivenProber, ProberPod> | undefined;

  /** `former` are the namespaces in which an earlier leader has probed. */
  constructor(options: ProberControllerOptions, former: Iterable<string>) {
    this.#options = options;
    for (const namespace of former) {
      this.#tenants.set(namespace, { tries: new Map() });
    }
  }

  /** True once the pod cache has synced. */
  get isSynced(): boolean {
    return this.#pods?.isSynced ?? false;
  }

  listStates(namespace: string, guests: readonly ProbedGuest[]): readonly ProberState[] {
    return listProberStates(this.#readFacts(namespace, guests));
  }

  /** Reconciles all namespaces. Never rejects: an error in one is logged, and the others continue. */
  async keep(guests: GuestsByNamespace): Promise<void> {
    const withPods = this.#pods?.list().map(({ metadata }) => metadata.namespace ?? "") ?? [];
    const namespaces = new Set([...guests.keys(), ...this.#tenants.keys()]);
    if (namespaces.size === 0) {
      return this.stop();
    }
    if (!this.#watchPods().isSynced) {
      return;
    }
    for (const namespace of new Set([...namespaces, ...withPods])) {
      await this.#keepNamespace(namespace, guests.get(namespace) ?? []).catch((error: unknown) => {
        this.#options.log.warn({ namespace, error }, "cannot reconcile the probers of a namespace");
      });
    }
  }

  async stop(): Promise<void> {
    const pods = this.#pods;
    this.#pods = undefined;
    await pods?.stop();
  }

  #watchPods(): Reflector<GivenProber, ProberPod> {
    const { cluster, log } = this.#options;
    const indexes = { namespace: ({ metadata }: ProberPod) => [metadata.namespace ?? ""] };
    this.#pods ??= new Reflector({
      cluster,
      kind: cachedKinds.pod,
      scope: { labelSelector },
      keep: keepProber,
      indexes,
      log,
    });
    this.#pods.start();
    return this.#pods;
  }

  #readFacts(namespace: string, guests: readonly ProbedGuest[]): ProberFacts {
    const { settings, findNode, nowMs } = this.#options;
    return {
      wanted: listWantedProbers(guests, settings),
      pods: this.#pods?.listBy("namespace", namespace) ?? [],
      tries: this.#tenants.get(namespace)?.tries ?? new Map<string, ProberTries>(),
      findNode,
      nowMs: nowMs(),
    };
  }

  async #keepNamespace(namespace: string, guests: readonly ProbedGuest[]): Promise<void> {
    if (!this.#options.isLeader()) {
      return;
    }
    const facts = this.#readFacts(namespace, guests);
    const { create, remove } = planProbers(facts);
    for (const pod of remove) {
      await this.#remove(pod);
    }
    const owners = listSecretOwners(guests);
    if (owners.length === 0) {
      return this.#leave(namespace);
    }
    const tenant = this.#tenants.get(namespace) ?? { tries: new Map<string, ProberTries>() };
    this.#tenants.set(namespace, tenant);
    [...tenant.tries.keys()]
      .filter((name) => !facts.wanted.some((each) => each.name === name))
      .forEach((name) => tenant.tries.delete(name));
    for (const wanted of create) {
      await this.#create(wanted, tenant, owners);
    }
    const { atMs = -Infinity, owners: before } = tenant.secret ?? {};
    if (before !== JSON.stringify(owners) || elapsedSince(atMs, facts.nowMs) >= SECRET_CHECK_MS) {
      await this.#keepSecret(namespace, tenant, owners);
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

  async #leave(namespace: string): Promise<void> {
    if (this.#tenants.has(namespace)) {
      await this.#options.cluster.remove({ kind: cachedKinds.secret, namespace, name: PROBER_SECRET });
      this.#tenants.delete(namespace);
    }
  }

  /** The Secret is read each time, because a pod whose owner is gone would be garbage collected. */
  async #create(wanted: WantedProber, tenant: Tenant, owners: readonly OwnerReference[]): Promise<void> {
    const { cluster, settings, nowMs, log } = this.#options;
    const { namespace, name, node } = wanted;
    const tries = countTry(tenant.tries.get(name), nowMs());
    try {
      const secretUid = await this.#keepSecret(namespace, tenant, owners);
      log.info({ namespace, name, node }, "creating a prober");
      await cluster.create(encodeProberPod(wanted, settings, secretUid), { fieldManager: "twinrun-operator" });
      tenant.tries.set(name, tries);
    } catch (error) {
      log.warn({ namespace, name, error }, "cannot create a prober");
      tenant.tries.set(name, { ...tries, refusal: sayRefusal(error) });
    }
  }

  #keepSecret(namespace: string, tenant: Tenant, owners: readonly OwnerReference[]): Promise<string> {
    const { certificates, nowMs } = this.#options;
    tenant.secret = { atMs: nowMs(), owners: JSON.stringify(owners) };
    const identity = { service: "prober", name: namespace } as const;
    return certificates.keepLeaf({ secret: PROBER_SECRET, namespace, owners, identity });
  }
}

/** Other errors can name addresses and files of the installation, which are not for tenants. */
function sayRefusal(error: unknown): string {
  const isVerdict = hasKubeCode(error, "Refused", "Forbidden", "AlreadyExists", "NotFound");
  return isVerdict && "says" in error.detail ? error.detail.says : "the operator's log has the error";
}
