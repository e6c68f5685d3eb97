/**
 * Approval policy for CertificateSigningRequests to `twinrun.dev/node`. Only the agent's service account qualifies, and
 * only for the node that the API server associates with the pod's token. An agent, or anyone who steals its token, can
 * therefore obtain only the certificate of that node.
 */

export const NODE_SIGNER = "twinrun.dev/node";
/** Key under which the API server (1.32 or newer) records the node of a pod-bound token. */
export const NODE_NAME_EXTRA = "authentication.kubernetes.io/node-name";
export const NODE_CERTIFICATE_USAGES = ["digital signature", "client auth", "server auth"] as const;
const REQUEST_LENGTH_MAX = 4_096;

/** The requester, as recorded by the API server. */
export type NodeRequest = {
  readonly username: string;
  /** Values of {@link NODE_NAME_EXTRA}. */
  readonly nodeNames: readonly string[];
  readonly usages: readonly string[];
  readonly requestLength: number;
  readonly expirationSeconds: number | undefined;
};

/** The content of the request itself; src/platform/net/pki.ts reads it. */
export type RequestContent = {
  readonly isSigned: boolean;
  readonly key: string;
  readonly subjectAltName: string;
};

export type RequestRules = { readonly agentUser: string; readonly secondsMax: number };

/** `reason` appears in the Denied condition. */
export type CertificateRefusal = { readonly tag: "refuse"; readonly reason: RefusalReason; readonly message: string };
export type RefusalReason =
  /** The request was not made by the agent's service account. */
  | "ForeignAccount"
  /** The request was made with a token that is bound to no pod. */
  | "NodeUnknown"
  /** The request's usages, size or key are not those of a node's certificate. */
  | "NotANodeRequest"
  /** The request is about another node, or about more than one name. */
  | "ForeignNode";

/** Checks only the requester, so that unauthorized requests are never parsed. */
export function decideRequester(
  request: NodeRequest,
  { agentUser }: RequestRules,
): CertificateRefusal | { readonly tag: "accept"; readonly node: string } {
  const [node, ...others] = request.nodeNames;
  if (request.username !== agentUser) {
    return refuse("ForeignAccount", `${request.username} is not ${agentUser}`);
  }
  if (node === undefined || others.length > 0) {
    const message = `the token identifies no node: a pod-bound token and Kubernetes 1.32 or newer are required`;
    return refuse("NodeUnknown", message);
  }
  if (request.requestLength > REQUEST_LENGTH_MAX) {
    return refuse(
      "NotANodeRequest",
      `the request has ${request.requestLength} bytes; the limit is ${REQUEST_LENGTH_MAX}`,
    );
  }
  const expected: readonly string[] = NODE_CERTIFICATE_USAGES;
  if (request.usages.length !== expected.length || !expected.every((usage) => request.usages.includes(usage))) {
    return refuse("NotANodeRequest", `its usages are ${request.usages.join(", ")} and not ${expected.join(", ")}`);
  }
  return { tag: "accept", node };
}

export type RequestVerdict =
  CertificateRefusal | { readonly tag: "sign"; readonly node: string; readonly seconds: number };

/** `content` is undefined when it could not be read; `nodeUri` is the name of the requester's node in a certificate. */
export function decideRequest(
  { request, content, nodeUri }: { request: NodeRequest; content: RequestContent | undefined; nodeUri: string },
  rules: RequestRules,
): RequestVerdict {
  const requester = decideRequester(request, rules);
  if (requester.tag === "refuse") {
    return requester;
  }
  if (content?.isSigned !== true) {
    return refuse("NotANodeRequest", "not a PKCS #10 request signed by its own key");
  }
  if (content.key !== "EC prime256v1") {
    return refuse("NotANodeRequest", `its key is ${content.key} and not EC prime256v1`);
  }
  if (content.subjectAltName !== `URI:${nodeUri}`) {
    const requested = content.subjectAltName.slice(0, 300);
    return refuse("ForeignNode", `it requests "${requested}", but the token is valid only for "URI:${nodeUri}"`);
  }
  const seconds = Math.min(request.expirationSeconds ?? rules.secondsMax, rules.secondsMax);
  return { tag: "sign", node: requester.node, seconds };
}

export type RequestProgress = {
  readonly isApproved: boolean;
  /** The request is denied, failed or signed already. */
  readonly isSettled: boolean;
};

export type RequestAction = "none" | "approve" | "sign" | "deny" | "fail";

/** Plans one step. Manual approval does not override the policy: such a request fails. */
export function planRequest({ isApproved, isSettled }: RequestProgress, verdict: RequestVerdict): RequestAction {
  if (isSettled) {
    return "none";
  }
  if (verdict.tag === "refuse") {
    return isApproved ? "fail" : "deny";
  }
  return isApproved ? "sign" : "approve";
}

const refuse = (reason: RefusalReason, message: string): CertificateRefusal => ({ tag: "refuse", reason, message });
