/**
 * The tests that assert each table row of docs/concepts/guarantees.md and docs/reference/failures.md. test-ids.test.ts fails for a
 * row that is missing here.
 *
 * A key is the row's first cell, or as many cells as make it unique, with the text of each link in its place. A test is the id in
 * its title, or a fault of the soak test that CI injects (`essentialFaults` in shards.ts).
 */
export const guaranteeTests: Readonly<Record<string, readonly string[]>> = {
  // FaultTolerant
  "Primary's QEMU, engine, agent or host": [
    "killPrimaryQemu",
    "killPrimaryEngine",
    "killPrimaryAgent",
    "powerOffPrimary",
  ],
  "Primary's disk fails, fills up or hangs": ["primary-disk-fails", "primary-disk-hangs"],
  "Primary's uplink loses its carrier": ["uplink-lost"],
  "Primary's port leaves its bridge": ["bridge-recreated", "network-restarts", "pod-port-lost"],
  "Standby's port leaves its bridge": ["bridge-recreated", "network-restarts", "portless-standby-stays"],
  "Standby's node shuts down": ["standby-node-shuts-down"],
  "Standby's QEMU, engine, agent, host or disk": [
    "standby-processes-killed",
    "powerOffStandby",
    "standby-disk-fails",
    "standby-qemu-hangs",
  ],
  "One of several replication links": ["one-link-lost"],
  "All replication links": ["cutBothLinks", "all-links-cut", "quorum-grants-once"],
  "Both replicas' disks": ["both-disks-fail", "stall-standby-recovers"],
  "Quorum | The VM runs, but failover and switchover are blocked": ["quorum-late", "quorum-and-replica"],
  "Quorum and one replica": ["quorum-and-replica"],

  // Durable commits
  "A reply waits for": ["standby-disk-slow", "reply-awaits-writes", "flushes-awaited", "flushes-only-ordered"],
  "A write waits for the standby": ["ring-order", "write-awaits-standby"],
  "A HighAvailability failover loses": ["ring-limit", "reboot-with-writes", "write-awaits-standby"],
  "Only the standby returns from a blackout": [
    "blackout-standby-boots",
    "blackout-standby-content",
    "blackout-standby-waits",
  ],
  "No NIC, so that no output can be buffered": ["flushes-without-nic"],
  "More than 64 disks; `aio=io_uring` or `cache=unsafe` on a standalone host": [
    "ring-disk-limit",
    "ring-unsafe-cache",
    "ring-io-uring",
  ],

  // Double failures
  "The primary fails, or a switchover begins": ["second-power-loss", "takeover-syncs-first"],
  "The standby's QEMU hangs": ["hung-standby-boots"],
  "The standby's disk cannot sync": ["unsynced-standby-waits", "takeover-sync-fails"],
  "The standby fails, or is being resynced": ["standby-then-primary", "resync-interrupted"],
  "The standby fails": ["stale-standby-override"],
  "A resync is copying the disks": ["resync-interrupted"],
  "A resync is copying only the memory": ["memory-resync-override"],
  "Both hosts lose power | The primary returns": ["blackout-primary-returns"],
  "Both hosts lose power | Only the standby returns": [
    "blackout-standby-boots",
    "blackout-standby-content",
    "blackout-simulated",
  ],
  "The same without durable commits": ["blackout-standby-waits", "blackout-standby-content", "owner-image-recreated"],
  "One host fails": ["standby-refilled", "former-primary-reverted", "refillStandbyDevice", "revertPrimaryHost"],
  "The VM is stopped in sync": ["stopped-owner-emptied", "operator-starts-standby", "older-volume-refused"],
  "Both hosts lose power | The owner's volume is emptied, refilled or reverted": [
    "blackout-owner-emptied",
    "older-volume-refused",
  ],
  "Both hosts lose power | Both return, and the owner's whole server was reverted": [
    "owner-reverted",
    "reverted-owner-waits",
  ],
  "The primary fails, or the VM is stopped": ["reverted-successor-waits"],
  "Both hosts are off": ["reverted-owner-alone"],
  "Both hosts lose power | Only the standby returns, and its whole server was reverted to a snapshot from the same replication session":
    ["standby-reverted"],
  "A pair store's server has run alone": ["force-sole-retires"],

  // Silent damage
  "A verification finds that the disks differ": ["damage-verified"],
  "A resync finds a difference that no record explains": ["damage-compared"],
  "A reboot, power loss, switchover or replaced disk, without damage": ["ordinary-faults-heal"],

  // Storage stalls
  Works: ["primary-disk-hangs"],
  "Stalls, and both recover": ["stall-both-writing", "stall-standby-idle"],
  "Stalls, and recovers alone": ["stall-standby-recovers", "stall-grace"],
  "Blocks a VM write for 5 s, or a sync or the test write for 30 s": [
    "standby-write-timeout",
    "standby-sync-timeout",
    "stall-standby-dropped",
    "stall-both-writing",
  ],

  // Failures during live protection
  "Target, its node, or the link": ["live-early-kills", "live-model-outages", "live-model-outcomes"],
  "Source agent | During the copy": ["live-early-kills"],
  "Source agent | After QEMU paused the VM": ["live-guard"],
  "Source agent | Source frozen, quorum not yet contacted": ["live-model-outages", "live-early-kills"],
  "Source agent or node": ["live-source-agent-late", "live-source-power-late", "live-model-outcomes"],
  "Source node": ["live-source-power-early"],
  "Target agent": ["live-target-agent", "live-model-outages"],
  Target: ["live-target-qemu-granted", "live-model-outcomes"],
  "Target node": ["live-target-power", "live-model-outages"],
  "Quorum | Before the copy": ["live-quorum-start", "live-start-overdue"],
  "Quorum | During the switch": ["live-quorum-switch", "live-model-outages"],
};

/** Returns the rows of all tables without their headers, as `cell | cell`. */
function listRows(page: string): string[] {
  const lines = page.split("\n").map((line) => line.trim());
  const isRule = (line = ""): boolean => /^[|][ :|-]+$/.test(line);
  return lines
    .filter((line, index) => line.startsWith("|") && !isRule(line) && !isRule(lines[index + 1]))
    .map((line) => line.replaceAll(/\[([^\]]+)\]\([^)]+\)/g, "$1").slice(2, -2));
}

/** Lists the rows without a test, and the keys that do not name exactly one row. */
export function listUntestedRows(page: string, tests: typeof guaranteeTests): string[] {
  const rows = listRows(page);
  const isKeyOf = (key: string, row: string): boolean => `${row} |`.startsWith(`${key} |`);
  const untested = rows.filter(
    (row) => !Object.entries(tests).some(([key, ids]) => isKeyOf(key, row) && ids.length > 0),
  );
  const unclear = Object.keys(tests).filter((key) => rows.filter((row) => isKeyOf(key, row)).length !== 1);
  return [
    ...untested.map((row) => `test/guarantees.ts has no test for the row: ${row}`),
    ...unclear.map((key) => `no row, or more than one, begins with: ${key}`),
  ];
}
