/**
 * Recovery consent: the VMs that an administrator allows a namespace to recover. A matching namespace name proves
 * nothing, because at another site it may belong to another tenant.
 */
import type { VaultQueryStep } from "../../../cluster/core/guest/recovery-types.ts";

/** On a Namespace: a list of SITE:NAMESPACE, where either part may be `*`. An entry without a site applies to all sites. */
export const CONSENT_ANNOTATION = "twinrun.dev/may-recover";

/** A VM of plain hosts has no namespace, so only `*` covers it. */
const sourceOf = (guest: string): string => (guest.includes("/") ? guest.slice(0, guest.indexOf("/")) : "*");

/** Without `site`: whether there is consent for any site. */
export const hasConsent = (sources: readonly string[], guest: string, site?: string): boolean =>
  sources.some((entry) => {
    const [allowedSite = "", namespace = ""] = entry.includes(":") ? entry.split(":") : ["*", entry];
    return ["*", sourceOf(guest)].includes(namespace) && ["*", site ?? allowedSite].includes(allowedSite);
  });

/** The request for a chosen point needs no new consent: the VM may be stopped at its site by then, and has to run somewhere. */
export const mayQueryVault = (sources: readonly string[], { guest, site, point }: VaultQueryStep): boolean =>
  point !== undefined || hasConsent(sources, guest, site);

/** Reveals nothing from the vault, not even whether the VM exists. */
export const describeMissingConsent = (guest: string, namespace: string): string =>
  `recovering ${guest} in namespace ${namespace} needs an administrator's consent for the site that it comes from: ` +
  `kubectl annotate namespace ${namespace} ${CONSENT_ANNOTATION}=SITE:${sourceOf(guest)}`;
