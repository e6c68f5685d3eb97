/** Doctor's checks of what a host needs to run for years: a correct clock, and current certificates for Kubernetes itself. */
import { type Json, readText } from "../../../lib/json-merge.ts";
import type { Known } from "../../../lib/known.ts";
import { formatAge } from "../../../lib/age.ts";
import { type Finding, unknownFinding, warning } from "./findings.ts";

export type HostFacts = {
  /** The kubelet's Lease, which it renews every 10 s with its own time. */
  readonly lease: Known<Json>;
  /** The node's events on k3s and RKE2, which monitor their certificates. Empty elsewhere. */
  readonly events: Known<readonly Json[]>;
  /** When the Lease was read. */
  readonly nowMs: number;
};

/** A node that has failed stays Ready for up to 50 s, and its Lease is then that old. */
const CLOCK_OFFSET_MS_MAX = 60_000;
/** k3s warns 120 days ahead, which is before a restart may renew them. */
const CERTIFICATE_WARNING_MS = 30 * 86_400_000;

export const checkHost = (facts: HostFacts): readonly Finding[] => [
  ...checkClock(facts),
  ...checkClusterCertificates(facts),
];

function checkClock({ lease, nowMs }: HostFacts): readonly Finding[] {
  if (lease.tag !== "known") {
    return lease.tag === "absent" ? [] : [unknownFinding("Clock", lease, "Lease of the kubelet")];
  }
  const aheadMs = Date.parse(readText(lease.value, "spec", "renewTime") ?? "") - nowMs;
  const offset = `${formatAge(Math.abs(aheadMs))} ${aheadMs > 0 ? "ahead of" : "behind"}`;
  return Math.abs(aheadMs) > CLOCK_OFFSET_MS_MAX
    ? [
        warning(
          "Clock",
          `its clock is about ${offset} that of the host that runs doctor: hosts whose clocks differ refuse each other's new certificates`,
          "check with timedatectl that both have a time server",
        ),
      ]
    : [];
}

function checkClusterCertificates({ events, nowMs }: HostFacts): readonly Finding[] {
  if (events.tag !== "known") {
    return [unknownFinding("ClusterCertificates", events, "events of the node")];
  }
  const remedies = {
    CertificateExpirationWarning: "restart k3s or RKE2 on this node, which renews them; restart one server at a time",
    CACertificateExpirationWarning: "rotate the CAs with the command certificate rotate-ca of k3s or RKE2",
  };
  return Object.entries(remedies).flatMap(([reason, remedy]) => {
    const [date] = events.value
      .filter((event) => event["reason"] === reason)
      .flatMap((event) => readText(event, "message")?.match(/\d{4}-\d\d-\d\dT[\d:]+(Z|[+-][\d:]+)/g) ?? [])
      .sort();
    const isDue = Date.parse(date ?? "") - nowMs < CERTIFICATE_WARNING_MS;
    const message = `a certificate of Kubernetes is valid only until ${date ?? ""}; after that no VM can start`;
    return isDue ? [warning("ClusterCertificates", message, remedy)] : [];
  });
}
