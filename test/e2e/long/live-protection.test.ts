/** A VirtualMachine that runs is protected without a restart, or left as it was; its clients notice neither. */
import { afterAll, beforeAll, describe, expect, test } from "@jest/globals";
import { MAX_PAUSE_MS_DEFAULT } from "../../../src/api/live-protection.ts";
import { ALLOW_RESTART_ANNOTATION } from "../../../src/api/requests.ts";
import { present } from "../../../src/lib/assert.ts";
import { isSameJson, type Json } from "../../../src/lib/json-merge.ts";
import { twinrun } from "../kubectl.ts";
import { MigrationWatch } from "../migration-watch.ts";
import { queryGuestAgent, OrdinaryMachine, LONG_DETECTION_MS } from "../ordinary-machine.ts";
import { type Platform, sharePlatform, tenantNamespace } from "../platform.ts";
import { savePodLogs } from "../pod-logs.ts";
import { SenderWatch } from "../sender-watch.ts";
import { waitUntil } from "../wait-until.ts";
import { ClusterWitness, describeOnCluster, faultMsMax, log, setUpMsMax } from "../witness.ts";

/** Even an emulated guest on a busy host dirties memory faster than this rate, and the switch may take only 0.3 s. */
const slowLink = { checkpoint: { resyncMiBPerSecond: 2 } };
const churnedMiB = 16;

describeOnCluster(import.meta.filename)("live protection", () => {
  let platform: Platform;
  let machine: OrdinaryMachine;
  let original: Json;
  let witness: ClusterWitness;
  let watch: MigrationWatch;

  beforeAll(async () => {
    platform = await sharePlatform({ log });
  }, setUpMsMax);

  afterAll(async () => {
    try {
      log(`the logs of the pods are in ${savePodLogs(platform, "live-protection")}`);
    } finally {
      await platform.stop();
    }
  }, faultMsMax);

  async function startWatching(disksCount: number): Promise<void> {
    original = await machine.readSpec();
    watch = new MigrationWatch(platform, machine, log);
    witness = await ClusterWitness.watch(platform, machine, { disksCount });
  }

  /** Protects the VM as a user does; afterwards the guest runs on the other node, in the same boot. */
  async function expectProtectedLive(): Promise<void> {
    const { name, source, target } = machine;
    const remembered = await machine.runInGuest("remember");
    expect(remembered).toMatch(/^[0-9a-f]{40} /);
    const senders = new SenderWatch(machine);
    const flags = ["--nodes", `${source},${target}`, "--detection-timeout", `${LONG_DETECTION_MS}ms`];
    const waiting = ["--no-switch-back", "--wait", "--timeout", "5m"];
    log(await twinrun(platform, "protect", name, "-n", tenantNamespace, ...flags, ...waiting));
    const { status } = await machine.waitUntilProtected();
    expect(status).toMatchObject({ primary: { node: target }, standby: { node: source } });
    expect(status?.liveProtection).toMatchObject({ phase: "Moved", sourceNode: source, targetNode: target });
    await witness.waitForReplies();
    expect(senders.stop()).toEqual({ hasTargetSent: true, lateCount: 0 });
    expect(machine.qemu.state).toBe("ended");
    expect(await machine.runInGuest("recall")).toBe(remembered);
  }

  async function expectReleased(): Promise<void> {
    await machine.waitUntilProtected();
    await machine.unprotect();
    await witness.waitForReplies();
    expect(await machine.readSpec()).toEqual(original);
    expect((await machine.readInstance())?.status).toMatchObject({ phase: "Running", nodeName: machine.source });
    await waitUntil("the second side has ended", () => machine.findQemu(machine.target) === undefined);
    await witness.expectNothingLost();
    await machine.remove();
  }

  describe("of a plain machine", () => {
    beforeAll(async () => {
      machine = await OrdinaryMachine.start(platform, { name: "till", address: "10.77.0.70", memoryMiB: 256 });
      await startWatching(1);
    }, faultMsMax);

    afterAll(() => watch.stop());

    test(
      "a guest that changes its memory too fast is left as it was, and the reason is reported",
      async () => {
        expect(await machine.runInGuest(`churn ${churnedMiB}`)).toBe("done");
        const senders = new SenderWatch(machine);
        await machine.protect(slowLink);
        const { status } = await platform.waitForProtectedVm(
          machine.name,
          (vm) => ["Refused", "Moved"].includes(vm.status?.liveProtection?.phase ?? ""),
          faultMsMax / 2,
        );
        expect(await machine.runInGuest("rest")).toBe("done");
        expect(status?.liveProtection).toMatchObject({ phase: "Refused", reason: "MemoryTooBusy" });
        expect(status?.liveProtection?.neededPauseMs).toBeGreaterThan(MAX_PAUSE_MS_DEFAULT);
        const stalled = status?.conditions?.find(({ type }) => type === "Stalled");
        expect(stalled).toMatchObject({ status: "True", reason: "RestartNeeded" });
        for (const text of ["maxPauseMs", ALLOW_RESTART_ANNOTATION]) {
          expect(stalled?.message).toContain(text);
        }
        await waitUntil("the VirtualMachine is as before", async () => isSameJson(await machine.readSpec(), original));
        await waitUntil("the second side has ended", () => machine.findQemu(machine.target) === undefined);
        expect(await machine.listLeftovers()).toEqual([]);
        await machine.unprotect();
        await witness.waitForReplies();
        expect(senders.stop().hasTargetSent).toBe(false);
        expect((await machine.readInstance())?.metadata.uid).toBe(machine.instance.metadata.uid);
      },
      faultMsMax,
    );

    test("kubectl twinrun protect moves it to the second node while it runs", expectProtectedLive, faultMsMax);

    test(
      "when that node loses power, the original node takes over",
      async () => {
        const { name, source, target } = machine;
        await platform.lab.powerOff(target);
        await witness.waitForReplies();
        await platform.waitForProtectedVm(name, ({ status }) => status?.primary?.node === source);
        await platform.lab.powerOn(target);
      },
      faultMsMax,
    );

    test("it is released without a restart, and no reply was ever lost", expectReleased, faultMsMax);
  });

  describe("of a machine with UEFI, a guest agent and a hot-plugged disk", () => {
    const thawed = { return: "thawed" };

    beforeAll(async () => {
      const options = { name: "desk", address: "10.77.0.71", memoryMiB: 256, firmware: "UEFI" } as const;
      machine = await OrdinaryMachine.start(platform, options);
      await machine.plugDisk("extra");
      // Half of the connections write to the new disk, and every acknowledged number is read from there in the end.
      await startWatching(2);
    }, faultMsMax);

    afterAll(() => watch.stop());

    test(
      "it moves while it runs, and its agent responds on the new node",
      async () => {
        expect(machine.qemu.read("cmdline")).toContain("pflash0=");
        const { metadata } = machine.instance;
        expect(await waitUntil("the guest agent answers", () => queryGuestAgent(platform, metadata))).toEqual(thawed);
        await expectProtectedLive();
        const { vmi } = present((await machine.waitUntilProtected()).status?.primary, "a primary");
        expect(await waitUntil("the guest agent answers", () => queryGuestAgent(platform, vmi))).toEqual(thawed);
      },
      faultMsMax,
    );

    test("it is released without a restart, with all that it wrote to both disks", expectReleased, faultMsMax);
  });
});
