/**
 * CA controller: creates a CA, rotates it in time, publishes the bundle and issues leaf certificates.
 *
 * Secrets managed by cert-manager are used unchanged: such a CA (a Certificate with isCA) signs, but is never rotated here.
 *
 * Concurrent operators are safe. The CA Secret is only created, or replaced by resourceVersion, so the loser of a race
 * reads the winner's CA. A certificate is applied together with its key, and the last write wins.
 */
import { X509Certificate } from "node:crypto";
import type { OwnerReference } from "../../api/object-meta.ts";
import {
  isBackdatedBefore,
  planCa,
  planLeaf,
  planRetainedLeaf,
  type CaState,
  type CaTiming,
} from "./core/certificate-plan.ts";
import type { Cluster } from "../../platform/kube/cluster.ts";
import { hasKubeCode } from "../../platform/kube/kube-failure.ts";
import { kindOf, type KubeObject } from "../../platform/kube/kube-object.ts";
import { present } from "../../lib/assert.ts";
import { hasKey, isIssuedBy, readCertificate, readCertificates } from "../../platform/net/certificate.ts";
import { encodePeerUri, type PeerIdentity } from "../../platform/net/peer-identity.ts";
import { generateCa, generateCertificate, generateCaName, type PemPair } from "../../platform/net/pki.ts";
import type { SigningCa } from "../../platform/net/renewal/issuer.ts";
import { BACKDATED_MS, encodeRevocations, needsReissue, type Revocation } from "../../platform/net/revocation.ts";
import type { Log } from "../../platform/telemetry/log.ts";
import {
  type StoredCa,
  CaFailure,
  type CaKeyPair,
  decodeCaSecret,
  encodeCaSecret,
  encodeBundle,
  encodeData,
  MANAGED_LABELS,
  parseCaKeyPair,
  readSecretText,
  type SecretObject,
} from "./ca-secret.ts";
import { omitUndefined } from "../../lib/omit-undefined.ts";

export type CaCluster = Pick<Cluster, "read" | "create" | "replace" | "apply">;

/** A Secret with ca.crt, tls.crt and tls.key, valid for client and server authentication. */
export type LeafSecret = {
  readonly secret: string;
  readonly identity: PeerIdentity;
  /** Additional DNS names and IP addresses, for third-party clients. */
  readonly hosts?: readonly string[];
  /** Defaults to the timing's `leafMs`. */
  readonly lifetimeMs?: number | undefined;
  /** Defaults to the CA's namespace. */
  readonly namespace?: string | undefined;
  /** The Secret is garbage-collected with its last owner. */
  readonly owners?: readonly OwnerReference[] | undefined;
};

export type CertificateTiming = CaTiming & {
  readonly caMs: number;
  /** The longest `lifetimeMs` of a leaf. */
  readonly longLeafMs?: number | undefined;
};

export type CaControllerOptions = {
  readonly namespace: string;
  readonly secret: string;
  /** A ConfigMap with the bundle as ca.crt, for clients without access to Secrets. */
  readonly configMap?: string | undefined;
  /** Lists the revocations to append to every published bundle. */
  readonly listRevocations?: (() => Promise<readonly Revocation[]>) | undefined;
  /** If true, only cert-manager may create the CA. */
  readonly usesCertManager?: boolean | undefined;
  /** If true, the CA is renewed with its key and name instead of being rotated, for servers that read it only at startup. */
  readonly retainsKey?: boolean | undefined;
  readonly timing: CertificateTiming;
  readonly nowMs: () => number;
  /** How far the API server's clock is ahead of this one. */
  readonly readServerAheadMs?: (() => Promise<number>) | undefined;
  readonly log: Log;
};

type BundleMap = KubeObject & { readonly data?: Readonly<Record<string, string>> };

const emptyState: CaState = {
  current: undefined,
  next: undefined,
  isNextPublished: false,
  signingSinceMs: 0,
  hasPrevious: false,
  isRotationRequested: false,
};
const fieldManager = "twinrun-operator";
const secretKind = kindOf("v1", "Secret");
const configMapKind = kindOf("v1", "ConfigMap");

export class CaController {
  readonly #cluster: CaCluster;
  readonly #options: CaControllerOptions;

  constructor(cluster: CaCluster, options: CaControllerOptions) {
    this.#cluster = cluster;
    this.#options = options;
  }

  /** Returns undefined until the CA exists. */
  async read(): Promise<StoredCa | undefined> {
    const secret = await this.#readSecret(this.#options.secret);
    return secret === undefined ? undefined : this.#decode(secret);
  }

  /** The CA as the issuer for hosts outside the cluster. */
  async readSigningCa(secondsMax: number): Promise<SigningCa | undefined> {
    const ca = await this.read();
    return (
      ca && { current: ca.current, previousKeyPem: ca.previousKeyPem, bundle: await this.#buildBundle(ca), secondsMax }
    );
  }

  /** Reconciles the CA, the bundle and the leaves. Each step is atomic. */
  async reconcile(leaves: readonly LeafSecret[]): Promise<void> {
    const ca = (await this.#reconcileCa()) ?? (await this.read());
    if (ca === undefined) {
      return; // Another process is creating the CA; the next reconcile finds it.
    }
    const bundle = await this.#buildBundle(ca);
    await this.#publish(bundle);
    for (const leaf of leaves) {
      await this.#reconcileLeaf(leaf, ca, bundle);
    }
  }

  /** Reconciles one certificate and returns the UID of its Secret. Throws {@link CaFailure} until the CA exists. */
  async reconcileLeaf(leaf: LeafSecret): Promise<string> {
    const { secret } = this.#options;
    const ca = await this.read();
    if (ca === undefined) {
      throw new CaFailure({ code: "AuthorityMissing", secret }, `Secret ${secret} contains no CA yet`);
    }
    return (await this.#reconcileLeaf(leaf, ca, await this.#buildBundle(ca))).metadata.uid ?? "";
  }

  async #reconcileCa(): Promise<StoredCa | undefined> {
    const { secret: name, timing, log } = this.#options;
    const secret = await this.#readSecret(name);
    const ca = secret === undefined ? undefined : await this.#decode(secret);
    if (secret !== undefined && isOwnedByCertManager(secret)) {
      return ca;
    }
    const state = await this.#readCaState(ca);
    const leafMs = Math.max(timing.leafMs, timing.longLeafMs ?? 0);
    const action = await this.#planByBothClocks((nowMs) => planCa(state, nowMs, { ...timing, leafMs }), "none");
    if (action === "none") {
      return ca;
    }
    if (action === "create") {
      this.#assertSelfManaged(name);
    }
    log.info({ secret: name, action }, "updating the CA");
    if (action === "create") {
      return this.#store(await this.#createInitialCa());
    }
    const changed = await this.#change(present(ca, "a CA to update"), action);
    return this.#store(changed, secret?.metadata.resourceVersion);
  }

  /**
   * Returns the planned action, or `idle` if the API server's clock leads to another one. Pods use a Secret without checking it,
   * so a wrong clock on the operator's node would otherwise disable the quorum on all nodes.
   */
  async #planByBothClocks<Action>(plan: (nowMs: number) => Action, idle: Action): Promise<Action> {
    const { nowMs, readServerAheadMs, log } = this.#options;
    const action = plan(nowMs());
    const serverAheadMs = action === idle ? 0 : ((await readServerAheadMs?.()) ?? 0);
    if (Math.abs(serverAheadMs) < BACKDATED_MS || plan(nowMs() + serverAheadMs) === action) {
      return action;
    }
    log.warn({ serverAheadMs }, "certificates are not replaced: correct the clock of this node or of the API server");
    return idle;
  }

  #assertSelfManaged(name: string): void {
    if (this.#options.usesCertManager === true) {
      const message = `waiting for cert-manager to create Secret ${name}: kubectl describe certificates --namespace ${this.#options.namespace}`;
      throw new CaFailure({ code: "AuthorityMissing", secret: name }, message);
    }
  }

  async #readCaState(ca: StoredCa | undefined): Promise<CaState> {
    if (ca === undefined) {
      return emptyState;
    }
    const { current, next, previous, signingSinceMs, isRotationRequested } = ca;
    return {
      current: current.info,
      next: this.#options.retainsKey === true ? undefined : next?.info,
      isNextPublished: next !== undefined && (await this.#isPublished(next.info.id)),
      signingSinceMs,
      hasPrevious:
        previous.length > 0 && !previous.some((each) => isBackdatedBefore(current.info, each, this.#options.nowMs())),
      isRotationRequested,
    };
  }

  /** A cert-manager Secret does not contain previous CAs, so they are read from the published bundle. */
  async #decode(secret: SecretObject): Promise<StoredCa> {
    const ca = decodeCaSecret(secret);
    if (!isOwnedByCertManager(secret)) {
      return ca;
    }
    const published = readCertificates((await this.#readBundle()) ?? "");
    const previous = published.filter(
      ({ id, notAfterMs }) => id !== ca.current.info.id && notAfterMs > this.#options.nowMs(),
    );
    return { ...ca, next: undefined, previous };
  }

  async #createInitialCa(): Promise<StoredCa> {
    const current = await this.#createKeyPair();
    const signingSinceMs = this.#options.nowMs();
    return { current, next: undefined, previous: [], signingSinceMs, isRotationRequested: false };
  }

  async #change(ca: StoredCa, action: "announceNext" | "promoteNext" | "forgetPrevious"): Promise<StoredCa> {
    switch (action) {
      case "announceNext":
        return this.#options.retainsKey === true
          ? { ...ca, current: await this.#createKeyPair(ca.current), next: undefined, isRotationRequested: false }
          : { ...ca, next: await this.#createKeyPair(), isRotationRequested: false };
      case "promoteNext": {
        const { current, next, previous } = ca;
        return {
          ...ca,
          current: present(next, "the next CA"),
          next: undefined,
          previous: [current.info, ...previous],
          previousKeyPem: current.keyPem,
          signingSinceMs: this.#options.nowMs(),
        };
      }
      case "forgetPrevious":
        return { ...ca, previous: [], previousKeyPem: undefined };
    }
  }

  async #createKeyPair(renewed?: CaKeyPair): Promise<CaKeyPair> {
    const seconds = Math.round(this.#options.timing.caMs / 1_000);
    const name =
      renewed === undefined ? generateCaName() : new X509Certificate(renewed.certPem).subject.replace(/^CN=/, "");
    return present(parseCaKeyPair(await generateCa(name, seconds, renewed?.keyPem)), "a matching certificate and key");
  }

  /** Returns undefined if another process stored a CA first. */
  async #store(ca: StoredCa, resourceVersion?: string): Promise<StoredCa | undefined> {
    const { namespace, secret: name } = this.#options;
    const secret = encodeCaSecret(ca, { name, namespace }, resourceVersion);
    try {
      const writeOptions = { fieldManager };
      await (resourceVersion === undefined
        ? this.#cluster.create(secret, writeOptions)
        : this.#cluster.replace(secret, writeOptions));
      return ca;
    } catch (error) {
      if (hasKubeCode(error, "Conflict", "AlreadyExists", "NotFound")) {
        return undefined;
      }
      throw error;
    }
  }

  async #isPublished(id: string): Promise<boolean> {
    return readCertificates((await this.#readBundle()) ?? "").some((certificate) => certificate.id === id);
  }

  async #readBundle(): Promise<string | undefined> {
    const { namespace, configMap: name } = this.#options;
    if (name === undefined) {
      return undefined;
    }
    const map = await this.#cluster.read<BundleMap>({ kind: configMapKind, namespace, name });
    return map?.data?.["ca.crt"];
  }

  async #buildBundle(ca: StoredCa): Promise<string> {
    return encodeBundle(ca) + encodeRevocations((await this.#options.listRevocations?.()) ?? []);
  }

  async #publish(bundle: string): Promise<void> {
    const { namespace, configMap: name } = this.#options;
    if (name === undefined || (await this.#readBundle()) === bundle) {
      return;
    }
    const metadata = { name, namespace, labels: MANAGED_LABELS };
    const map: BundleMap = { apiVersion: "v1", kind: "ConfigMap", metadata, data: { "ca.crt": bundle } };
    await this.#cluster.apply(map, fieldManager);
  }

  async #reconcileLeaf(leaf: LeafSecret, ca: StoredCa, bundle: string): Promise<SecretObject> {
    const { nowMs, log } = this.#options;
    const { namespace = this.#options.namespace } = leaf;
    const secret = (await this.#readSecret(leaf.secret, namespace)) ?? noSecret;
    if (isOwnedByCertManager(secret)) {
      return secret;
    }
    const pair = { certPem: readSecretText(secret, "tls.crt"), keyPem: readSecretText(secret, "tls.key") };
    const isRevoked = needsReissue(bundle, readCertificate(pair.certPem), nowMs());
    const state = {
      leaf: !isRevoked && hasKey(pair.certPem, pair.keyPem) ? readCertificate(pair.certPem) : undefined,
      isIssuedByCurrentCa: isIssuedBy(pair.certPem, ca.current.certPem),
      matchesSpec: secret.metadata.annotations?.[ISSUED_FOR_ANNOTATION] === encodeSubjectNames(leaf),
      hasCurrentBundle: readSecretText(secret, "ca.crt") === bundle,
    };
    const action = await this.#planByBothClocks((atMs) => planLeaf(state, atMs), planRetainedLeaf(state));
    if (action === "none" && hasOwners(secret, leaf)) {
      return secret;
    }
    log.info({ namespace, secret: leaf.secret, action }, "renewing a certificate");
    const issued = action === "issue" ? await this.#issue(leaf, ca) : pair;
    return this.#cluster.apply(encodeLeaf(leaf, { ...issued, bundle, namespace }), fieldManager);
  }

  #issue(
    { identity, hosts = [], lifetimeMs = this.#options.timing.leafMs }: LeafSecret,
    { current }: StoredCa,
  ): Promise<PemPair> {
    return generateCertificate(current, { identity, hosts, seconds: Math.round(lifetimeMs / 1_000) });
  }

  #readSecret(name: string, namespace = this.#options.namespace): Promise<SecretObject | undefined> {
    return this.#cluster.read<SecretObject>({ kind: secretKind, namespace, name });
  }
}

const hasOwners = ({ metadata: { ownerReferences = [] } }: SecretObject, { owners = [] }: LeafSecret): boolean =>
  owners.every(({ uid }) => ownerReferences.some((each) => each.uid === uid));

export const isOwnedByCertManager = ({ metadata: { annotations = {} } }: SecretObject): boolean =>
  annotations["cert-manager.io/certificate-name"] !== undefined;

/** Annotation with the identity and hosts that a certificate was issued for. */
export const ISSUED_FOR_ANNOTATION = "twinrun.dev/issued-for";

const noSecret: SecretObject = { apiVersion: "v1", kind: "Secret", metadata: { name: "" } };

function encodeLeaf(
  leaf: LeafSecret,
  content: PemPair & { readonly bundle: string; readonly namespace: string },
): SecretObject {
  const { bundle, certPem, keyPem, namespace } = content;
  return {
    apiVersion: "v1",
    kind: "Secret",
    metadata: {
      name: leaf.secret,
      namespace,
      labels: MANAGED_LABELS,
      annotations: { [ISSUED_FOR_ANNOTATION]: encodeSubjectNames(leaf) },
      ...omitUndefined({ ownerReferences: leaf.owners }),
    },
    type: "kubernetes.io/tls",
    data: encodeData({ "ca.crt": bundle, "tls.crt": certPem, "tls.key": keyPem }),
  };
}

const encodeSubjectNames = ({ identity, hosts = [] }: LeafSecret): string =>
  [encodePeerUri(identity), ...hosts].join(",");
