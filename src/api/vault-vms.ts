/**
 * The VMs in this site's vault, which the operator serves through its aggregated API as `{items: VaultVm[]}`:
 *
 *   GET /apis/subresources.twinrun.dev/v1alpha1/vaultvms                         all VMs
 *   GET /apis/subresources.twinrun.dev/v1alpha1/namespaces/NAMESPACE/vaultvms    those that this namespace may recover
 */
export const VAULT_VMS_RESOURCE = "vaultvms";

/** On the VirtualMachine manifest in a vault: the mode, start order, run strategy and monitoring of its ProtectedVM as JSON. */
export const SOURCE_PROTECTION_ANNOTATION = "twinrun.dev/source-protection";

export type VaultVm = {
  /** NAMESPACE/NAME at its source site. */
  readonly guest: string;
  readonly uid: string;
  readonly site: string;
  /** The namespace in which it would be recovered. In the list of all VMs, one from hosts without Kubernetes has none. */
  readonly namespace?: string | undefined;
  /** Whether that namespace has an administrator's consent. */
  readonly isAllowed: boolean;
  /** Its points ended over a day before those of its site, so it was probably stopped or deleted. */
  readonly isDormant?: boolean | undefined;
  readonly mode: string;
  readonly start: { readonly order: number; readonly waitSeconds?: number | undefined };
  /** Set if `point` shows the same instant as the points of the other VMs in this failover group. */
  readonly group?: string | undefined;
  /** The newest usable point. */
  readonly point?: { readonly number: number; readonly at: string } | undefined;
  /** The size of its disks. */
  readonly bytes: number;
};
