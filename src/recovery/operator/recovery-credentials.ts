/**
 * Client certificates for vaults. Each DRPolicy names a user-provided Secret. The usable ones are copied into one
 * Secret that is mounted into the agents' pods (api/recovery-credentials.ts), because agents may not read Secrets.
 */
import { CREDENTIAL_ENTRIES, credentialFileName, RECOVERY_CREDENTIALS_SECRET } from "../../api/recovery-credentials.ts";
import { FAILBACK_SECRET } from "../../api/failback.ts";
import { FAILBACK_POLICY } from "../../api/failback-policy.ts";
import type { DrPolicy } from "../../api/dr-policy.ts";
import { SNAPSHOT_POLICY } from "../../api/snapshot-vault.ts";
import type { PolicyCredentials } from "../core/plan/dr-policy-status.ts";
import type { Cluster } from "../../platform/kube/cluster.ts";
import type { KubeObject } from "../../platform/kube/kube-object.ts";
import { encodeData, MANAGED_LABELS, readSecretText, type SecretObject } from "../../cluster/certificates/ca-secret.ts";
import { cachedKinds } from "../../cluster/informers/object-caches.ts";
import type { RestoreKey } from "./restore-key.ts";
import { validateSiteCredentials } from "./site-secret.ts";
import type { SnapshotVault } from "./snapshot-vault.ts";
import { OPERATOR_FIELD_MANAGER } from "../../api/custom-resource.ts";
import { elapsedSince } from "../../lib/elapsed.ts";

export type RecoveryCredentialsOptions = {
  readonly cluster: Pick<Cluster, "read" | "apply">;
  /** The namespace of the installation, which also holds the Secrets of DRPolicies. */
  readonly namespace: string;
  /** Whether this site has a vault for failbacks. Their certificate is handled like a DRPolicy's. */
  readonly hasVault?: boolean | undefined;
  readonly restoreKey?: Pick<RestoreKey, "reconcile"> | undefined;
  readonly snapshotVault?: Pick<SnapshotVault, "keyProblem"> | undefined;
  /** Whether this process certainly leads at this moment. */
  readonly isLeader: () => boolean;
  readonly nowMs: () => number;
};

type Found = ReadonlyMap<string, PolicyCredentials>;
type PolicyNames = Pick<DrPolicy, "metadata" | "spec">;

/** Secrets are polled at this interval, because nothing reports a change to them. */
const CHECK_MS = 30_000;
/** While a Secret is unusable the interval is shorter, because a user may be fixing it. */
const CHECK_BAD_MS = 5_000;

export class RecoveryCredentials {
  readonly #options: RecoveryCredentialsOptions;
  #last: { readonly desired: string; readonly atMs: number; readonly found: Found } | undefined;
  /** The content of the shared Secret; undefined before the first read. */
  #stored: string | undefined;

  constructor(options: RecoveryCredentialsOptions) {
    this.#options = options;
  }

  /** The delay until the next poll of the Secrets. */
  get checkAfterMs(): number {
    const isBad = [...(this.#last?.found.values() ?? [])].some(({ tag }) => tag === "unusable");
    return isBad ? CHECK_BAD_MS : CHECK_MS;
  }

  /** Returns each DRPolicy's credential status by name. `policies` must be complete: all other entries are removed. */
  async reconcile(policies: readonly PolicyNames[]): Promise<Found> {
    const { namespace, nowMs } = this.#options;
    const policyRefs = policies.map(({ metadata, spec }) => ({
      policy: metadata.name,
      name: spec.target.credentialsSecretRef.name,
    }));
    const needsFailbackRef =
      this.#options.hasVault === true && !policyRefs.some(({ policy }) => policy === FAILBACK_POLICY);
    const failbackRefs = needsFailbackRef ? [{ policy: FAILBACK_POLICY, name: FAILBACK_SECRET }] : [];
    const refs = [...policyRefs, ...failbackRefs];
    const desired = JSON.stringify(refs);
    const atMs = nowMs();
    if (this.#last?.desired === desired && elapsedSince(this.#last.atMs, atMs) < this.checkAfterMs) {
      return this.#last.found;
    }
    const read = await Promise.all(
      refs.map(async ({ policy, name }) => {
        const secret = await this.#read(name);
        return { policy, secret, credentials: validateSiteCredentials(secret, `${namespace}/${name}`, atMs) };
      }),
    );
    const usable = read.flatMap(({ policy, secret, credentials }) =>
      credentials.tag === "usable" && secret !== undefined
        ? CREDENTIAL_ENTRIES.map((entry) => [credentialFileName(policy, entry), readSecretText(secret, entry)] as const)
        : [],
    );
    await this.#write(Object.fromEntries(usable));
    const restoreKey = policies.length === 0 ? undefined : await this.#options.restoreKey?.reconcile();
    const found = new Map(
      read
        .slice(0, policyRefs.length)
        .map(({ policy, credentials }) => [policy, this.#findMissingKey(policy) ?? { ...credentials, restoreKey }]),
    );
    this.#last = { desired, atMs, found };
    return found;
  }

  /** The nodes retain their certificate meanwhile, because a vault that is running still has the key. */
  #findMissingKey(policy: string): PolicyCredentials | undefined {
    const message = policy === SNAPSHOT_POLICY ? this.#options.snapshotVault?.keyProblem : undefined;
    return message === undefined ? undefined : { tag: "unusable", reason: "SecretNotFound", message };
  }

  #read(name: string): Promise<SecretObject | undefined> {
    const { cluster, namespace } = this.#options;
    return cluster.read<SecretObject>({ kind: cachedKinds.secret, namespace, name });
  }

  async #write(texts: Readonly<Record<string, string>>): Promise<void> {
    const { cluster, namespace, isLeader } = this.#options;
    const data = encodeData(texts);
    this.#stored ??= encodeEntries((await this.#read(RECOVERY_CREDENTIALS_SECRET))?.data);
    const desired = encodeEntries(data);
    if (desired === this.#stored || !isLeader()) {
      return;
    }
    const metadata = { name: RECOVERY_CREDENTIALS_SECRET, namespace, labels: MANAGED_LABELS };
    const secret = { apiVersion: "v1", kind: "Secret", metadata, type: "Opaque", data };
    await cluster.apply<KubeObject>(secret, OPERATOR_FIELD_MANAGER);
    this.#stored = desired;
  }
}

/** Equal entries give the same text, whatever their order. */
const encodeEntries = (data: Readonly<Record<string, string>> = {}): string =>
  JSON.stringify(Object.entries(data).toSorted(([a], [b]) => (a < b ? -1 : 1)));
