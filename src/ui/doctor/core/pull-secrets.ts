/**
 * Doctor's check of images that come from a private registry. The chart gives its pull secrets to the pods of its release; but
 * the hook runs in the pods of guests, which have those of the default service account of their namespace.
 */
import { type Known, valueOr } from "../../../lib/known.ts";
import type { ServiceAccount } from "../../../cluster/core/objects/object-views.ts";
import type { Workload } from "../../../cluster/core/objects/pod-views.ts";
import type { ClusterFacts } from "./facts.ts";
import { componentOf } from "../../../cluster/core/objects/workloads.ts";
import { type Finding, ok, warning } from "./findings.ts";

/** Returns no findings without a private registry, or if the account cannot be read. */
export function checkPullSecrets(
  { workloads }: Pick<ClusterFacts, "workloads">,
  namespace: string,
  account: Known<ServiceAccount>,
): readonly Finding[] {
  const secret = findOwnSecret(valueOr(workloads, []));
  if (secret === undefined || account.tag !== "known") {
    return [];
  }
  const { imagePullSecrets = [] } = account.value;
  const patch = JSON.stringify({ imagePullSecrets: [{ name: secret }] });
  return imagePullSecrets.length > 0
    ? [ok("PullSecrets", `pods of VMs in ${namespace} have pull secrets`)]
    : [
        warning(
          "PullSecrets",
          `Twinrun's images are in a private registry, and pods of VMs in ${namespace} have no pull secret for the hook`,
          `create Secret ${secret} there, then kubectl patch serviceaccount default -n ${namespace} -p '${patch}'`,
        ),
      ];
}

/** The Secret with which the operator's own image is pulled. */
function findOwnSecret(workloads: readonly Workload[]): string | undefined {
  const operator = workloads.find((each) => componentOf(each) === "operator");
  return operator?.spec?.template?.spec?.imagePullSecrets?.[0]?.name;
}
