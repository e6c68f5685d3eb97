/**
 * Faults at the critical points of a live protection: the guest never runs twice, and is never stopped needlessly. A
 * client that never reconnects checks each fault, and the taps of both QEMUs show which one has sent packets.
 *
 * Every test can run by itself. A VM is reused until its guest has left its ordinary VMI.
 */
import { afterAll, afterEach, beforeAll, expect, test } from "@jest/globals";
import type { Json } from "../../../src/lib/json-merge.ts";
import { hasOutcome } from "../../../src/replication/core/migration-spec.ts";
import { allowFailPoints, type HaltPoint, MigrationHalt } from "../fail-points.ts";
import {
  expectSilence,
  faultsEndingAtSource,
  faultsEndingAtTarget,
  listAgents,
  listEtcdMembers,
  listQuorumReplicas,
  type MigrationContext,
  withoutPower,
  withoutQuorum,
} from "../migration-faults.ts";
import { MigrationWatch } from "../migration-watch.ts";
import { OrdinaryMachine } from "../ordinary-machine.ts";
import { type Platform, sharePlatform } from "../platform.ts";
import { savePodLogs } from "../pod-logs.ts";
import { SenderWatch } from "../sender-watch.ts";
import { waitUntil } from "../wait-until.ts";
import { ClusterWitness, describeOnCluster, faultMsMax, log, setUpMsMax } from "../witness.ts";

type Context = MigrationContext & { readonly senders: SenderWatch; readonly original: Json };
type ClientOptions = Parameters<typeof ClusterWitness.watch>[2];

/** These connections write to sectors that no earlier test has filled with the same numbers. */
const freshSectors = { firstConnection: 4 };

describeOnCluster(import.meta.filename)("in a live protection", () => {
  let platform: Platform;
  let machinesCount = 0;
  let last: { readonly machine: OrdinaryMachine; isReusable: boolean } | undefined;
  let current: Context | undefined;

  beforeAll(async () => {
    platform = await sharePlatform({ log });
    await allowFailPoints(platform); // Later files keep these agents, which differ only while a fail point is armed.
  }, setUpMsMax);

  afterEach(async () => {
    current?.release();
    current?.senders.stop();
    await current?.watch.stop();
  }, faultMsMax);

  afterAll(async () => {
    try {
      log(`the logs of the pods are in ${savePodLogs(platform, "live-protection-faults")}`);
    } finally {
      await platform.stop();
    }
  }, faultMsMax);

  async function provideMachine(): Promise<OrdinaryMachine> {
    await waitUntil("the agents and the quorum are running again", () => {
      const haveAgents = platform.lab.nodeNames.every((node) => listAgents(platform, node).length > 0);
      const { length } = platform.lab.nodeNames;
      return haveAgents && listQuorumReplicas(platform).length >= length && listEtcdMembers(platform).length >= length;
    });
    if (last?.isReusable === true) {
      last.isReusable = false;
      return last.machine;
    }
    const used = last?.machine;
    last = undefined;
    machinesCount += 1;
    const options = { name: `till${machinesCount}`, address: `10.77.0.${70 + machinesCount}` };
    const [machine] = await Promise.all([OrdinaryMachine.start(platform, options), used?.remove()]);
    last = { machine, isReusable: false };
    return machine;
  }

  /** A machine that runs unprotected and answers its client. */
  async function prepare(client?: ClientOptions): Promise<Context> {
    const machine = await provideMachine();
    current = {
      platform,
      machine,
      original: await machine.readSpec(),
      witness: await ClusterWitness.watch(platform, machine, client),
      watch: new MigrationWatch(platform, machine, log),
      senders: new SenderWatch(machine),
      release: () => {
        new MigrationHalt(platform, machine.source).release();
        new MigrationHalt(platform, machine.target).release();
      },
    };
    return current;
  }

  function arm({ machine }: Context, point: HaltPoint): MigrationHalt {
    const halt = new MigrationHalt(platform, point === "granted" ? machine.target : machine.source);
    halt.arm(point);
    return halt;
  }

  async function protectUpTo(context: Context, point: HaltPoint): Promise<void> {
    const halt = arm(context, point);
    await context.machine.protect();
    await waitUntil(`the migrator is halted at ${point}`, () => halt.isReached);
    log(`${context.machine.name} is halted at ${point}`);
  }

  /** Deletes the ProtectedVM. The caller has armed the first point, so that no further attempt moves the guest before that. */
  async function expectUnchanged({ machine, watch, witness, senders, original, release }: Context): Promise<void> {
    const isCancelled = (): boolean =>
      watch.pair?.spec.liveProtection?.calledOff ?? watch.pair?.spec.liveProtection === undefined;
    await Promise.all([machine.unprotect(), waitUntil("the migration is cancelled", isCancelled).then(release)]);
    await waitUntil("the second side has ended", () => machine.findQemu(machine.target) === undefined);
    await witness.waitForReplies();
    await witness.expectNothingLost();
    expect(senders.stop().hasTargetSent).toBe(false);
    expect(machine.qemu.state).toBe("alive");
    expect(await machine.readSpec()).toEqual(original);
    expect(await waitUntil("the kubelet answers", () => machine.listLeftovers())).toEqual([]);
    last = { machine, isReusable: true };
  }

  test(
    "[live-quorum-start] the quorum is down from the start: nothing starts until it responds",
    async () => {
      const context = await prepare();
      const { machine, watch, witness } = context;
      const halt = arm(context, "disks");
      await withoutQuorum(platform, async () => {
        await machine.protect();
        await watch.waitForReport("that it waits for the quorum", ({ message = "" }) => message.includes("quorum"));
        await witness.waitForReplies();
        expect(new Set(watch.reports.map(({ phase }) => phase))).toEqual(new Set(["Waiting"]));
        expect(halt.isReached).toBe(false);
        expect(await machine.listLeftovers()).toEqual([]);
      });
      await waitUntil("the copy begins", () => halt.isReached);
      await expectUnchanged(context);
    },
    faultMsMax,
  );

  test.each(faultsEndingAtSource.map((fault) => [fault.what, fault] as const))(
    "%s: the guest continues at the source",
    async (_, { at, inject, reason }) => {
      const context = await prepare();
      await protectUpTo(context, at);
      const released = Promise.withResolvers<undefined>();
      const release = (): void => {
        context.release();
        released.resolve(undefined);
      };
      // The next attempt may begin while the fault is still being repaired, and must not move the guest.
      const ending = released.promise.then(async () => {
        const report = await context.watch.waitForReport("an outcome", hasOutcome);
        arm(context, "disks");
        return report;
      });
      const [outcome] = await Promise.all([ending, inject({ ...context, release })]);
      expect(outcome).toMatchObject({ phase: "Stayed", ...(reason === undefined ? {} : { reason }) });
      await expectUnchanged(context);
    },
    faultMsMax,
  );

  test.each(faultsEndingAtTarget.map((fault) => [fault.what, fault] as const))(
    "%s: the guest continues at the target",
    async (_, { at, inject }) => {
      const context = await prepare(freshSectors);
      const { machine, witness, senders } = context;
      await protectUpTo(context, at);
      await inject(context);
      const { status } = await machine.waitUntilProtected();
      expect(status).toMatchObject({ primary: { node: machine.target }, standby: { node: machine.source } });
      await witness.waitForReplies();
      await witness.expectNothingLost();
      expect(senders.stop()).toEqual({ hasTargetSent: true, lateCount: 0 });
      expect(machine.qemu.state).toBe("ended");
    },
    faultMsMax,
  );

  test(
    "[live-source-power-early] the source's node loses power before the target was declared in sync: the guest boots there from its disk",
    async () => {
      const context = await prepare({ ...freshSectors, stallMs: 90_000 });
      const { machine, witness, senders } = context;
      await protectUpTo(context, "frozen");
      await withoutPower(context, machine.source, () => expectSilence(context));
      expect((await machine.waitUntilProtected()).status?.primary?.node).toBe(machine.source);
      expect(senders.stop().hasTargetSent).toBe(false);
      // Each connection ends with the guest's memory. An acknowledged write that the disk lacks would be a further fault.
      const { faults } = await witness.stop();
      expect(faults.map(({ connection }) => connection).toSorted()).toEqual([0, 1, 2, 3]);
      expect(faults.filter(({ kind, detail }) => kind !== "broken" && !detail.startsWith("no reply"))).toEqual([]);
    },
    faultMsMax,
  );
});
