/**
 * A faulty QEMU beside a healthy VM, under one agent that has a memory limit. The healthy VM must notice nothing. The faulty one
 * must stay up, and its status must name each fault that is not harmless.
 */
import { expect, test } from "@jest/globals";
import type { Socket } from "node:net";
import type { GuestStatus } from "../../../src/agent/guest-status.ts";
import { present } from "../../../src/lib/assert.ts";
import { CAPTURE_WORD } from "../../../src/platform/memory/capture-layout.ts";
import { RING_OFFSET, WORD } from "../../../src/platform/memory/shim-layout.ts";
import { shareFixture } from "../../fixtures/shared-fixture.ts";
import { waitForShimCheckpoints } from "../../lab/checkpoint-path.ts";
import { type Cluster, createCluster } from "../../lab/cluster.ts";
import { buildFaultyShim, encodeMirrorRequest, FaultyQemu } from "../../lab/faulty-qemu.ts";
import { waitForGuest } from "../../lab/guest-health.ts";
import { withLab } from "../../lab/hosts.ts";
import { provideImage } from "../../lab/images.ts";
import { MemoryCap } from "../../lab/memory-cap.ts";
import { type PlacedGuest, placeGuest } from "../../lab/placement.ts";
import { countBoots, expectUnnoticed, type Scenario, waitTimeoutMs } from "../guest-scenario.ts";

const MIB = 2 ** 20;
const CAP_BYTES = 640 * MIB;
const WRITES_HEAD = 0;
/** The guest OS does not use it, so a write of zeros that only the standby gets makes no difference. */
const SPARE_DISK = "disk1";

type Node = Omit<Scenario, "guest"> & {
  readonly faulty: PlacedGuest;
  readonly healthy: PlacedGuest;
  readonly cap: MemoryCap;
};

type Attack = {
  readonly qemu: FaultyQemu;
  /** Many values are read only when an engine attaches. Resolves when a new one has the VM, and `meanwhile` has ended. */
  readonly restartEngine: (meanwhile?: () => Promise<void>) => Promise<unknown>;
  readonly waitUntil: (what: string, isDone: (status: GuestStatus) => boolean) => Promise<unknown>;
  /** `repeat` renews a fault from which the engine recovers before its next report. */
  readonly expectCause: (cause: string, repeat?: () => unknown) => Promise<unknown>;
};

const useNode = shareFixture<Node>((body) => {
  const cap = new MemoryCap();
  return withLab({ controlGroups: [cap.name] }, async (lab) => {
    const image = await provideImage("busybox", () => undefined);
    const place = (name: string, index: number): PlacedGuest =>
      placeGuest(lab, { name, kind: "busybox", image, index, disksCount: 2 }, "a");
    const guests = [place("faulty", 0), place("healthy", 1)] as const;
    const shim = buildFaultyShim(lab, cap.exitPath);
    // A busy host must not cause a failover.
    const cluster = await createCluster(lab, {
      guests,
      firstPrimary: "a",
      shim,
      failover: { detectionTimeoutMs: 4_000 },
    });
    cluster.start();
    cap.apply(present(cluster.agents.a.pid, "the agent"), CAP_BYTES);
    await Promise.all(guests.map((guest) => waitForGuest(guest, waitTimeoutMs)));
    await cluster.waitUntilProtected(waitTimeoutMs);
    await body({ lab, cluster, faulty: guests[0], healthy: guests[1], cap });
  });
});

const readStatus = async (cluster: Cluster, guest: string): Promise<GuestStatus> =>
  present((await cluster.readGuest(guest)).sides.a, `the status of ${guest}`);

async function unseal({ qemu, waitUntil }: Attack, name: "dirty-log" | "activity"): Promise<void> {
  const { ino } = qemu.readStats(name);
  qemu.unseal(name);
  await waitUntil("the memory is replaced", () => qemu.readStats(name).ino !== ino);
}

const advance = (qemu: FaultyQemu, name: "shim" | "writes", word: number, bytes: number): void =>
  qemu.setWord(name, word, qemu.readWord(name, word) + bytes);

/** Resolves with false if the engine has closed the connection. */
const send = (socket: Socket, data: Buffer): Promise<boolean> =>
  new Promise((resolve) => socket.write(data, (error) => resolve((error ?? undefined) === undefined)));

/** Restarts the engine with a wrong word in the shim's header, and corrects that once the status has named it. */
function expectRefusal(attack: Attack, word: number, value: number, cause: string): Promise<unknown> {
  const { qemu, restartEngine, expectCause } = attack;
  const valid = qemu.readWord("shim", word);
  qemu.setWord("shim", word, value);
  return restartEngine(async () => {
    await expectCause(cause);
    qemu.setWord("shim", word, valid);
  });
}

/** After each, the VM must become protected again. */
const attacks: Readonly<Record<string, (attack: Attack) => Promise<unknown>>> = {
  "sealed files cannot shrink": ({ qemu }) => {
    const names = ["shim", "capture", "writes", "activity", "dirty-log"] as const;
    expect(names.filter((name) => qemu.resize(name, 0))).toEqual([]);
    return Promise.resolve();
  },
  "ten connections write 32 MiB each to one mirror": async ({ qemu }) => {
    const sockets = await Promise.all(Array.from({ length: 10 }, () => qemu.connectMirror(SPARE_DISK)));
    const write = encodeMirrorRequest("write", 32 * MIB);
    const results = await Promise.all(
      sockets.map(async (socket) => socket !== undefined && (await send(socket, write))),
    );
    expect(results.filter((isSent) => isSent)).toHaveLength(1);
  },
  "the mirror's replies are never read": ({ qemu, expectCause }) => {
    const flushes = Buffer.concat(Array.from({ length: 32_768 }, () => encodeMirrorRequest("flush", 0)));
    return expectCause("without reading the replies", async () => {
      const socket = await qemu.connectMirror(SPARE_DISK);
      while (socket !== undefined && (await send(socket, flushes))) {
        // An engine without a limit would take them until the kernel kills it.
      }
    });
  },
  "the write ring runs backwards": ({ qemu, expectCause }) =>
    expectCause("its head has moved backwards", () => advance(qemu, "writes", WRITES_HEAD, -(2 ** 24))),
  "the write ring ignores its limit": ({ qemu, expectCause }) =>
    expectCause("exceed its limit", () => advance(qemu, "writes", WRITES_HEAD, 64 * MIB)),
  "a record of the write ring changes": ({ qemu, expectCause }) =>
    expectCause("end within a record", () => {
      const head = qemu.readWord("writes", WRITES_HEAD);
      qemu.setWord("writes", (4096 + (head % (4 * MIB))) / 4 + 1, 2 ** 32 - 16);
      qemu.setWord("writes", WRITES_HEAD, head + 4096);
    }),
  "the output ring has empty records": ({ qemu, expectCause }) =>
    expectCause("corrupted its output ring", () => advance(qemu, "shim", WORD.head, MIB)),
  "the output ring lies beyond its file": (attack) =>
    expectRefusal(attack, WORD.ringOffset, RING_OFFSET + 32 * MIB, `at offset ${RING_OFFSET + 32 * MIB}, which no`),
  "the output ring has 1 GiB of holes": (attack) => {
    attack.qemu.resize("shim", RING_OFFSET + 1024 * MIB);
    return expectRefusal(attack, WORD.ringBytes, 1024 * MIB, `an output ring of ${1024 * MIB} bytes`);
  },
  "the wake descriptor is no eventfd": (attack) =>
    expectRefusal(attack, WORD.wakeFd, attack.qemu.findDescriptor("/dev/null"), "which is no eventfd"),
  "an eventfd is full and blocking": async ({ qemu, restartEngine, waitUntil, expectCause }) => {
    const fd = qemu.readWord("capture", CAPTURE_WORD.permitFd);
    qemu.blockEventfd("capture", CAPTURE_WORD.permitFd);
    await waitUntil("the eventfd is replaced", () => qemu.readWord("capture", CAPTURE_WORD.permitFd) !== fd);
    qemu.release();
    await restartEngine();
    await expectCause("checkpoints fail");
    qemu.setWord("capture", CAPTURE_WORD.permitFd, fd);
    await restartEngine();
  },
  "an epoch has too many pages": async ({ qemu, restartEngine, expectCause }) => {
    qemu.pinWord("capture", CAPTURE_WORD.pagesCount, 2 ** 32 - 1);
    await expectCause("the shim reports 4294967295 pages");
    qemu.release();
    await restartEngine(); // This one would never use the shim's checkpoints again.
  },
  // The seals do not return, so these come last.
  "the activity log has no seal, and shrinks": async (attack) => {
    await unseal(attack, "activity");
    await attack.restartEngine();
    await attack.waitUntil("the VM is protected again", ({ report }) => report?.state === "protected");
    // The log only shortens a resync, so the VM stays protected without it.
    expect(attack.qemu.resize("activity", 0)).toBe(true);
  },
  "the dirty log has no seal, and QEMU then claims an earlier release's shim": async (attack) => {
    const { restartEngine, expectCause } = attack;
    await unseal(attack, "dirty-log");
    await restartEngine();
    await expectCause("dirty log is not sealed");
    await expectRefusal(attack, WORD.readsLeaseEnd, 0, "the shim of a release before 0.5.0");
    await expectCause("dirty log is not sealed");
  },
};

function createAttack(cluster: Cluster, guest: string, qemu: FaultyQemu): Attack {
  const waitUntil = (what: string, isDone: (status: GuestStatus) => boolean | Promise<boolean>): Promise<unknown> =>
    cluster.waitFor(what, ([view]) => view?.sides.a !== undefined && isDone(view.sides.a), waitTimeoutMs);
  const expectCause: Attack["expectCause"] = (cause, repeat) =>
    waitUntil(`the status has "${cause}"`, async ({ trouble, report }) => {
      const messages = [trouble, ...(report?.conditions ?? []).map(({ message }) => message)];
      const isNamed = [...messages, ...(report?.trackersPassedOver ?? [])].some(
        (text) => text?.includes(cause) === true,
      );
      await (isNamed ? undefined : repeat?.());
      return isNamed;
    });
  const restartEngine: Attack["restartEngine"] = async (meanwhile) => {
    const { a, b } = (await cluster.readGuest(guest)).sides;
    const standby = present(b?.enginePid, "the standby's engine");
    // Otherwise the standby could take over before the new engine has looked at the faulty QEMU.
    process.kill(standby, "SIGSTOP");
    try {
      await cluster.killEngine("a", guest);
      await meanwhile?.();
      await waitUntil(
        "a new engine has the VM",
        (now) => now.enginePid !== a?.enginePid && now.report?.state === "alone",
      );
    } finally {
      process.kill(standby, "SIGCONT");
    }
  };
  return { qemu, restartEngine, waitUntil, expectCause };
}

test.each(Object.entries(attacks))(
  "%s",
  (_name, run) =>
    useNode(async ({ lab, cluster, faulty, healthy, cap }) => {
      await waitForShimCheckpoints(cluster, faulty.name, waitTimeoutMs);
      const [target, before] = [await readStatus(cluster, faulty.name), await readStatus(cluster, healthy.name)];
      const { pid } = present(target.qemu, "a QEMU");
      const pids = [cluster.agents.a.pid, target.enginePid, before.enginePid, pid];
      expect(pids.map((each) => cap.has(each ?? 0))).toEqual([true, true, true, false]);
      const startedAtMs = Date.now();

      await expectUnnoticed({ lab, cluster, guest: healthy }, () =>
        expectUnnoticed({ lab, cluster, guest: faulty }, async () => {
          using qemu = new FaultyQemu(lab, faulty.name, pid);
          await run(createAttack(cluster, faulty.name, qemu));
          await cluster.waitUntilProtected(waitTimeoutMs);
        }),
      );

      expect(cluster.listTransitions(healthy.name, startedAtMs)).toEqual([]);
      expect(await readStatus(cluster, healthy.name)).toMatchObject({ enginePid: before.enginePid });
      expect((await readStatus(cluster, faulty.name)).qemu?.pid).toBe(pid);
      expect([cluster.agents.a.startsCount, cap.killsCount, countBoots(faulty)]).toEqual([1, 0, 1]);
    }),
  3 * waitTimeoutMs,
);
