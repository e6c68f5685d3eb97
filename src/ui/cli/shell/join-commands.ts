/** The commands `invite` and `join` of the command table. */
import { CLUSTER_INVITED_SERVICES } from "../../../platform/net/renewal/invitation.ts";

export const JOIN_COMMANDS = {
  invite: {
    summary: "invite a witness, quorum server, watchdog or source site to this cluster's CA",
    usage: "ROLE NAME",
    arguments: { min: 2, max: 2, first: CLUSTER_INVITED_SERVICES },
    flags: [],
    details: [
      `ROLE is one of ${CLUSTER_INVITED_SERVICES.join(", ")}. The command prints an invitation for \`twinrun join\`, or for ` +
        "the command `join` in another cluster. It can be used once, within two hours, and replaces an earlier one of " +
        "that name. The operator then issues the certificate and renews it.",
    ],
    examples: [
      { line: "invite witness office", summary: "for the witness of a pair store" },
      { line: "invite site hamburg", summary: "for a site that replicates to this cluster's vault" },
    ],
  },
  join: {
    summary: "accept the invitation of a vault",
    usage: "SECRET INVITATION",
    // A shell splits a wrapped invitation into its lines.
    arguments: { min: 2, max: 64 },
    flags: [],
    details: [
      "Once a DRPolicy or the chart's vault settings name the Secret, the operator creates a key in it, obtains the " +
        'certificate from the vault, and renews it. With "-", the invitation is read from standard input.',
    ],
    examples: [{ line: "join far-away -", summary: "then name far-away in a DRPolicy's credentialsSecretRef" }],
  },
} as const;
