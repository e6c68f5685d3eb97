/**
 * Distribution of vault credentials to the agents, which may not read Secrets: the operator collects those of all
 * DRPolicies in one Secret, which is mounted into the agents' pods.
 */

/** This Secret is in the namespace of the installation. The chart uses the same name. */
export const RECOVERY_CREDENTIALS_SECRET = "twinrun-recovery-credentials";
/** Mount path in the agents' pods. Changes propagate within about a minute. */
export const RECOVERY_CREDENTIALS_DIRECTORY = "/etc/twinrun/recovery";

/** The Secret that a DRPolicy names has these entries. */
export const CREDENTIAL_ENTRIES = ["tls.crt", "tls.key", "ca.crt"] as const;
export type CredentialEntry = (typeof CREDENTIAL_ENTRIES)[number];

/** An entry of the Secret, and the file of the same name. No policy has the separator in its name. */
export const credentialFileName = (policy: string, entry: CredentialEntry): string => `${policy}_${entry}`;
