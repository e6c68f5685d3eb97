/**
 * Credentials with which another site sends recovery points to this site's vault. To request them, create a Secret with
 * this label in the installation's namespace; the operator populates ca.crt, tls.crt and tls.key, and renews them.
 */

/** The value of this label is the name of the site. */
export const SITE_LABEL = "twinrun.dev/vault-site";

export const siteSecretName = (site: string): string => `twinrun-site-${site}`;

export const SITE_NAME = /^[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?$/;
export const SITE_NAME_RULE = 'lower-case letters, digits and "-"';

/** Default name of the Secret at the other site. */
export const EXPORTED_SECRET_NAME = "twinrun-vault";

/** Messages for a Secret that is still empty, and for one that stays empty. */
export const CREDENTIALS_PENDING_MESSAGE =
  "waiting for the operator to issue the certificate, which takes up to a minute";
export const CREDENTIALS_TIMEOUT_HINT =
  "the operator issues it only where the chart installs a vault: set vault.enabled";

/** Instructions that accompany the manifest. */
export const listCredentialsAdvice = (site: string): readonly string[] => [
  `Apply this at ${site} and name it in target.credentialsSecretRef of a DRPolicy there. It contains a key: do not keep it elsewhere.`,
  `The vault accepts recovery points from ${site} once the chart's value vault.sites has it: --set-json 'vault.sites.${site}={}'`,
];
