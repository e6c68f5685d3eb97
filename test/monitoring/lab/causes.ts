/**
 * The twelve causes of slowness by which the attribution is scored. Each is real: no stats are faked.
 *
 * The strengths are chosen for guests under emulation, whose healthy request takes some tens of milliseconds. Users feel the weak one
 * barely and the strong one clearly, and the shop stays in sync.
 */
import { randomUUID } from "node:crypto";
import type { Layer } from "../../../src/api/monitoring-status.ts";
import type { FaultyDisk } from "../../lab/faulty-disk.ts";
import type { Lab } from "../../lab/hosts.ts";
import { NODE_ADDRESS, runGuestAction } from "./pairs.ts";
import { compete, confine } from "./cpu-contention.ts";
import type { Strength } from "./recording.ts";
import { type Shop, STANDBY_MIB_PER_SECOND } from "./shop.ts";

type Undo = () => Promise<void> | void;

export type Cause = {
  readonly name: string;
  readonly expected: Layer | "unknown";
  /** The argument of `prepare` and `inject` at each strength. */
  readonly amounts: Readonly<Record<Strength, number>>;
  /** Sets up the conditions under which the cause has an effect. They also apply in the healthy period. */
  readonly prepare?: (shop: Shop, amount: number) => Promise<Undo> | Undo;
  readonly inject: (shop: Shop, amount: number) => Promise<Undo> | Undo;
};

/** A narrow link with so much buffer delays packets, and drops none. */
const BUFFER_MS = 2_000;
const CLIENT_LINK = { mibPerSecond: 0.5, bufferMs: BUFFER_MS };
/** At this rate a copy of the ledger takes longer than a run. */
const SHARED_MIB_PER_SECOND = 6;

export const CAUSES: readonly Cause[] = [
  {
    // Amount: competing busy loops on the only CPU that the guest's QEMU may use.
    name: "node-processor",
    expected: "NodeProcessor",
    amounts: { weak: 1, middle: 3, strong: 6 },
    prepare: ({ pids }) => confine(pids.qemu),
    inject: ({ lab }, loopsCount) => compete(lab, loopsCount),
  },
  {
    // Amount: the CPU limit of QEMU's cgroup, in cores.
    name: "own-limit",
    expected: "ProcessorLimit",
    amounts: { weak: 0.18, middle: 0.11, strong: 0.06 },
    inject: limitQemu,
  },
  {
    // Amount: the IOPS limit of the shop's volume, which another reader saturates.
    name: "disk",
    expected: "Disk",
    amounts: { weak: 70, middle: 30, strong: 12 },
    inject: ({ lab, disks }, requestsPerSecond) => saturateDisk(lab, disks.shop, requestsPerSecond),
  },
  {
    // Amount: the standby volume's throughput in MiB/s. A standby acknowledges before it writes, so its volume matters
    // only when the guest writes more than that, here to a journal.
    name: "standby-disk",
    expected: "StandbyDisk",
    amounts: { weak: 2.8, middle: 2, strong: 1.4 },
    prepare: (shop) => runActionUntil(shop, "journal", "rest"),
    inject: narrowStandbyDisk,
  },
  {
    // Amount: the buffer size in bytes of an upload that saturates the link from the clients to the node.
    name: "client-link",
    expected: "ClientLink",
    amounts: { weak: 20_000, middle: 50_000, strong: 130_000 },
    prepare: narrowClientLink,
    inject: startUpload,
  },
  {
    // Amount: the throughput of the replication links in MiB/s.
    name: "replication-link",
    expected: "ReplicationLink",
    amounts: { weak: 1.1, middle: 0.7, strong: 0.4 },
    inject: ({ lab }, mibPerSecond) => narrowReplication(lab, mibPerSecond),
  },
  {
    // Amount: the engine's CPU limit in cores, as in an agent's pod. Competing loops would slow down the whole node.
    name: "engine",
    expected: "Engine",
    amounts: { weak: 0.055, middle: 0.04, strong: 0.027 },
    inject: limitEngine,
  },
  {
    // Amount: the MiB that the guest rewrites continuously, at its lowest priority so that requests do not wait for its vCPU.
    name: "guest-memory",
    expected: "GuestMemory",
    amounts: { weak: 4, middle: 10, strong: 24 },
    inject: (shop, mibCount) => runActionUntil(shop, `rewrite ${mibCount}`, "rest"),
  },
  {
    // Amount: busy loops in the guest, which has one vCPU.
    name: "guest-load",
    expected: "GuestLoad",
    amounts: { weak: 2, middle: 4, strong: 8 },
    inject: (shop, loopsCount) => runActionUntil(shop, `loops ${loopsCount}`, "rest"),
  },
  {
    // As "disk", but it is the volume of the ledger, which the shop queries for each order.
    name: "dependency",
    expected: "Dependency",
    amounts: { weak: 40, middle: 22, strong: 12 },
    prepare: (shop) => runActionUntil(shop, `ledger ${shop.ledger.address}`, "ledger"),
    inject: ({ lab, disks }, requestsPerSecond) => saturateDisk(lab, disks.ledger, requestsPerSecond),
  },
  {
    // Amount: the buffer in milliseconds of a link that otherwise suffices for the shop, and carries an unthrottled
    // full copy of the ledger. The copy lasts until the bottleneck is removed.
    name: "resync",
    expected: "Resync",
    amounts: { weak: 30, middle: 60, strong: 130 },
    prepare: ({ lab }, bufferMs) => shareReplicationLink(lab, bufferMs),
    inject: startResync,
  },
  {
    // Amount: the milliseconds that the application sleeps in each request, which is invisible outside the guest.
    name: "application",
    expected: "unknown",
    amounts: { weak: 35, middle: 100, strong: 250 },
    inject: (shop, ms) => runActionUntil(shop, `dawdle ${ms * 1_000}`, "dawdle"),
  },
];

function limitQemu({ groups }: Shop, cores: number): Undo {
  groups.qemu.limit(cores);
  return () => {
    groups.qemu.limit(undefined);
  };
}

async function narrowStandbyDisk({ disks }: Shop, mibPerSecond: number): Promise<Undo> {
  await disks.shopStandby.limitBandwidth(mibPerSecond);
  return () => disks.shopStandby.limitBandwidth(STANDBY_MIB_PER_SECOND);
}

function narrowClientLink({ lab }: Shop): Undo {
  lab.narrowLink("guest", CLIENT_LINK);
  return () => {
    lab.widenLink("guest");
  };
}

function startUpload({ lab }: Shop, bufferBytes: number): Undo {
  const program = new URL("upload.ts", import.meta.url).pathname;
  const upload = lab.spawn("c", [process.execPath, program, NODE_ADDRESS, String(bufferBytes)], {
    stdio: "ignore",
  });
  return () => void upload.kill("SIGKILL");
}

function limitEngine({ groups, pids }: Shop, cores: number): Undo {
  const release = groups.engine.admit(pids.engine);
  groups.engine.limit(cores);
  return release;
}

function startResync({ cluster, ledger }: Shop): Undo {
  cluster.reassign(ledger.name, { checkpoint: {}, fullResync: randomUUID() });
  return () => undefined;
}

async function runActionUntil({ lab, shop }: Shop, action: string, endingAction: string): Promise<Undo> {
  await runGuestAction(lab, shop, action);
  return () => runGuestAction(lab, shop, endingAction);
}

/** A limit alone would let the guest's few requests pass at once. Behind a reader that uses it up, each of them waits. */
async function saturateDisk(lab: Lab, disk: FaultyDisk, requestsPerSecond: number): Promise<Undo> {
  await disk.limitIops(requestsPerSecond);
  const reader = lab.spawn("a", ["dd", `if=${disk.path}`, "of=/dev/null", "bs=4096", "iflag=direct"], {
    stdio: "ignore",
  });
  return () => {
    reader.kill("SIGKILL");
    return disk.limitIops(0);
  };
}

function narrowReplication(lab: Lab, mibPerSecond: number): Undo {
  const networks = ["replication1", "replication2"] as const;
  networks.forEach((network) => {
    lab.narrowLink(network, { mibPerSecond, bufferMs: BUFFER_MS });
  });
  return () => {
    networks.forEach((network) => {
      lab.widenLink(network);
    });
  };
}

/**
 * Routes both replication links of host A through one bottleneck. Otherwise a copy would use the idle link and have no effect.
 */
function shareReplicationLink(lab: Lab, bufferMs: number): Undo {
  const run = (command: string): void => void lab.run("a", command.split(" "));
  const devices = ["repl1", "repl2"];
  run("ip link add line up type ifb");
  run(`tc qdisc add dev line root tbf rate ${SHARED_MIB_PER_SECOND * 8 * 2 ** 20}bit burst 64kb latency ${bufferMs}ms`);
  for (const device of devices) {
    run(`tc qdisc add dev ${device} clsact`);
    run(`tc filter add dev ${device} egress u32 match u32 0 0 action mirred egress redirect dev line`);
  }
  return () => {
    for (const device of devices) {
      run(`tc qdisc delete dev ${device} clsact`);
    }
    run("ip link delete line");
  };
}
