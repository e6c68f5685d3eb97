/** `invite` and `join`: the two ends of giving a host or another cluster its first certificate. */
import { encodeData, type SecretObject } from "../../../cluster/certificates/ca-secret.ts";
import { encodeInvitationSecret } from "../../../cluster/certificates/invitation-secret.ts";
import { INVITATION_ENTRY } from "../../../cluster/certificates/secret-holder.ts";
import { usageError } from "../../../lib/cli-failure.ts";
import { messageOf } from "../../../lib/failure.ts";
import { type KubeObject, kindOf } from "../../../platform/kube/kube-object.ts";
import { isPeerName } from "../../../platform/net/peer-identity.ts";
import {
  CLUSTER_INVITED_SERVICES,
  createInvitation,
  encodeInvitation,
  type Invitation,
  parseInvitation,
} from "../../../platform/net/renewal/invitation.ts";
import { findObject, type Session, CLI_FIELD_MANAGER, type Command } from "../shell/session.ts";
import { readStandardInput } from "../../../platform/linux/config-text.ts";

export const INVITE_COMMAND: Command = {
  summary: "invite a witness, quorum server, watchdog or source site to this cluster's CA",
  usage: "ROLE NAME",
  arguments: { min: 2, max: 2, first: CLUSTER_INVITED_SERVICES },
  flags: {},
  details: [
    `ROLE is one of ${CLUSTER_INVITED_SERVICES.join(", ")}. The command prints an invitation for \`twinrun join\`, or for ` +
      "the command `join` in another cluster. It can be used once, within two hours, and replaces an earlier one of " +
      "that name. The operator then issues the certificate and renews it.",
  ],
  examples: [
    { line: "invite witness office", summary: "for the witness of a pair store" },
    { line: "invite site hamburg", summary: "for a site that replicates to this cluster's vault" },
  ],
  run: runInvite,
};

export const JOIN_COMMAND: Command = {
  summary: "accept the invitation of a vault",
  usage: "SECRET INVITATION",
  // A shell splits a wrapped invitation into its lines.
  arguments: { min: 2, max: 64 },
  flags: {},
  details: [
    "Once a DRPolicy or the chart's vault settings name the Secret, the operator creates a key in it, obtains the " +
      'certificate from the vault, and renews it. With "-", the invitation is read from standard input.',
  ],
  examples: [{ line: "join far-away -", summary: "then name far-away in a DRPolicy's credentialsSecretRef" }],
  run: runJoin,
};

type BundleMap = KubeObject & { readonly data?: Readonly<Record<string, string>> };

const NAME_LENGTH_MAX = 63;

async function runInvite(session: Session): Promise<number> {
  const { cluster, terminal, call, invocation } = session;
  const [role, name = ""] = invocation.names;
  const service = CLUSTER_INVITED_SERVICES.find((each) => each === role);
  if (service === undefined || !isPeerName(name) || name.length > NAME_LENGTH_MAX) {
    const roles = CLUSTER_INVITED_SERVICES.join(", ");
    throw usageError(`invite needs one of ${roles}, and a name of up to ${NAME_LENGTH_MAX} of a-z, 0-9, "-" and "."`);
  }
  const { map, caPem } = await readCaBundle(session);
  const invitation = createInvitation({ service, name }, caPem);
  await cluster.apply(encodeInvitationSecret(map, invitation), CLI_FIELD_MANAGER, call);
  terminal.print([encodeInvitation(invitation)]);
  const inCluster = service === "site" ? ", or to `kubectl twinrun join SECRET` in its cluster" : "";
  terminal.log(`Within two hours, pass this line to \`twinrun join --dir DIR\` at the ${service}${inCluster}.`);
  return 0;
}

async function readCaBundle(session: Session): Promise<{ readonly map: BundleMap; readonly caPem: string }> {
  const namespace = session.systemNamespace;
  const map = await findObject<BundleMap>(session, { kind: kindOf("v1", "ConfigMap"), namespace, name: "twinrun-ca" });
  const caPem = map?.data?.["ca.crt"];
  if (map === undefined || caPem === undefined) {
    throw usageError(
      `there is no ConfigMap ${namespace}/twinrun-ca yet: wait for the operator, or set --system-namespace`,
    );
  }
  return { map, caPem };
}

async function runJoin(session: Session): Promise<number> {
  const { cluster, terminal, call, invocation, systemNamespace: namespace } = session;
  const [name = "", ...parts] = invocation.names;
  const invitation = readInvitation(parts.join(" "));
  const { service } = invitation.identity;
  if (!isPeerName(name) || (service !== "site" && service !== "operator")) {
    throw usageError("join needs the name of a Secret, and the invitation of a site or an operator");
  }
  const data = encodeData({ [INVITATION_ENTRY]: encodeInvitation(invitation) });
  const secret: SecretObject = { apiVersion: "v1", kind: "Secret", metadata: { name, namespace }, data };
  await cluster.apply(secret, CLI_FIELD_MANAGER, call);
  terminal.print([
    `Secret ${namespace}/${name} gets its certificate once a DRPolicy or the chart's vault settings name it`,
  ]);
  return 0;
}

function readInvitation(given: string): Invitation {
  try {
    return parseInvitation(given === "-" ? readStandardInput() : given);
  } catch (error) {
    throw usageError(messageOf(error));
  }
}
