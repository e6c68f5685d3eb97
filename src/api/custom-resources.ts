/** All custom resources. CRDs, RBAC rules and documentation are generated from this list. */
import type { CustomResource } from "./custom-resource.ts";
import { drPolicyResource } from "./dr-policy.ts";
import { guestPairResource } from "./guest-pair.ts";
import { protectedVmResource } from "./protected-vm.ts";
import { splitSitePairResource } from "./split-site-pair.ts";
import { usageHistoryResource } from "./usage-history.ts";

export const customResources: readonly CustomResource[] = [
  protectedVmResource,
  guestPairResource,
  splitSitePairResource,
  drPolicyResource,
  usageHistoryResource,
];
