/**
 * Table of the faults that Twinrun must survive, its response to each, and the tests that prove it. A test run prints
 * it with the results. A test is referenced by the id in its title: `[power-loss-primary]`.
 */
export type TestOutcome = { readonly name: string; readonly status: "passed" | "failed" | "skipped" };

export type FaultRow = {
  readonly fault: string;
  readonly response: string;
  readonly tests: readonly string[];
};

export type Verdict = "pass" | "FAIL" | "not run";

/** Disaster recovery faults. */
const recoveryFaults: readonly FaultRow[] = [
  {
    fault: "the link to the vault is down for minutes",
    response: "one point afterwards has all that was written meanwhile",
    tests: ["vault-outage"],
  },
  {
    fault: "the link to the vault is down for hours",
    response: "a full log falls back to a bitmap; blocks are copied from the disks",
    tests: ["journal-limit", "journal-full-copy"],
  },
  {
    fault: "the link to the vault breaks during a point",
    response: "the point is resent; the previous one remains the latest",
    tests: ["vault-link-breaks", "point-count-mismatch"],
  },
  {
    fault: "the link to the vault is too slow",
    response: "complete points, further apart; the required bandwidth is reported",
    tests: ["vault-link-slow"],
  },
  {
    fault: "the replica that sends points is lost, or a failover",
    response: "the other replica continues; one point is late",
    tests: [
      "points-survive-faults",
      "pair-points",
      "sender-election",
      "changed-blocks",
      "point-simulation",
      "courier-term",
    ],
  },
  {
    fault: "the changed blocks are unknown, as after a boot",
    response: "both sides' hashes are compared, only differences are sent",
    tests: ["journal-restart", "vault-hash-resync"],
  },
  {
    fault: "an engine, a DR sender or a vault dies at any moment",
    response: "no point is torn, and no committed point is lost",
    tests: ["points-soak", "points-consistent", "courier-killed", "vault-kill-random"],
  },
  {
    fault: "the volume for the logs is full or fails",
    response: "blocks are copied from the disks; the VM does not notice",
    tests: ["journal-unwritable"],
  },
  {
    fault: "the vault dies or loses power while it merges points",
    response: "only expired points are modified, in a crash-safe order",
    tests: ["vault-kill-steps", "vault-kill-rename", "vault-power-loss"],
  },
  {
    fault: "the vault is full",
    response: "new points are refused and reported; none is deleted",
    tests: ["vault-volume-full", "vault-nearly-full", "policy-vault-conditions", "courier-vault-full"],
  },
  {
    fault: "the vault's disk is damaged",
    response: "a scheduled scrub names the points; a full copy follows",
    tests: ["vault-damage", "vault-scrub"],
  },
  {
    fault: "a source or its certificate is compromised",
    response: "it adds points; other VMs and locked points are out of reach",
    tests: ["stolen-certificate", "site-isolation", "retention-locked"],
  },
  {
    fault: "ransomware encrypts a VM",
    response: "the change stands out, and the last point before it is named",
    tests: ["ransomware-detected"],
  },
  {
    fault: "the other site has another QEMU or CPU",
    response: "the VM boots from the disks of the same point",
    tests: ["recovery-cold-boot"],
  },
  {
    fault: "the clock of a site is wrong",
    response: "points keep their order and their time; the skew is reported",
    tests: ["courier-clock-back", "merge-wrong-clock", "retention-wrong-clock"],
  },
  {
    fault: "a disk is enlarged, added or removed",
    response: "the next point has the new layout, earlier ones keep theirs",
    tests: ["vault-disk-changes"],
  },
  {
    fault: "a point expires while it is tested or read",
    response: "it is retained until that ends",
    tests: ["point-held"],
  },
  {
    fault: "a point does not start",
    response: "the newest that does is found, the result is stored",
    tests: ["point-does-not-start", "policy-vault-conditions"],
  },
  {
    fault: "the old site comes back after its VM was recovered",
    response: "the VM is paused there, and nothing is deleted",
    tests: ["superseded-guest", "superseded-source"],
  },
  {
    fault: "the vault is down when a VM boots or fails over",
    response: "the VM does not wait for it",
    tests: ["boot-without-vault", "points-consistent"],
  },
];

/** Faults during live protection. */
const liveProtectionFaults: readonly FaultRow[] = [
  {
    fault: "the target or the link fails in the copy",
    response: "the VM continues at the source",
    tests: ["live-early-kills", "live-model-outcomes"],
  },
  {
    fault: "the target's QEMU dies in the switch",
    response: "the source resumes, also after the hand-over",
    tests: ["live-early-kills", "live-target-qemu-frozen", "live-target-qemu-granted"],
  },
  {
    fault: "the source's agent dies early",
    response: "the VM continues; the next agent cleans up",
    tests: ["live-early-kills"],
  },
  {
    fault: "the source's agent dies in the freeze",
    response: "the VM waits for the next agent, or continues at the target",
    tests: ["live-early-kills", "live-source-agent-late"],
  },
  {
    fault: "the source's node is lost",
    response: "it boots from its disk; once in sync the target takes over",
    tests: ["live-source-power-early", "live-source-power-late"],
  },
  {
    fault: "the target's node is lost in the switch",
    response: "the VM is paused until a user decides",
    tests: ["live-target-power"],
  },
  {
    fault: "the quorum is down",
    response: "nothing starts; during the switch the VM waits for it",
    tests: ["live-quorum-start", "live-quorum-switch"],
  },
].map((row) => ({ ...row, fault: `live protection: ${row.fault}` }));

export const faultTable: readonly FaultRow[] = [
  {
    fault: "the primary's QEMU dies, or is terminated",
    response: "its agent notifies the standby at once; failover",
    tests: ["qemu-terminated", "power-button"],
  },
  {
    fault: "the primary's node, agent or link is silent",
    response: "missed heartbeats on every link, quorum, failover",
    tests: ["cluster-power-loss", "kubelet-stopped", "failover-during-boot"],
  },
  {
    fault: "the standby is lost",
    response: "the quorum lets the primary run alone; new standby, resync",
    tests: ["power-loss-standby", "standby-vmi-deleted"],
  },
  {
    fault: "the standby's volume is full",
    response: "marked stale and reported, resynced when there is space",
    tests: ["standby-volume-full"],
  },
  {
    fault: "a disk under the primary fails, hangs, or becomes slow",
    response: "the VM fails over without seeing an error; slowness is reported",
    tests: ["primary-disk-fails", "primary-disk-hangs", "primary-disk-slow"],
  },
  {
    fault: "a disk under the standby fails or hangs",
    response: "marked stale and reported, retried with backoff, resynced",
    tests: ["standby-disk-fails", "standby-disk-hangs", "standby-disk-slow"],
  },
  {
    fault: "the disks of both replicas fail",
    response: "the VM is paused, which is reported, and resumes automatically",
    tests: ["both-disks-fail"],
  },
  {
    fault: "the primary's uplink is lost",
    response: "switchover to the host whose network works",
    tests: ["uplink-lost"],
  },
  {
    fault: "one replication link of several is lost",
    response: "the session continues over another, protected all the time",
    tests: ["one-link-lost"],
  },
  {
    fault: "the replication links are cut, both replicas alive",
    response: "the quorum decides once; the loser stops",
    tests: ["all-links-cut", "quorum-grants-once"],
  },
  {
    fault: "the quorum is lost",
    response: "the VM continues, failover is blocked; a new VM does not start",
    tests: ["quorum-killed", "quorum-late"],
  },
  {
    fault: "the API server is lost, then the primary's node",
    response: "failover without it",
    tests: ["api-server-outage"],
  },
  {
    fault: "the agent or the operator dies, a node is drained",
    response: "no interruption; switchover first",
    tests: ["standby-agent-killed", "operators-killed", "primary-drained"],
  },
  ...liveProtectionFaults,
  ...recoveryFaults,
];

/** The result of a row in a run that may hold only some of its tests. test-ids.test.ts checks that all of them exist. */
export function evaluateFault({ tests }: FaultRow, outcomes: readonly TestOutcome[]): Verdict {
  const found = tests.map((id) => outcomes.filter(({ name }) => name.includes(`[${id}]`)));
  const statuses = found.flat().map(({ status }) => status);
  if (statuses.includes("failed")) {
    return "FAIL";
  }
  return found.some((each) => each.length === 0) || statuses.includes("skipped") ? "not run" : "pass";
}
