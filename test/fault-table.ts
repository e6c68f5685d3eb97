/**
 * The faults that Twinrun promises to survive, what it answers to each, and the tests that prove it: printed by a run of the tests
 * with what came of them. A test is named by the beginning or the whole of its name, with the groups it is in.
 */
export type SeenTest = { readonly name: string; readonly status: "passed" | "failed" | "skipped" };

export type FaultRow = {
  readonly fault: string;
  readonly answer: string;
  readonly tests: readonly string[];
  /** Its tests are among the long ones, which are no part of a whole run. */
  readonly isLong?: true;
};

export type Verdict = "pass" | "FAIL" | "not run";

/** Of recovery points at another site. */
const recoveryFaults: readonly FaultRow[] = [
  {
    fault: "the line to the vault is gone for minutes",
    answer: "one point afterwards has all that was written meanwhile",
    tests: ["a vault that is away is trouble; once it is there, one point has all that was written meanwhile"],
  },
  {
    fault: "the line to the vault is gone for hours",
    answer: "the log becomes marks at its limit: copied from the disks afterwards",
    tests: [
      "a log at its limit becomes marks, and the next piece has one again",
      "a log that was full: what it lacks is copied from the disks",
    ],
  },
  {
    fault: "the line to the vault breaks in a point",
    answer: "all of it comes again; the point before is the newest",
    tests: [
      "a line that breaks in the midst of points costs none of those that are there",
      "a point whose counts do not fit is refused, and what was sent counts for nothing",
    ],
  },
  {
    fault: "the line to the vault is too slow",
    answer: "whole points, further apart; what it would have to carry is said",
    tests: ["what is on its way belongs to the backlog, and a line that is too slow for it is named"],
  },
  {
    fault: "the side that sends the points is lost, or a takeover",
    answer: "the other side goes on with what it knows, one point is late",
    tests: [
      "points of a guest in FaultTolerant hold what its clients were told",
      "points of a guest in HighAvailability hold what its clients were told",
      "every point of a pair is what the disks held, in every order of events",
      "in every order of points, words and losses somebody sends",
      "in every order of events all that was written since a known point counts as lacking",
      "in simulated lives of couriers and their vault no point is torn",
      "the courier of the highest term is listened to, and of equal ones the newest",
    ],
  },
  {
    fault: "nobody knows what the vault lacks, as after a boot",
    answer: "both sides' hashes are compared, only differences are sent",
    tests: [
      "the next engine knows what the vault lacks, unless somebody may have written in between",
      "a vault that forgot points, and an engine that knows nothing",
    ],
  },
  {
    fault: "an engine, a courier or a vault dies at any moment",
    answer: "no point is torn, none that was kept is missing",
    tests: [
      "points that a vault has kept are what the disks held, whatever is killed on the way",
      "every point is one instant of the guest's disk, whatever dies on the way",
      "a courier that is killed is followed by one that goes on",
      "a kill at any moment hurts no point",
    ],
  },
  {
    fault: "the volume for the logs is full or fails",
    answer: "blocks are copied from the disks; the guest does not notice",
    tests: ["a folder that cannot be written to costs the log, and nothing else"],
  },
  {
    fault: "the vault dies or loses power while it merges points",
    answer: "only expired ones are touched, in an order that can break off",
    tests: [
      "a kill at the step",
      "a kill in the middle of the rename that ends a merge hurts no point",
      "a loss of power hurts no point",
    ],
  },
  {
    fault: "the vault is full",
    answer: "new points are refused and said to be, none is given up",
    tests: [
      "a full volume costs no point, and takes new ones as soon as it has room",
      "a nearly full volume merges what fits, also behind points that do not",
      "a policy repeats what its vault says: StorageSufficient",
      "a full vault is trouble for as long as it is full, and says so",
    ],
  },
  {
    fault: "the vault's disk is damaged",
    answer: "found by schedule, the points are named; a whole copy follows",
    tests: [
      "a store finds damage on its disk, and the points that show it",
      "points are verified by schedule, and a whole copy follows",
    ],
  },
  {
    fault: "a source or its certificate is in wrong hands",
    answer: "it adds points; other guests and locked points are out of reach",
    tests: [
      "whoever has stolen a source's certificate adds points, and takes none away that is locked",
      "one site neither sees nor reads what another one sent, nor sends in its place",
      "the schedule of retention a shorter schedule does not shorten what is locked already",
    ],
  },
  {
    fault: "ransomware encrypts a guest",
    answer: "the change stands out, and the last point before it is named",
    tests: ["a guest that begins to encrypt its disks stands out"],
  },
  {
    fault: "the other site has another QEMU or processor",
    answer: "the guest boots from the disks of the same point",
    tests: ["a guest boots, and it is known why"],
  },
  {
    fault: "the clock of a site is wrong",
    answer: "points keep their order and their time; the difference is said",
    tests: [
      "a clock that is set back neither makes points younger nor keeps the next one waiting",
      "a store merges what retention does not keep, whatever a clock says",
      "the schedule of retention a group keeps hourly and daily points although its clock",
    ],
  },
  {
    fault: "a disk is enlarged, added or removed",
    answer: "the next point has the new shape, earlier ones keep theirs",
    tests: ["a store follows disks that are enlarged, added, removed or made anew"],
  },
  {
    fault: "a point expires while it is tested or read",
    answer: "it stays until then",
    tests: ["a store gives files to boot from, and holds the point until they are gone"],
  },
  {
    fault: "a point does not start",
    answer: "the newest that does is found, the result is kept",
    tests: [
      "where the newest point does not start, the one is found that still does",
      "a policy repeats what its vault says: RecoveryTested",
    ],
  },
  {
    fault: "the old site comes back after its guest was recovered",
    answer: "the guest stands still there, nothing is deleted",
    tests: [
      "a guest that runs at another site by now is neither run, taken over nor booted here",
      "a source is superseded when its guest is started elsewhere, and nothing that it says ends that",
    ],
  },
  {
    fault: "the vault is away when a guest boots or is taken over",
    answer: "the guest does not wait for it",
    tests: [
      "a guest whose vault is away boots all the same, and the log says so",
      "every point is one instant of the guest's disk, whatever dies on the way, also in a takeover while the vault is down",
    ],
  },
];

/** Of a machine that is protected while it runs. */
const liveProtectionFaults: readonly FaultRow[] = [
  {
    fault: "the target or the link fails in the copy",
    answer: "the guest goes on where it was",
    tests: [
      "the target's QEMU dies while disks",
      "the target's QEMU dies while memory",
      "the target's agent dies",
      "the links fall silent",
    ],
  },
  {
    fault: "the target's QEMU dies in the switch",
    answer: "the source is let go, also after the hand-over",
    tests: [
      "the target's QEMU dies when the guest has stopped",
      "the target's QEMU dies when it has everything",
      "the target's QEMU dies after the hand-over",
    ],
  },
  {
    fault: "the source's agent dies early",
    answer: "the guest goes on without it; the next agent clears up",
    tests: [
      "the source's agent dies while memory",
      "the source's agent dies when the guest has stopped",
      "the source's agent dies when the target has everything",
    ],
  },
  {
    fault: "the source's agent dies in the freeze",
    answer: "the guest waits for the next agent, or goes on at the target",
    tests: ["the source's agent dies when the source is frozen", "the source's agent dies after the hand-over"],
  },
  {
    fault: "the source's node is lost",
    answer: "it boots from its disk; once in sync the target takes over",
    tests: ["the source's node loses power before", "the source's node loses power after"],
  },
  {
    fault: "the target's node is lost in the switch",
    answer: "the guest stands still, and a person decides",
    tests: ["the target's node loses power after the hand-over"],
  },
  {
    fault: "the quorum is away",
    answer: "nothing is begun; in the switch the guest waits for it",
    tests: ["the quorum is away from the start", "the quorum is away in the switch"],
  },
].map(({ fault, answer, tests }) => ({
  fault: `live protection: ${fault}`,
  answer,
  tests: tests.map((name) => `in a live protection ${name}`),
  isLong: true,
}));

export const faultTable: readonly FaultRow[] = [
  {
    fault: "the primary's QEMU dies, or is told to end",
    answer: "its agent tells the standby at once; takeover",
    tests: [
      "a QEMU that is told to end loses its clients nothing",
      "a power button that is pressed on a protected guest",
    ],
  },
  {
    fault: "the primary's node, agent or link is silent",
    answer: "missed heartbeats on every link, quorum, takeover",
    tests: [
      "on a cluster the primary's node loses power",
      "on a cluster the kubelet of the primary's node is stopped",
      "a guest that is taken over while it boots comes up on the other host",
    ],
  },
  {
    fault: "the standby is lost",
    answer: "the quorum's grant, alone, a new standby, resync",
    tests: [
      "on a cluster the standby's node loses power",
      "on a cluster the standby's VirtualMachineInstance is deleted by hand",
    ],
  },
  {
    fault: "the standby's volume is full",
    answer: "marked stale and reported, resynced when there is room",
    tests: ["a full volume of the standby costs protection, nothing else"],
  },
  {
    fault: "a disk under the primary fails, hangs, or becomes slow",
    answer: "the guest never sees it: it goes on at the other side; slowness is said",
    tests: [
      "the primary's disk fails a write",
      "the primary's disk fails a read",
      "the primary's disk hangs",
      "the primary's disk becomes slow",
    ],
  },
  {
    fault: "a disk under the standby fails or hangs",
    answer: "marked stale and reported, tried again with growing pauses, resynced",
    tests: ["the standby's disk fails", "the standby's disk hangs"],
  },
  {
    fault: "the disks of both sides fail",
    answer: "the guest stands still, says so, and goes on by itself",
    tests: ["both disks fail, the primary's volume is full"],
  },
  {
    fault: "the primary's way to the clients is lost",
    answer: "planned hand-over to the host whose network works",
    tests: ["a guest whose clients cannot reach it any more moves to the other host"],
  },
  {
    fault: "one replication link of several is lost",
    answer: "the session goes on over another, protected all the time",
    tests: ["a guest that loses one replication link after the other stays protected"],
  },
  {
    fault: "the replication links are cut, both sides alive",
    answer: "the quorum decides once; the loser stops",
    tests: [
      "on a cluster both replication links between the nodes are cut",
      "the rules over the wire of both sides asking at once on one version exactly one is granted",
    ],
  },
  {
    fault: "the quorum is lost",
    answer: "the pair goes on, failover frozen; from the start: nobody starts",
    tests: [
      "on a cluster all replicas of the quorum service are killed",
      "without a quorum the guest waits, and with the quorum it starts once",
    ],
  },
  {
    fault: "the API server is lost, then the primary's node",
    answer: "takeover without it",
    tests: ["on a cluster the API server is away, and then the primary's node loses power"],
  },
  {
    fault: "the agent or the operator dies, a node is drained",
    answer: "no interruption; hand-over first",
    tests: [
      "on a cluster the agent of the standby is killed",
      "on a cluster both operators are killed",
      "on a cluster the primary's node is drained",
    ],
  },
  ...liveProtectionFaults,
  ...recoveryFaults,
];

/** What came of the tests of a row; in a whole run one that nobody has seen, not even skipped, is a failure as well. */
export function judgeFault({ tests, isLong }: FaultRow, seen: readonly SeenTest[], isWhole: boolean): Verdict {
  const found = tests.map((name) => seen.filter((test) => test.name.startsWith(name)));
  const isMissing = found.some((each) => each.length === 0);
  if (found.flat().some(({ status }) => status === "failed") || (isMissing && isWhole && isLong !== true)) {
    return "FAIL";
  }
  return isMissing || found.flat().some(({ status }) => status === "skipped") ? "not run" : "pass";
}
