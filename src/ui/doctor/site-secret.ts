/** Requests credentials for another site from the operator (api/site-credentials.ts), with the caller's permissions. */
import { SITE_LABEL, siteSecretName } from "../../api/site-credentials.ts";
import { findObject, kinds } from "../../platform/kube/cluster-reader.ts";
import { hasKubeCode } from "../../platform/kube/kube-failure.ts";
import type { KubeObject } from "../../platform/kube/kube-object.ts";
import type { DoctorContext } from "./doctor-context.ts";

type SecretObject = KubeObject & { readonly type?: string; readonly data?: Readonly<Record<string, string>> };

const ENTRIES = ["ca.crt", "tls.crt", "tls.key"] as const;
const TLS_SECRET = { apiVersion: "v1", kind: "Secret" } as const;
const TLS_TYPE = "kubernetes.io/tls";

/** Creates the Secret that the operator populates, unless it exists. Throws a KubeFailure. */
export async function requestSiteCredentials(
  context: DoctorContext,
  site: string,
  fieldManager: string,
): Promise<void> {
  const { cluster, call, systemNamespace: namespace } = context;
  const secret: SecretObject = {
    ...TLS_SECRET,
    metadata: { name: siteSecretName(site), namespace, labels: { [SITE_LABEL]: site } },
    type: TLS_TYPE,
    // Secrets of this type must have both.
    data: { "tls.crt": "", "tls.key": "" },
  };
  await cluster.create(secret, { ...call, fieldManager }).catch((error: unknown) => {
    if (!hasKubeCode(error, "AlreadyExists")) {
      throw error;
    }
  });
}

/** The Secret to apply at the other site, under the name `name`; undefined until the operator has issued it. */
export async function findCredentials(
  context: DoctorContext,
  site: string,
  name: string,
): Promise<SecretObject | undefined> {
  const { systemNamespace: namespace } = context;
  const found = await findObject<SecretObject>(context, { kind: kinds.secret, namespace, name: siteSecretName(site) });
  const data = Object.fromEntries(ENTRIES.map((entry) => [entry, found?.data?.[entry] ?? ""]));
  return Object.values(data).includes("")
    ? undefined
    : { ...TLS_SECRET, metadata: { name, namespace }, type: TLS_TYPE, data };
}
