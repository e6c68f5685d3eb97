/** Invitations of a cluster's CA. `kubectl twinrun invite` stores each in a Secret, and the operator records its use there. */
import type { Cluster } from "../../platform/kube/cluster.ts";
import { kindOf, type KubeObject } from "../../platform/kube/kube-object.ts";
import type { PeerIdentity } from "../../platform/net/peer-identity.ts";
import type { Invitation } from "../../platform/net/renewal/invitation.ts";
import type { OpenInvitation } from "../../platform/net/renewal/issuer.ts";
import { encodeData, MANAGED_LABELS, readSecretText, type SecretObject } from "./ca-secret.ts";

const nameOf = ({ service, name }: PeerIdentity): string => `twinrun-invitation-${service}-${name}`;

/**
 * The Secret is owned by the ConfigMap with the CA's certificate, so that an uninstallation deletes both. The empty `usedBy` resets
 * that of an earlier invitation.
 */
export const encodeInvitationSecret = (
  { metadata: { namespace, name, uid = "" } }: KubeObject,
  invitation: Invitation,
): SecretObject => ({
  apiVersion: "v1",
  kind: "Secret",
  metadata: {
    name: nameOf(invitation.identity),
    namespace,
    labels: MANAGED_LABELS,
    ownerReferences: [{ apiVersion: "v1", kind: "ConfigMap", name, uid }],
  },
  type: "Opaque",
  data: encodeData({
    secret: invitation.secret,
    createdAt: new Date(invitation.createdAtMs).toISOString(),
    usedBy: "",
  }),
});

export async function readInvitationSecret(
  cluster: Pick<Cluster, "read" | "replace">,
  { namespace, seconds }: { readonly namespace: string; readonly seconds: number },
  identity: PeerIdentity,
): Promise<OpenInvitation | undefined> {
  const stored = await cluster.read<SecretObject>({ kind: kindOf("v1", "Secret"), namespace, name: nameOf(identity) });
  if (stored === undefined) {
    return undefined;
  }
  const claim = async (keyHash: string): Promise<boolean> => {
    const usedBy = readSecretText(stored, "usedBy");
    if (usedBy === "") {
      // The resourceVersion lets only one key win.
      const used = { ...stored, data: { ...stored.data, ...encodeData({ usedBy: keyHash }) } };
      await cluster.replace(used, { fieldManager: "twinrun-operator" });
    }
    return usedBy === "" || usedBy === keyHash;
  };
  const createdAtMs = Date.parse(readSecretText(stored, "createdAt"));
  return { secret: readSecretText(stored, "secret"), createdAtMs, seconds, claim };
}
