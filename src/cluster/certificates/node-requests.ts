/**
 * Signer for `twinrun.dev/node`: approves and signs the agents' CertificateSigningRequests and denies all others. The
 * policy is in cluster/certificates/core/certificate-request.ts.
 */
import { isTrue } from "../../api/conditions.ts";
import {
  decideRequest,
  decideRequester,
  NODE_NAME_EXTRA,
  NODE_SIGNER,
  planRequest,
  type NodeRequest,
  type RequestProgress,
  type RequestRules,
  type RequestVerdict,
} from "./core/certificate-request.ts";
import type { Cluster } from "../../platform/kube/cluster.ts";
import { hasKubeCode } from "../../platform/kube/kube-failure.ts";
import { kindOf, type KubeObject } from "../../platform/kube/kube-object.ts";
import { Reflector } from "../../platform/kube/reflector.ts";
import { encodePeerUri } from "../../platform/net/peer-identity.ts";
import { type PemPair, parseCsr, signCsr } from "../../platform/net/pki.ts";
import type { Log } from "../../platform/telemetry/log.ts";

export type SigningRequest = KubeObject & {
  readonly spec: {
    readonly username?: string;
    readonly extra?: Readonly<Record<string, readonly string[]>>;
    readonly usages?: readonly string[];
    /** The request in PEM, encoded in base64. */
    readonly request: string;
    readonly expirationSeconds?: number;
  };
  readonly status?: {
    readonly certificate?: string;
    readonly conditions?: readonly { readonly type: string; readonly status: string }[];
  };
};

export type RequestCluster = Pick<Cluster, "listPages" | "watch" | "putSubresource">;

export type NodeRequestOptions = {
  readonly rules: RequestRules;
  /** Resolves to undefined until the CA exists. */
  readonly readCa: () => Promise<PemPair | undefined>;
  readonly log: Log;
};

const requestKind = kindOf("certificates.k8s.io/v1", "CertificateSigningRequest");
const retryAfterMs = 5_000;

export class NodeRequests {
  readonly #cluster: RequestCluster;
  readonly #options: NodeRequestOptions;
  readonly #reflector: Reflector<SigningRequest>;
  readonly #pending = new Set<string>();
  #running: Promise<void> | undefined;
  #retryTimer: NodeJS.Timeout | undefined;
  #isStopped = false;

  constructor(cluster: RequestCluster, options: NodeRequestOptions) {
    this.#cluster = cluster;
    this.#options = options;
    this.#reflector = new Reflector<SigningRequest>({
      cluster,
      kind: requestKind,
      scope: { fieldSelector: `spec.signerName=${NODE_SIGNER}` },
      log: options.log,
    });
    this.#reflector.onChange(({ key, after }) => {
      if (after !== undefined) {
        this.#pending.add(key);
        this.#work();
      }
    });
  }

  start(): void {
    this.#reflector.start();
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    clearTimeout(this.#retryTimer);
    await this.#reflector.stop();
    await this.#running;
  }

  /** Requests are processed sequentially, so that a flood of requests does not start a flood of openssl processes. */
  #work(): void {
    this.#running ??= this.#drainQueue().finally(() => {
      this.#running = undefined;
    });
  }

  async #drainQueue(): Promise<void> {
    await Promise.resolve(); // Yields once, so that `#running` is set before this method ends.
    const failed = new Set<string>();
    for (const key of this.#pending) {
      if (this.#isStopped) {
        return;
      }
      this.#pending.delete(key);
      const request = this.#reflector.get(key);
      if (request !== undefined && !(await this.#reconcile(request))) {
        failed.add(key);
      }
    }
    if (failed.size > 0) {
      this.#retryTimer = setTimeout(() => {
        failed.forEach((key) => this.#pending.add(key));
        this.#work();
      }, retryAfterMs);
    }
  }

  /** Returns false if it has to be tried again later. After a step the change of the request triggers the next one. */
  async #reconcile(request: SigningRequest): Promise<boolean> {
    const { log } = this.#options;
    const { name } = request.metadata;
    try {
      return await this.#step(request);
    } catch (error) {
      if (!hasKubeCode(error, "Conflict", "NotFound")) {
        log.warn({ error, request: name }, "failed to process a node certificate request; retrying");
        return false;
      }
      return true; // It was modified or deleted, which the watch reports.
    }
  }

  async #step(request: SigningRequest): Promise<boolean> {
    const progress = readProgress(request);
    if (progress.isSettled) {
      return true;
    }
    const { rules, log } = this.#options;
    const { verdict, requestPem } = await evaluate(request, rules);
    const action = planRequest(progress, verdict);
    const explanation = explain(verdict);
    log.info(
      { request: request.metadata.name, by: request.spec.username, action, reason: explanation.reason },
      explanation.message,
    );
    switch (action) {
      case "approve":
        await this.#put(request, "approval", { type: "Approved", ...explanation });
        return true;
      case "deny":
        await this.#put(request, "approval", { type: "Denied", ...explanation });
        return true;
      case "fail":
        await this.#put(request, "status", { type: "Failed", ...explanation });
        return true;
      case "sign":
        return verdict.tag === "sign" && (await this.#sign(request, requestPem, verdict));
      case "none":
        return true;
    }
  }

  async #sign(
    request: SigningRequest,
    requestPem: string,
    { node, seconds }: Extract<RequestVerdict, { tag: "sign" }>,
  ): Promise<boolean> {
    const ca = await this.#options.readCa();
    if (ca === undefined) {
      return false;
    }
    const certificate = await signCsr(ca, requestPem, {
      identity: { service: "node", name: node },
      seconds,
    });
    const status = { ...request.status, certificate: Buffer.from(certificate).toString("base64") };
    await this.#cluster.putSubresource(refOf(request), "status", { ...request, status });
    return true;
  }

  async #put(
    request: SigningRequest,
    subresource: "approval" | "status",
    condition: { readonly type: string; readonly reason: string; readonly message: string },
  ): Promise<void> {
    const now = new Date().toISOString();
    const added = { ...condition, status: "True", lastUpdateTime: now, lastTransitionTime: now };
    const conditions = [...(request.status?.conditions ?? []), added];
    const body = { ...request, status: { ...request.status, conditions } };
    await this.#cluster.putSubresource(refOf(request), subresource, body);
  }
}

function readProgress({ status = {} }: SigningRequest): RequestProgress {
  const hasCondition = (type: string): boolean => isTrue(status.conditions, type);
  return {
    isApproved: hasCondition("Approved"),
    isSettled: hasCondition("Denied") || hasCondition("Failed") || (status.certificate ?? "") !== "",
  };
}

const explain = (verdict: RequestVerdict): { readonly reason: string; readonly message: string } =>
  verdict.tag === "refuse"
    ? { reason: verdict.reason, message: verdict.message }
    : { reason: "AgentOfNode", message: `requested by the agent of node ${verdict.node}` };

async function evaluate(
  request: SigningRequest,
  rules: RequestRules,
): Promise<{ readonly verdict: RequestVerdict; readonly requestPem: string }> {
  const { spec } = request;
  const requestPem = Buffer.from(spec.request, "base64").toString("utf8");
  const nodeRequest: NodeRequest = {
    username: spec.username ?? "",
    nodeNames: spec.extra?.[NODE_NAME_EXTRA] ?? [],
    usages: spec.usages ?? [],
    requestLength: requestPem.length,
    expirationSeconds: spec.expirationSeconds,
  };
  const requester = decideRequester(nodeRequest, rules);
  if (requester.tag === "refuse") {
    return { verdict: requester, requestPem };
  }
  const content = await parseCsr(requestPem);
  const nodeUri = encodePeerUri({ service: "node", name: requester.node });
  return { verdict: decideRequest({ request: nodeRequest, content, nodeUri }, rules), requestPem };
}

const refOf = ({ metadata: { name } }: SigningRequest) => ({ kind: requestKind, name });
