/**
 * Controller for the chart value `snapshots.enabled`: creates what a chart cannot, because it is secret, random or known only in the
 * cluster. The vault's pod waits for its encryption key and the operator's restore key. Runs only on the leader.
 */
import { randomBytes } from "node:crypto";
import { API_VERSION, OPERATOR_FIELD_MANAGER } from "../../api/custom-resource.ts";
import { SNAPSHOT_POLICY, SNAPSHOT_TLS_SECRET } from "../../api/snapshot-vault.ts";
import { encodeData, MANAGED_LABELS } from "../../cluster/certificates/ca-secret.ts";
import { present } from "../../lib/assert.ts";
import { formatHostPort } from "../../lib/host-port.ts";
import { readText } from "../../lib/json-merge.ts";
import { kinds } from "../../platform/kube/cluster-reader.ts";
import type { Cluster } from "../../platform/kube/cluster.ts";
import type { KubeObject, ResourceKind } from "../../platform/kube/kube-object.ts";
import type { Log } from "../../platform/telemetry/log.ts";
import { sleep } from "../../platform/telemetry/sleep.ts";
import { VAULT_PORT } from "../core/wire/vault-wire.ts";
import type { RestoreKey } from "./restore-key.ts";

export type SnapshotVaultOptions = {
  readonly cluster: Pick<Cluster, "read" | "create" | "apply" | "patch">;
  readonly namespace: string;
  /** The Secret that the vault mounts as its encryption key. */
  readonly keySecret: string;
  readonly restoreKey: Pick<RestoreKey, "reconcile">;
  readonly log: Log;
};

const SERVICE = "twinrun-vault";
const CLAIM = "points-twinrun-vault-0";
const GENERATED_SECRET = "twinrun-vault-key";
const RESTORE_KEY_MAP = "twinrun-restore-key";
/** On the vault's claim, which lasts as long as the data: the Secret that the vault was last given. */
const KEY_ANNOTATION = "twinrun.dev/encryption-secret";
/** The chart has this ClusterRole only while snapshots are enabled. The DRPolicy and the ConfigMap are deleted with it. */
const OWNER = { apiVersion: "rbac.authorization.k8s.io/v1", kind: "ClusterRole", name: "twinrun-operator-snapshots" };
const OWNER_KIND = { apiVersion: OWNER.apiVersion, kind: OWNER.kind, plural: "clusterroles", namespaced: false };

type Owners = NonNullable<KubeObject["metadata"]["ownerReferences"]>;

const CHECK_MS = 30_000;
const RETRY_MS = 2_000;

export class SnapshotVault {
  readonly #options: SnapshotVaultOptions;
  /** A user-facing message while the encryption key is missing. */
  keyProblem: string | undefined;

  constructor(options: SnapshotVaultOptions) {
    this.#options = options;
  }

  /** Runs until the signal is aborted; never rejects. */
  async run(signal: AbortSignal): Promise<void> {
    while (!signal.aborted) {
      const isComplete = await this.reconcile().catch((error: unknown) => {
        this.#options.log.warn({ error }, "cannot set up snapshots; retrying");
        return false;
      });
      await sleep(isComplete ? CHECK_MS : RETRY_MS, signal);
    }
  }

  /** Returns false while something that it needs is still being created. */
  async reconcile(): Promise<boolean> {
    const claim = await this.#read(kinds.claim, CLAIM);
    if (claim === undefined) {
      return false;
    }
    this.keyProblem = await this.#ensureKey(claim);
    const owner = await this.#options.cluster.read({ kind: OWNER_KIND, name: OWNER.name });
    const owners = [{ ...OWNER, uid: present(owner?.metadata.uid, `ClusterRole ${OWNER.name} allows this request`) }];
    // The vault's pod waits for the ConfigMap, so the policy exists once that pod is ready. An earlier ConfigMap must not remain.
    return (await this.#applyPolicy(owners)) && this.#publishRestoreKey(owners);
  }

  /** Generates a key only for a volume that never had one, because a new key would not open its points. */
  async #ensureKey({ metadata }: KubeObject): Promise<string | undefined> {
    const { cluster, namespace, keySecret, log } = this.#options;
    const used = metadata.annotations?.[KEY_ANNOTATION];
    if ((await this.#read(kinds.secret, keySecret)) === undefined) {
      if (used !== undefined || keySecret !== GENERATED_SECRET) {
        return describeMissingKey(namespace, keySecret, used);
      }
      const data = encodeData({ key: randomBytes(48).toString("base64") });
      const secret = { apiVersion: "v1", kind: "Secret", metadata: this.#encodeMetadata(keySecret), data };
      await cluster.create(secret, { fieldManager: OPERATOR_FIELD_MANAGER });
      log.warn({}, `generated the key of all snapshots; back it up: ${formatBackupCommand(namespace)}`);
    }
    if (used !== keySecret) {
      const annotations = { [KEY_ANNOTATION]: keySecret };
      await cluster.patch({ kind: kinds.claim, namespace, name: CLAIM }, { metadata: { annotations } });
    }
    return undefined;
  }

  /** Owns only the target, so that an administrator can change the other fields. Agents use the host's DNS, hence the address. */
  async #applyPolicy(ownerReferences: Owners): Promise<boolean> {
    const { cluster } = this.#options;
    const host = readText(await this.#read(kinds.service, SERVICE), "spec", "clusterIP");
    if (host === undefined || (await this.#read(kinds.secret, SNAPSHOT_TLS_SECRET)) === undefined) {
      return false;
    }
    const metadata = { name: SNAPSHOT_POLICY, ownerReferences };
    const endpoint = formatHostPort({ host, port: VAULT_PORT });
    const spec = { target: { endpoint, credentialsSecretRef: { name: SNAPSHOT_TLS_SECRET } } };
    await cluster.apply({ apiVersion: API_VERSION, kind: "DRPolicy", metadata, spec }, OPERATOR_FIELD_MANAGER);
    return true;
  }

  /** A ConfigMap, because mounting the Secret would let the vault's node read the private key. */
  async #publishRestoreKey(ownerReferences: Owners): Promise<boolean> {
    const { cluster, restoreKey } = this.#options;
    const key = await restoreKey.reconcile();
    if (key !== undefined) {
      const metadata = { ...this.#encodeMetadata(RESTORE_KEY_MAP), ownerReferences };
      await cluster.apply({ apiVersion: "v1", kind: "ConfigMap", metadata, data: { key } }, OPERATOR_FIELD_MANAGER);
    }
    return key !== undefined;
  }

  #encodeMetadata(name: string): KubeObject["metadata"] {
    return { name, namespace: this.#options.namespace, labels: MANAGED_LABELS };
  }

  #read(kind: ResourceKind, name: string): Promise<KubeObject | undefined> {
    return this.#options.cluster.read({ kind, namespace: this.#options.namespace, name });
  }
}

const formatBackupCommand = (namespace: string): string =>
  `kubectl get secret ${GENERATED_SECRET} --namespace ${namespace} --output jsonpath='{.data.key}' | base64 -d > twinrun-vault.key`;

function describeMissingKey(namespace: string, secret: string, used = secret): string {
  const remedy =
    used === secret
      ? `restore it with kubectl create secret generic ${secret} --namespace ${namespace} --from-file=key=FILE`
      : `set the chart value vault.encryptionSecret=${used}, which the vault used last`;
  return `the vault's encryption key, Secret ${namespace}/${secret}, is missing, and a new key would open no snapshot: ${remedy}; see docs/guides/snapshots.md#encryption-key`;
}
