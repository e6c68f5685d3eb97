/**
 * Front proxy authentication: the API server proxies requests with its own certificate, and names the user in headers. The
 * CA of that certificate and the names of the headers are in a ConfigMap that every cluster has.
 *
 * Headers count only from a connection with that certificate; the server refuses every other connection before it reads a request.
 */
import type { PeerCertificate } from "node:tls";
import type { Cluster } from "../../platform/kube/cluster.ts";
import { kindOf, type KubeObject } from "../../platform/kube/kube-object.ts";
import { Failure } from "../../lib/failure.ts";

export type FrontProxy = {
  /** PEM, of the certificates with which API servers connect. */
  readonly caPem: string;
  /** The common names that such a certificate may have; none: any. */
  readonly allowedNames: readonly string[];
  readonly userHeaders: readonly string[];
  readonly uidHeaders: readonly string[];
  readonly groupHeaders: readonly string[];
  readonly extraPrefixes: readonly string[];
};

/** A user whom the API server has authenticated. */
export type ApiUser = {
  readonly name: string;
  readonly uid: string | undefined;
  readonly groups: readonly string[];
  readonly extra: Readonly<Record<string, readonly string[]>>;
};

/** The cluster's API server has no front proxy, so users cannot be identified. */
export class FrontProxyMissing extends Failure<{ readonly code: "FrontProxyMissing" }> {}

const NAMESPACE = "kube-system";
const NAME = "extension-apiserver-authentication";

export async function readFrontProxy(cluster: Pick<Cluster, "read">): Promise<FrontProxy> {
  const ref = { kind: kindOf("v1", "ConfigMap"), namespace: NAMESPACE, name: NAME };
  const map = await cluster.read<KubeObject & { readonly data?: Readonly<Record<string, string>> }>(ref);
  return parseFrontProxy(map?.data ?? {});
}

export function parseFrontProxy(data: Readonly<Record<string, string>>): FrontProxy {
  const caPem = data["requestheader-client-ca-file"] ?? "";
  const userHeaders = parseNames(data["requestheader-username-headers"]);
  if (caPem === "" || userHeaders.length === 0) {
    throw new FrontProxyMissing(
      { code: "FrontProxyMissing" },
      `ConfigMap ${NAMESPACE}/${NAME} names no CA and header for requests that the API server passes on: start the API ` +
        "server with --requestheader-client-ca-file and --requestheader-username-headers",
    );
  }
  return {
    caPem,
    allowedNames: parseNames(data["requestheader-allowed-names"]),
    userHeaders: userHeaders.map(lower),
    uidHeaders: parseNames(data["requestheader-uid-headers"]).map(lower),
    groupHeaders: parseNames(data["requestheader-group-headers"]).map(lower),
    extraPrefixes: parseNames(data["requestheader-extra-headers-prefix"]).map(lower),
  };
}

/** Whether the certificate, which the CA has issued, is that of an API server. */
export function isFrontProxy({ subject }: Partial<PeerCertificate>, { allowedNames }: FrontProxy): boolean {
  const name: unknown = subject?.CN;
  return allowedNames.length === 0 || (typeof name === "string" && allowedNames.includes(name));
}

/** `headers` holds every value of a header, by its name in lower case. Undefined if they name nobody. */
export function readApiUser(
  headers: NodeJS.Dict<readonly string[]>,
  { userHeaders, uidHeaders, groupHeaders, extraPrefixes }: FrontProxy,
): ApiUser | undefined {
  const first = (names: readonly string[]): string | undefined =>
    names.map((name) => headers[name]?.[0] ?? "").find((value) => value !== "");
  const name = first(userHeaders);
  if (name === undefined) {
    return undefined;
  }
  const extras = Object.entries(headers).flatMap(([header, values = []]) => {
    const prefix = extraPrefixes.find((each) => header.startsWith(each));
    return prefix === undefined ? [] : [[decodeKey(header.slice(prefix.length)), values] as const];
  });
  return {
    name,
    uid: first(uidHeaders),
    groups: groupHeaders.flatMap((header) => headers[header] ?? []),
    extra: Object.fromEntries(extras),
  };
}

/** Keys are escaped like parts of a URL, because a header's name takes fewer characters. */
function decodeKey(text: string): string {
  try {
    return decodeURIComponent(text);
  } catch {
    return text;
  }
}

const lower = (name: string): string => name.toLowerCase();

/** The ConfigMap has lists as JSON. */
function parseNames(text: string | undefined): readonly string[] {
  try {
    const names: unknown = JSON.parse(text ?? "[]");
    return Array.isArray(names) ? names.filter((name) => typeof name === "string") : [];
  } catch {
    return [];
  }
}
