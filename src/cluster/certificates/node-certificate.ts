/**
 * Node certificate manager. The key is generated on the node and never leaves it. The operator signs the certificate,
 * which is renewed at two thirds of its lifetime, with jitter.
 *
 * A valid certificate on disk is used immediately, so an agent can start without the API server or the operator. An
 * expired one is also used until it is replaced: peers report that they reject it, and the guests keep running.
 *
 * The CA bundle is polled every few minutes. Its first CA signs, and a node with a certificate from another CA requests
 * a new one. This is how CA rotation reaches the nodes.
 */
import { randomBytes } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";
import { backOff } from "../../lib/backoff.ts";
import { SerialQueue } from "../../lib/serial-queue.ts";
import { planLeaf, shouldRetainLeaf } from "./core/certificate-plan.ts";
import { NODE_CERTIFICATE_USAGES, NODE_SIGNER } from "./core/certificate-request.ts";
import type { Cluster } from "../../platform/kube/cluster.ts";
import { kindOf, type KubeObject } from "../../platform/kube/kube-object.ts";
import { present } from "../../lib/assert.ts";
import { Failure } from "../../lib/failure.ts";
import {
  type CertificateInfo,
  hasKey,
  isIssuedBy,
  isIssuedByAny,
  readCertificate,
  readCertificates,
} from "../../platform/net/certificate.ts";
import { CertificateDirectory, type StoredCertificate } from "../../platform/net/certificate-directory.ts";
import { encodePeerUri, type PeerIdentity } from "../../platform/net/peer-identity.ts";
import { generateCsr } from "../../platform/net/pki.ts";
import { encodeRevocations, needsReissue, readRevocations } from "../../platform/net/revocation.ts";
import type { Log } from "../../platform/telemetry/log.ts";
import type { TlsFiles } from "../../lib/endpoint.ts";

export type NodeCertificateOptions = {
  readonly node: string;
  /** Persists across agent restarts and reboots. Readable only by root. */
  readonly directory: string;
  /** The namespace in which Twinrun is installed. */
  readonly namespace: string;
  readonly log: Log;
  readonly signal?: AbortSignal | undefined;
  readonly timing?: Partial<NodeCertificateTiming> | undefined;
  readonly nowMs?: (() => number) | undefined;
};

export type NodeCertificateTiming = {
  /** The time between two checks of the bundle and the certificate. */
  readonly checkEveryMs: number;
  readonly pollEveryMs: number;
  /** A request that is not answered in this time is replaced by a new one. */
  readonly requestMs: number;
  readonly retryMsMin: number;
  readonly retryMsMax: number;
};

export type NodeCertificate = {
  /** The files to give to TlsCredentials, which reloads them after a renewal. */
  readonly files: TlsFiles;
  /** Checks now, in addition to the periodic check. Rejects if any step fails. */
  check(): Promise<void>;
  stop(): Promise<void>;
};

export type NodeCertificateCluster = Pick<Cluster, "read" | "create">;

export class NodeCertificateFailure extends Failure<
  | { readonly code: "NoAuthority" }
  | { readonly code: "RequestDenied"; readonly request: string }
  | { readonly code: "RequestUnanswered"; readonly request: string }
  | { readonly code: "CertificateWrong"; readonly request: string }
> {}

type BundleMap = KubeObject & { readonly data?: Readonly<Record<string, string>> };
type SigningRequest = KubeObject & {
  readonly spec: object;
  readonly status?: {
    readonly certificate?: string;
    readonly conditions?: readonly { readonly type: string; readonly reason?: string; readonly message?: string }[];
  };
};

const bundleName = "twinrun-ca";
const configMapKind = kindOf("v1", "ConfigMap");
const requestKind = kindOf("certificates.k8s.io/v1", "CertificateSigningRequest");
const defaultTiming: NodeCertificateTiming = {
  checkEveryMs: 300_000,
  pollEveryMs: 1_000,
  requestMs: 300_000,
  retryMsMin: 2_000,
  retryMsMax: 300_000,
};

/** Resolves as soon as there is a certificate to be used; rejects only when the signal is aborted. */
export async function ensureNodeCertificate(
  cluster: NodeCertificateCluster,
  options: NodeCertificateOptions,
): Promise<NodeCertificate> {
  const manager = new NodeCertificateManager(cluster, options);
  await manager.start();
  return manager;
}

class NodeCertificateManager implements NodeCertificate {
  readonly #cluster: NodeCertificateCluster;
  readonly #options: NodeCertificateOptions;
  readonly #timing: NodeCertificateTiming;
  readonly #identity: PeerIdentity;
  readonly #directory: CertificateDirectory;
  readonly #stopping = new AbortController();
  readonly #signal: AbortSignal;
  readonly #nowMs: () => number;
  /** Random offset of this node's renewal time. */
  readonly #jitter = Math.random();
  readonly #checks = new SerialQueue();
  #running: Promise<void> | undefined;

  constructor(cluster: NodeCertificateCluster, options: NodeCertificateOptions) {
    this.#cluster = cluster;
    this.#options = options;
    this.#timing = { ...defaultTiming, ...options.timing };
    this.#identity = { service: "node", name: options.node };
    this.#directory = new CertificateDirectory(options.directory);
    this.#nowMs = options.nowMs ?? Date.now;
    const { signal } = this.#stopping;
    this.#signal = options.signal === undefined ? signal : AbortSignal.any([options.signal, signal]);
  }

  get files(): TlsFiles {
    return this.#directory.files;
  }

  async start(): Promise<void> {
    let isFirst = true;
    const { retryMsMin, retryMsMax } = this.#timing;
    for (let retryMs = retryMsMin; this.#readStored() === undefined; retryMs = Math.min(retryMs * 2, retryMsMax)) {
      this.#signal.throwIfAborted();
      if (!isFirst) {
        await sleep(retryMs * (0.5 + 0.5 * Math.random()), undefined, { signal: this.#signal });
      }
      isFirst = false;
      await this.#tryCheck();
    }
    this.#running = this.#repeat();
  }

  check(): Promise<void> {
    return this.#checks.run(() => this.#check());
  }

  async stop(): Promise<void> {
    this.#stopping.abort();
    await this.#checks.settled;
    await this.#running;
  }

  async #repeat(): Promise<void> {
    const { checkEveryMs, retryMsMin } = this.#timing;
    let failedCount = 0;
    for (let pauseMs = 0; !this.#signal.aborted;) {
      await sleep(pauseMs, undefined, { signal: this.#signal, ref: false }).catch(() => undefined);
      failedCount = (await this.#tryCheck()) ? 0 : failedCount + 1;
      const waitMs =
        failedCount === 0 ? checkEveryMs : backOff({ firstMs: retryMsMin, maxMs: checkEveryMs }, failedCount);
      pauseMs = waitMs * (0.75 + 0.5 * Math.random());
    }
  }

  async #tryCheck(): Promise<boolean> {
    if (this.#signal.aborted) {
      return false;
    }
    try {
      await this.check();
      return true;
    } catch (error) {
      if (!(this.#signal as { readonly aborted: boolean }).aborted) {
        this.#options.log.warn({ error }, "failed to reconcile the node certificate");
      }
      return false;
    }
  }

  async #check(): Promise<void> {
    const bundle = await this.#readBundle();
    const stored = this.#readStored();
    const leaf = stored === undefined ? undefined : readCertificate(stored.certPem);
    const state = {
      leaf: needsReissue(bundle, leaf, this.#nowMs()) ? undefined : leaf,
      isIssuedByCurrentCa: stored !== undefined && isIssuedBy(stored.certPem, bundle),
      matchesSpec: true,
      hasCurrentBundle: stored?.caPem === bundle,
    };
    const action = planLeaf(state, this.#nowMs(), this.#jitter);
    // Trust peers with certificates from a new CA before requesting one.
    if (stored !== undefined && !state.hasCurrentBundle) {
      this.#directory.replace({ ...stored, caPem: bundle });
      this.#options.log.info({}, "the trusted CAs or the revocations have changed");
    }
    if (action === "issue") {
      const { certPem, keyPem } = await this.#request(bundle, state.leaf);
      this.#directory.replace({ certPem, keyPem, caPem: bundle });
      this.#options.log.info({ until: readCertificate(certPem)?.notAfterMs }, "this node has a new certificate");
    }
  }

  /** Returns the stored certificate if it identifies this node, even if it has expired. */
  #readStored(): StoredCertificate | undefined {
    const stored = this.#directory.read();
    const identity = stored === undefined ? undefined : readCertificate(stored.certPem)?.identity;
    const isOurs = identity !== undefined && encodePeerUri(identity) === encodePeerUri(this.#identity);
    return stored !== undefined && isOurs && hasKey(stored.certPem, stored.keyPem) ? stored : undefined;
  }

  /** Returns only the bundle's certificates, in order, and revocations. */
  async #readBundle(): Promise<string> {
    const { namespace } = this.#options;
    const map = await this.#cluster.read<BundleMap>(
      { kind: configMapKind, namespace, name: bundleName },
      { signal: this.#signal },
    );
    const published = map?.data?.["ca.crt"] ?? "";
    const certificates = readCertificates(published);
    if (certificates.length === 0) {
      const message = `ConfigMap ${namespace}/${bundleName} has no certificate in ca.crt yet: the operator writes it; check that it is running`;
      throw new NodeCertificateFailure({ code: "NoAuthority" }, message);
    }
    return certificates.map(({ pem }) => `${pem.trim()}\n`).join("") + encodeRevocations(readRevocations(published));
  }

  async #request(
    bundle: string,
    held: CertificateInfo | undefined,
  ): Promise<{ readonly certPem: string; readonly keyPem: string }> {
    const { node } = this.#options;
    const { requestPem, keyPem } = await generateCsr(this.#identity, this.#directory.path);
    const name = `twinrun-node-${node.slice(0, 200)}-${randomBytes(4).toString("hex")}`;
    const request: SigningRequest = {
      apiVersion: requestKind.apiVersion,
      kind: requestKind.kind,
      metadata: { name, labels: { "app.kubernetes.io/part-of": "twinrun" } },
      spec: {
        signerName: NODE_SIGNER,
        usages: NODE_CERTIFICATE_USAGES,
        request: Buffer.from(requestPem).toString("base64"),
      },
    };
    await this.#cluster.create(request, { signal: this.#signal });
    const certPem = await this.#awaitCertificate(name);
    const isValid = readCertificates(bundle).some(({ pem }) => isIssuedBy(certPem, pem)) && hasKey(certPem, keyPem);
    if (!isValid) {
      const message = `the certificate issued for ${name} does not match the node's key, or its CA is not in ConfigMap ${bundleName}; retrying`;
      throw new NodeCertificateFailure({ code: "CertificateWrong", request: name }, message);
    }
    const issued = present(readCertificate(certPem), "a verified certificate");
    if (held !== undefined && isIssuedByAny(held.pem, bundle) && shouldRetainLeaf(held, issued, this.#nowMs())) {
      const message = `the certificate issued for ${name} is not valid now: correct the clock of this node or of the operator's`;
      throw new NodeCertificateFailure({ code: "CertificateWrong", request: name }, message);
    }
    return { certPem, keyPem };
  }

  async #awaitCertificate(name: string): Promise<string> {
    const { pollEveryMs, requestMs } = this.#timing;
    const deadlineMs = performance.now() + requestMs;
    while (performance.now() < deadlineMs) {
      const request = await this.#cluster.read<SigningRequest>({ kind: requestKind, name }, { signal: this.#signal });
      const { certificate = "", conditions = [] } = request?.status ?? {};
      if (certificate !== "") {
        return Buffer.from(certificate, "base64").toString("utf8");
      }
      const refusal = conditions.find(({ type }) => type === "Denied" || type === "Failed");
      if (refusal !== undefined) {
        const message = `${name} was refused (${refusal.reason ?? ""}): ${refusal.message ?? ""}`;
        throw new NodeCertificateFailure({ code: "RequestDenied", request: name }, message);
      }
      await sleep(pollEveryMs, undefined, { signal: this.#signal });
    }
    const message = `${name} was not answered within ${requestMs} ms: check that the operator is running`;
    throw new NodeCertificateFailure({ code: "RequestUnanswered", request: name }, message);
  }
}
