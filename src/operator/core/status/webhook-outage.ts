/**
 * Message for an admission webhook that the API server cannot call. KubeVirt's webhooks are down for minutes after their node has
 * booted. That needs no user action, so it does not stall the VM, but no VMI can be created meanwhile.
 */
import type { Verdict } from "../../../cluster/core/guest/verdicts.ts";

const CAUSE_LENGTH_MAX = 200;

/** Takes the API server's message, and returns undefined for any other error. */
export function explainWebhookOutage(message: string): string | undefined {
  const [, webhook, errors = ""] = /failed calling webhook "([^"]+)": (.*)/.exec(message) ?? [];
  if (webhook === undefined) {
    return undefined;
  }
  // The innermost error comes last. The others contain addresses that change with each attempt.
  const cause = errors.replace(/^.*: /, "").slice(0, CAUSE_LENGTH_MAX);
  return `webhook ${webhook} is unavailable (${cause}); if this lasts, check ${nameServer(webhook)}`;
}

function nameServer(webhook: string): string {
  if (webhook.endsWith(".cdi.kubevirt.io")) {
    return "CDI's cdi-apiserver pods";
  }
  return webhook.endsWith(".kubevirt.io") ? "KubeVirt's virt-api pods" : "the pods that serve it";
}

/** Appends the outage to a condition, unless that has the status with which nobody is waiting. */
export const addWebhookOutage = <Reason extends string>(
  verdict: Verdict<Reason>,
  outage: string | undefined,
  settledStatus: Verdict["status"],
): Verdict<Reason> =>
  outage === undefined || verdict.status === settledStatus
    ? verdict
    : { ...verdict, message: `${verdict.message}; ${outage}` };
