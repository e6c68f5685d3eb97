/**
 * CA controller: creates a CA, rotates it in time, publishes the bundle and issues leaf certificates.
 *
 * Secrets managed by cert-manager are used unchanged: such a CA (a Certificate with isCA) signs, but is never rotated here.
 *
 * Concurrent operators are safe. The CA Secret is only created, or replaced by resourceVersion, so the loser of a race
 * reads the winner's CA. A certificate is applied together with its key, and the last write wins.
 */
import { type OwnerReference } from "../../api/object-meta.ts";
import { planAuthority, planLeaf, type AuthorityState, type AuthorityTiming } from "./core/certificate-plan.ts";
import { type Cluster } from "../../platform/kube/cluster.ts";
import { hasKubeCode } from "../../platform/kube/kube-failure.ts";
import { kindOf, type KubeObject } from "../../platform/kube/kube-object.ts";
import { present } from "../../lib/assert.ts";
import { hasKey, isIssuedBy, readCertificate, readCertificates } from "../../platform/net/certificate.ts";
import { encodePeerUri, type PeerIdentity } from "../../platform/net/peer-identity.ts";
import { makeAuthority, makeCertificate, nameAuthority, type PemPair } from "../../platform/net/pki.ts";
import { encodeRevocations, needsReissue, type Revocation } from "../../platform/net/revocation.ts";
import { type Log } from "../../platform/telemetry/log.ts";
import {
  type Authority,
  AuthorityFailure,
  type AuthorityPair,
  decodeAuthority,
  encodeAuthority,
  encodeBundle,
  encodeData,
  MANAGED_LABELS,
  pairOf,
  readSecretText,
  type SecretObject,
} from "./authority-secret.ts";

export type AuthorityCluster = Pick<Cluster, "read" | "create" | "replace" | "apply">;

/** A Secret with ca.crt, tls.crt and tls.key, valid for client and server authentication. */
export type LeafSecret = {
  readonly secret: string;
  readonly identity: PeerIdentity;
  /** Additional DNS names and IP addresses, for third-party clients. */
  readonly hosts?: readonly string[];
  /** Defaults to the timing's `leafMs`. */
  readonly lifeMs?: number | undefined;
  /** Defaults to the CA's namespace. */
  readonly namespace?: string | undefined;
  /** The Secret is garbage-collected with its last owner. */
  readonly owners?: readonly OwnerReference[] | undefined;
};

export type CertificateTiming = AuthorityTiming & {
  readonly authorityMs: number;
  /** The longest `lifeMs` of a leaf. */
  readonly longLeafMs?: number | undefined;
};

export type AuthorityControllerOptions = {
  readonly namespace: string;
  readonly secret: string;
  /** A ConfigMap with the bundle as ca.crt, for clients without access to Secrets. */
  readonly configMap?: string | undefined;
  /** Lists the revocations to append to every published bundle. */
  readonly listRevocations?: (() => Promise<readonly Revocation[]>) | undefined;
  /** If true, only cert-manager may create the CA. */
  readonly isOfCertManager?: boolean | undefined;
  readonly timing: CertificateTiming;
  readonly nowMs: () => number;
  readonly log: Log;
};

type BundleMap = KubeObject & { readonly data?: Readonly<Record<string, string>> };

const nothing: AuthorityState = {
  current: undefined,
  next: undefined,
  isNextPublished: false,
  signingSinceMs: 0,
  hasPrevious: false,
  isRotationAsked: false,
};
const fieldManager = "twinrun-operator";
const secretKind = kindOf("v1", "Secret");
const configMapKind = kindOf("v1", "ConfigMap");

export class AuthorityController {
  readonly #cluster: AuthorityCluster;
  readonly #options: AuthorityControllerOptions;

  constructor(cluster: AuthorityCluster, options: AuthorityControllerOptions) {
    this.#cluster = cluster;
    this.#options = options;
  }

  /** Returns undefined until the CA exists. */
  async read(): Promise<Authority | undefined> {
    const secret = await this.#readSecret(this.#options.secret);
    return secret === undefined ? undefined : this.#decode(secret);
  }

  /** Reconciles the CA, the bundle and the leaves. Each step is atomic. */
  async keep(leaves: readonly LeafSecret[]): Promise<void> {
    const authority = (await this.#keepAuthority()) ?? (await this.read());
    if (authority === undefined) {
      return; // Another process is creating the CA; the next reconcile finds it.
    }
    const bundle = await this.#buildBundle(authority);
    await this.#publish(bundle);
    for (const leaf of leaves) {
      await this.#keepLeaf(leaf, authority, bundle);
    }
  }

  /** Reconciles one certificate and returns the UID of its Secret. Throws {@link AuthorityFailure} until the CA exists. */
  async keepLeaf(leaf: LeafSecret): Promise<string> {
    const { secret } = this.#options;
    const authority = await this.read();
    if (authority === undefined) {
      throw new AuthorityFailure({ code: "AuthorityMissing", secret }, `Secret ${secret} contains no CA yet`);
    }
    return (await this.#keepLeaf(leaf, authority, await this.#buildBundle(authority))).metadata.uid ?? "";
  }

  async #keepAuthority(): Promise<Authority | undefined> {
    const { secret: name, nowMs, timing, log } = this.#options;
    const secret = await this.#readSecret(name);
    const authority = secret === undefined ? undefined : await this.#decode(secret);
    if (secret !== undefined && isOfCertManager(secret)) {
      return authority;
    }
    const state = await this.#viewAuthority(authority);
    const leafMs = Math.max(timing.leafMs, timing.longLeafMs ?? 0);
    const action = planAuthority(state, nowMs(), { ...timing, leafMs });
    if (action === "none") {
      return authority;
    }
    if (action === "create") {
      this.#assertOwn(name);
    }
    log.info({ secret: name, action }, "updating the CA");
    if (action === "create") {
      return this.#store(await this.#makeFirst());
    }
    const changed = await this.#change(present(authority, "a CA to update"), action);
    return this.#store(changed, secret?.metadata.resourceVersion);
  }

  #assertOwn(name: string): void {
    if (this.#options.isOfCertManager === true) {
      const says = `waiting for cert-manager to create Secret ${name}: kubectl describe certificates --namespace ${this.#options.namespace}`;
      throw new AuthorityFailure({ code: "AuthorityMissing", secret: name }, says);
    }
  }

  async #viewAuthority(authority: Authority | undefined): Promise<AuthorityState> {
    if (authority === undefined) {
      return nothing;
    }
    const { current, next, previous, signingSinceMs, isRotationAsked } = authority;
    return {
      current: current.facts,
      next: next?.facts,
      isNextPublished: next !== undefined && (await this.#isPublished(next.facts.id)),
      signingSinceMs,
      hasPrevious: previous.length > 0,
      isRotationAsked,
    };
  }

  /** A cert-manager Secret does not contain previous CAs, so they are read from the published bundle. */
  async #decode(secret: SecretObject): Promise<Authority> {
    const authority = decodeAuthority(secret);
    if (!isOfCertManager(secret)) {
      return authority;
    }
    const published = readCertificates((await this.#readBundle()) ?? "");
    const previous = published.filter(
      ({ id, notAfterMs }) => id !== authority.current.facts.id && notAfterMs > this.#options.nowMs(),
    );
    return { ...authority, next: undefined, previous };
  }

  async #makeFirst(): Promise<Authority> {
    const current = await this.#makePair();
    const signingSinceMs = this.#options.nowMs();
    return { current, next: undefined, previous: [], signingSinceMs, isRotationAsked: false };
  }

  async #change(authority: Authority, action: "announceNext" | "promoteNext" | "forgetPrevious"): Promise<Authority> {
    switch (action) {
      case "announceNext":
        return { ...authority, next: await this.#makePair(), isRotationAsked: false };
      case "promoteNext": {
        const { current, next, previous } = authority;
        return {
          ...authority,
          current: present(next, "the next CA"),
          next: undefined,
          previous: [current.facts, ...previous],
          signingSinceMs: this.#options.nowMs(),
        };
      }
      case "forgetPrevious":
        return { ...authority, previous: [] };
    }
  }

  async #makePair(): Promise<AuthorityPair> {
    const seconds = Math.round(this.#options.timing.authorityMs / 1_000);
    return present(pairOf(await makeAuthority(nameAuthority(), seconds)), "a matching certificate and key");
  }

  /** Returns undefined if another process stored a CA first. */
  async #store(authority: Authority, resourceVersion?: string): Promise<Authority | undefined> {
    const { namespace, secret: name } = this.#options;
    const secret = encodeAuthority(authority, { name, namespace }, resourceVersion);
    try {
      const writing = { fieldManager };
      await (resourceVersion === undefined
        ? this.#cluster.create(secret, writing)
        : this.#cluster.replace(secret, writing));
      return authority;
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

  async #buildBundle(authority: Authority): Promise<string> {
    return encodeBundle(authority) + encodeRevocations((await this.#options.listRevocations?.()) ?? []);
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

  async #keepLeaf(leaf: LeafSecret, authority: Authority, bundle: string): Promise<SecretObject> {
    const { nowMs, log } = this.#options;
    const { namespace = this.#options.namespace } = leaf;
    const secret = (await this.#readSecret(leaf.secret, namespace)) ?? noSecret;
    if (isOfCertManager(secret)) {
      return secret;
    }
    const pair = { certPem: readSecretText(secret, "tls.crt"), keyPem: readSecretText(secret, "tls.key") };
    const isRevoked = needsReissue(bundle, readCertificate(pair.certPem), nowMs());
    const state = {
      leaf: !isRevoked && hasKey(pair.certPem, pair.keyPem) ? readCertificate(pair.certPem) : undefined,
      isOfCurrentAuthority: isIssuedBy(pair.certPem, authority.current.certPem),
      isAsWanted: secret.metadata.annotations?.[wanted] === encodeWish(leaf),
      hasCurrentBundle: readSecretText(secret, "ca.crt") === bundle,
    };
    const action = planLeaf(state, nowMs());
    if (action === "none" && hasOwners(secret, leaf)) {
      return secret;
    }
    log.info({ namespace, secret: leaf.secret, action }, "renewing a certificate");
    const made = action === "issue" ? await this.#issue(leaf, authority) : pair;
    return this.#cluster.apply(encodeLeaf(leaf, { ...made, bundle, namespace }), fieldManager);
  }

  #issue(
    { identity, hosts = [], lifeMs = this.#options.timing.leafMs }: LeafSecret,
    { current }: Authority,
  ): Promise<PemPair> {
    return makeCertificate(current, { identity, hosts, seconds: Math.round(lifeMs / 1_000) });
  }

  #readSecret(name: string, namespace = this.#options.namespace): Promise<SecretObject | undefined> {
    return this.#cluster.read<SecretObject>({ kind: secretKind, namespace, name });
  }
}

const hasOwners = ({ metadata: { ownerReferences = [] } }: SecretObject, { owners = [] }: LeafSecret): boolean =>
  owners.every(({ uid }) => ownerReferences.some((each) => each.uid === uid));

const isOfCertManager = ({ metadata: { annotations = {} } }: SecretObject): boolean =>
  annotations["cert-manager.io/certificate-name"] !== undefined;

/** Annotation with the identity and hosts that a certificate was issued for. */
const wanted = "twinrun.dev/issued-for";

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
      annotations: { [wanted]: encodeWish(leaf) },
      ...(leaf.owners === undefined ? {} : { ownerReferences: leaf.owners }),
    },
    type: "kubernetes.io/tls",
    data: encodeData({ "ca.crt": bundle, "tls.crt": certPem, "tls.key": keyPem }),
  };
}

const encodeWish = ({ identity, hosts = [] }: LeafSecret): string => [encodePeerUri(identity), ...hosts].join(",");
