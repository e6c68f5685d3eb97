/**
 * The faults that Twinrun promises to survive, what it answers to each, and the tests that prove it: printed by a run of the tests
 * with what came of them. A test is named by the id in its title: `[power-loss-primary]`.
 */
export type SeenTest = { readonly name: string; readonly status: "passed" | "failed" | "skipped" };

export type FaultRow = {
  readonly fault: string;
  readonly answer: string;
  readonly tests: readonly string[];
};

export type Verdict = "pass" | "FAIL" | "not run";

/** Of recovery points at another site. */
const recoveryFaults: readonly FaultRow[] = [
  {
    fault: "the line to the vault is gone for minutes",
    answer: "one point afterwards has all that was written meanwhile",
    tests: ["vault-outage"],
  },
  {
    fault: "the line to the vault is gone for hours",
    answer: "the log becomes marks at its limit: copied from the disks afterwards",
    tests: ["journal-limit", "journal-full-copy"],
  },
  {
    fault: "the line to the vault breaks in a point",
    answer: "all of it comes again; the point before is the newest",
    tests: ["vault-link-breaks", "point-count-mismatch"],
  },
  {
    fault: "the line to the vault is too slow",
    answer: "whole points, further apart; what it would have to carry is said",
    tests: ["vault-link-slow"],
  },
  {
    fault: "the side that sends the points is lost, or a takeover",
    answer: "the other side goes on with what it knows, one point is late",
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
    fault: "nobody knows what the vault lacks, as after a boot",
    answer: "both sides' hashes are compared, only differences are sent",
    tests: ["journal-restart", "vault-hash-resync"],
  },
  {
    fault: "an engine, a courier or a vault dies at any moment",
    answer: "no point is torn, none that was kept is missing",
    tests: ["points-soak", "points-consistent", "courier-killed", "vault-kill-random"],
  },
  {
    fault: "the volume for the logs is full or fails",
    answer: "blocks are copied from the disks; the guest does not notice",
    tests: ["journal-unwritable"],
  },
  {
    fault: "the vault dies or loses power while it merges points",
    answer: "only expired ones are touched, in an order that can break off",
    tests: ["vault-kill-steps", "vault-kill-rename", "vault-power-loss"],
  },
  {
    fault: "the vault is full",
    answer: "new points are refused and said to be, none is given up",
    tests: ["vault-volume-full", "vault-nearly-full", "policy-vault-conditions", "courier-vault-full"],
  },
  {
    fault: "the vault's disk is damaged",
    answer: "found by schedule, the points are named; a whole copy follows",
    tests: ["vault-damage", "vault-scrub"],
  },
  {
    fault: "a source or its certificate is in wrong hands",
    answer: "it adds points; other guests and locked points are out of reach",
    tests: ["stolen-certificate", "site-isolation", "retention-locked"],
  },
  {
    fault: "ransomware encrypts a guest",
    answer: "the change stands out, and the last point before it is named",
    tests: ["ransomware-detected"],
  },
  {
    fault: "the other site has another QEMU or processor",
    answer: "the guest boots from the disks of the same point",
    tests: ["recovery-cold-boot"],
  },
  {
    fault: "the clock of a site is wrong",
    answer: "points keep their order and their time; the difference is said",
    tests: ["courier-clock-back", "merge-wrong-clock", "retention-wrong-clock"],
  },
  {
    fault: "a disk is enlarged, added or removed",
    answer: "the next point has the new shape, earlier ones keep theirs",
    tests: ["vault-disk-changes"],
  },
  {
    fault: "a point expires while it is tested or read",
    answer: "it stays until then",
    tests: ["point-held"],
  },
  {
    fault: "a point does not start",
    answer: "the newest that does is found, the result is kept",
    tests: ["point-does-not-start", "policy-vault-conditions"],
  },
  {
    fault: "the old site comes back after its guest was recovered",
    answer: "the guest stands still there, nothing is deleted",
    tests: ["superseded-guest", "superseded-source"],
  },
  {
    fault: "the vault is away when a guest boots or is taken over",
    answer: "the guest does not wait for it",
    tests: ["boot-without-vault", "points-consistent"],
  },
];

/** Of a machine that is protected while it runs. */
const liveProtectionFaults: readonly FaultRow[] = [
  {
    fault: "the target or the link fails in the copy",
    answer: "the guest goes on where it was",
    tests: ["live-target-qemu-disks", "live-target-qemu-memory", "live-target-agent", "live-links-cut"],
  },
  {
    fault: "the target's QEMU dies in the switch",
    answer: "the source is let go, also after the hand-over",
    tests: ["live-target-qemu-stopped", "live-target-qemu-loaded", "live-target-qemu-granted"],
  },
  {
    fault: "the source's agent dies early",
    answer: "the guest goes on without it; the next agent clears up",
    tests: ["live-source-agent-memory", "live-source-agent-stopped", "live-source-agent-loaded"],
  },
  {
    fault: "the source's agent dies in the freeze",
    answer: "the guest waits for the next agent, or goes on at the target",
    tests: ["live-source-agent-frozen", "live-source-agent-granted"],
  },
  {
    fault: "the source's node is lost",
    answer: "it boots from its disk; once in sync the target takes over",
    tests: ["live-source-power-early", "live-source-power-late"],
  },
  {
    fault: "the target's node is lost in the switch",
    answer: "the guest stands still, and a person decides",
    tests: ["live-target-power"],
  },
  {
    fault: "the quorum is away",
    answer: "nothing is begun; in the switch the guest waits for it",
    tests: ["live-quorum-start", "live-quorum-switch"],
  },
].map((row) => ({ ...row, fault: `live protection: ${row.fault}` }));

export const faultTable: readonly FaultRow[] = [
  {
    fault: "the primary's QEMU dies, or is told to end",
    answer: "its agent tells the standby at once; takeover",
    tests: ["qemu-terminated", "power-button"],
  },
  {
    fault: "the primary's node, agent or link is silent",
    answer: "missed heartbeats on every link, quorum, takeover",
    tests: ["cluster-power-loss", "kubelet-stopped", "failover-during-boot"],
  },
  {
    fault: "the standby is lost",
    answer: "the quorum's grant, alone, a new standby, resync",
    tests: ["power-loss-standby", "standby-vmi-deleted"],
  },
  {
    fault: "the standby's volume is full",
    answer: "marked stale and reported, resynced when there is room",
    tests: ["standby-volume-full"],
  },
  {
    fault: "a disk under the primary fails, hangs, or becomes slow",
    answer: "the guest never sees it: it goes on at the other side; slowness is said",
    tests: ["primary-disk-fails", "primary-disk-hangs", "primary-disk-slow"],
  },
  {
    fault: "a disk under the standby fails or hangs",
    answer: "marked stale and reported, tried again with growing pauses, resynced",
    tests: ["standby-disk-fails", "standby-disk-hangs"],
  },
  {
    fault: "the disks of both sides fail",
    answer: "the guest stands still, says so, and goes on by itself",
    tests: ["both-disks-fail"],
  },
  {
    fault: "the primary's way to the clients is lost",
    answer: "planned hand-over to the host whose network works",
    tests: ["uplink-lost"],
  },
  {
    fault: "one replication link of several is lost",
    answer: "the session goes on over another, protected all the time",
    tests: ["one-link-lost"],
  },
  {
    fault: "the replication links are cut, both sides alive",
    answer: "the quorum decides once; the loser stops",
    tests: ["all-links-cut", "quorum-grants-once"],
  },
  {
    fault: "the quorum is lost",
    answer: "the pair goes on, failover frozen; from the start: nobody starts",
    tests: ["quorum-killed", "quorum-late"],
  },
  {
    fault: "the API server is lost, then the primary's node",
    answer: "takeover without it",
    tests: ["api-server-outage"],
  },
  {
    fault: "the agent or the operator dies, a node is drained",
    answer: "no interruption; hand-over first",
    tests: ["standby-agent-killed", "operators-killed", "primary-drained"],
  },
  ...liveProtectionFaults,
  ...recoveryFaults,
];

/** The result of a row in a run that may hold only some of its tests. test-ids.test.ts checks that all of them exist. */
export function judgeFault({ tests }: FaultRow, seen: readonly SeenTest[]): Verdict {
  const found = tests.map((id) => seen.filter(({ name }) => name.includes(`[${id}]`)));
  const statuses = found.flat().map(({ status }) => status);
  if (statuses.includes("failed")) {
    return "FAIL";
  }
  return found.some((each) => each.length === 0) || statuses.includes("skipped") ? "not run" : "pass";
}
