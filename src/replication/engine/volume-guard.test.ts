/** The guard's decisions, with volumes that only log what is done to them. volume-guard.system.test.ts has real ones. */
import { afterEach, beforeEach, describe, expect, jest, test } from "@jest/globals";
import { buildSide, holding, record } from "../../../test/fixtures/replication/protocol-side.ts";
import type { EngineContent } from "../core/engine-content.ts";
import type { SideEvent } from "../core/side-state.ts";
import type { AppliedStep } from "./side-machine.ts";
import { VolumeGuard } from "./volume-guard.ts";

const never = (): Promise<void> => new Promise(() => undefined);
const fail = (): Promise<never> => Promise.reject(new Error("EIO"));
const pass = (ms = 0): Promise<void> => jest.advanceTimersByTimeAsync(ms);
const contentOf = (state: EngineContent["state"] | undefined) => state && { state, message: "cause" };

function createGuard(ofVolumes: object = {}, ofEngine: object = {}) {
  const calls: string[] = [];
  const called =
    <Result>(name: string, result?: Result) =>
    (...values: unknown[]): Result | undefined => {
      calls.push([name, ...values.filter((value) => typeof value === "string" || typeof value === "number")].join(" "));
      return result;
    };
  const volumes = {
    content: contentOf("Consistent"),
    isLost: false,
    isStoredInconsistent: false,
    inspect: called("inspect", Promise.resolve()),
    adoptRunning: called("adoptRunning"),
    adoptGeneration: () => Promise.resolve(false),
    markConsistent: called("markConsistent", Promise.resolve()),
    prepareBoot: called("prepareBoot", Promise.resolve(true)),
    beginOverwrite: () => Promise.resolve(),
    recordWrite: called("recordWrite"),
    findLinkBlocker: (): string | undefined => undefined,
    tick: () => Promise.resolve(),
    ...ofVolumes,
  };
  const events: SideEvent[] = [];
  const logged: unknown[][] = [];
  const parts = {
    config: { guest: "web", node: "a", peerNode: "b", disks: [], qemu: { tag: "pod" }, checkpoint: {} },
    guest: { disks: [{ id: "disk", device: "disk", path: "disk.img" }], machine: { disks: [] }, blockers: [] },
    side: { peer: "b", record: null, state: holding },
    attached: { standbyDisks: [], layout: () => null },
    changes: {},
    machine: { isOver: false },
    problems: new Map<string, string>(),
    post: (event: SideEvent) => events.push(event),
    log: { error: (...line: unknown[]) => logged.push(line) },
    volumes,
    ...ofEngine,
  };
  const guard = new VolumeGuard(parts as unknown as ConstructorParameters<typeof VolumeGuard>[0], called("restart:"));
  return { guard, parts, volumes, calls, events, logged };
}

/** Returns a function that shows whether the promise has been resolved. */
function watch(promise: Promise<unknown>): () => boolean {
  let isResolved = false;
  promise.then(() => (isResolved = true)).catch(() => undefined);
  return () => isResolved;
}

beforeEach(() => {
  jest.useFakeTimers();
});

afterEach(() => {
  jest.useRealTimers();
});

describe("when a QEMU is attached", () => {
  test.each([
    ["running", true],
    ["incoming", false],
  ] as const)("one that is %s stops waiting for stalled volumes: %s", async (state, expected) => {
    const isDone = watch(createGuard({ inspect: never }).guard.onAttached(state));
    await pass(400);
    expect(isDone()).toBe(false);
    await pass(200);
    expect(isDone()).toBe(expected);
  });

  test("one that runs does not wait longer than the inspection", async () => {
    const isDone = watch(createGuard().guard.onAttached("running"));
    await pass();
    expect(isDone()).toBe(true);
  });

  test("nothing is inspected if it is gone already", async () => {
    const { guard, calls } = createGuard({}, { guest: undefined });
    await guard.onAttached("none");
    guard.tick();
    expect(calls).toEqual([]);
  });

  test("volumes that cannot be read are logged, and are neither adopted nor booted", async () => {
    const { guard, calls, logged } = createGuard({ inspect: fail });
    await guard.onAttached("running");
    guard.onStarted("running");
    await expect(guard.check("primary")).rejects.toThrow("EIO");
    expect([calls, logged]).toEqual([[], [[{ error: new Error("EIO") }, "cannot check the volumes"]]]);
  });

  test.each([
    ["running", ["adoptRunning"]],
    ["incoming", []],
  ] as const)("only the volumes of a VM that runs are adopted: %s", async (state, expected) => {
    const { guard, calls } = createGuard();
    guard.onStarted(state);
    await pass();
    expect(calls).toEqual(expected);
  });
});

describe("the check", () => {
  test("restarts an engine whose volumes have another generation", async () => {
    const { guard, calls, events } = createGuard({ adoptGeneration: () => Promise.resolve(true) });
    expect(await guard.check("primary")).toBe(false);
    expect([calls, events]).toEqual([["restart: the volumes have another generation than this node has stored"], []]);
  });

  test.each([
    ["Inconsistent", true, ["markConsistent"]],
    [undefined, true, ["markConsistent"]],
    ["Inconsistent", undefined, []],
    ["Empty", true, []],
  ] as const)("of a standby that is %s, left at an epoch: %s", async (state, isComplete, expected) => {
    const { guard, calls, events, parts } = createGuard({ content: contentOf(state), isLost: state === "Empty" });
    expect(await guard.check("standby", isComplete)).toBe(true);
    expect([calls, parts.problems.size]).toEqual([expected, 0]);
    expect(events).toEqual([{ tag: "volumesChecked", isUnbootable: false, isLost: state === "Empty" }]);
  });

  test.each([
    ["that is new", "c", buildSide("a", holding, [], 0).shape],
    ["without a layout for its hello", "b", null],
  ])("of an owner boots without a query of a peer %s", async (_, peer, shape) => {
    const side = { peer, record, state: { tag: "booting" } };
    const { guard, calls, events } = createGuard({}, { side, attached: { layout: () => shape } });
    await guard.check("primary");
    guard.tick();
    expect([calls, events]).toMatchObject([["prepareBoot"], [{ isUnbootable: false }]]);
  });

  test.each([
    ["pod", "Inconsistent", "Stale", true],
    ["pod", undefined, undefined, true],
    ["pod", "Empty", "InSync", true],
    ["pod", "Empty", "InSync", false],
    ["process", "Empty", "InSync", true],
    ["process", "Empty", "InSync", false],
  ] as const)("names the remedies: %s, %s, standby %s, durable %s", async (tag, state, peerState, durableCommits) => {
    const content = contentOf(state);
    const { guard, parts, logged } = createGuard({ content, prepareBoot: () => Promise.resolve(false) });
    Object.assign(parts.config, { qemu: { tag }, checkpoint: { durableCommits } });
    Object.assign(parts.side, { record: peerState === undefined ? null : { ...record, peerState } });
    await guard.check("primary");
    expect(logged).toEqual([[{ content }, parts.problems.get("guest")]]);
    expect(parts.problems.get("guest")).toMatchSnapshot();
  });
});

describe("a resync", () => {
  test("writes no firmware before Inconsistent is stored, and records each write to a disk", () => {
    const marked = never();
    const disk = { id: "disk", waitFor: jest.fn(), onWrite: jest.fn<(offset: number, bytes: number) => void>() };
    const standbyFirmware = { waitFor: jest.fn() };
    const attached = { standbyDisks: [disk], standbyFirmware };
    const { guard, calls } = createGuard({ beginOverwrite: () => marked }, { attached });
    guard.beginOverwrite();
    disk.onWrite(4096, 512);
    expect([standbyFirmware.waitFor.mock.calls[0]?.[0] === marked, calls]).toEqual([
      true,
      ["recordWrite disk 4096 512"],
    ]);
  });

  test("delays a write only while the record has to be stored first", () => {
    const disk = { id: "disk", waitFor: jest.fn(), onWrite: jest.fn<(offset: number, bytes: number) => void>() };
    const { guard, volumes } = createGuard({}, { attached: { standbyDisks: [disk] } });
    guard.beginOverwrite();
    disk.waitFor.mockClear();
    disk.onWrite(0, 512);
    expect(disk.waitFor).not.toHaveBeenCalled();
    Object.assign(volumes, { requiredResyncWrite: never() });
    disk.onWrite(0, 512);
    expect(disk.waitFor).toHaveBeenCalledTimes(1);
  });

  test("lets the volumes wait for the writes that are queued", async () => {
    const queue = Promise.withResolvers<undefined>();
    const runInOrder = (read: () => Promise<void>) => queue.promise.then(() => read().then(() => undefined));
    const beginOverwrite = jest.fn<(awaitWrites: () => Promise<unknown>) => Promise<void>>(never);
    const attached = { standbyDisks: [{ waitFor: jest.fn(), runInOrder }] };
    createGuard({ beginOverwrite }, { attached }).guard.beginOverwrite();
    const written = Promise.resolve(beginOverwrite.mock.calls[0]?.[0]());
    const isDone = watch(written);
    await pass();
    expect(isDone()).toBe(false);
    queue.resolve(undefined);
    await written;
  });

  test("that cannot be recorded does not crash the engine of a VM without disks", () => {
    const marked = never();
    const ignoreError = jest.spyOn(marked, "catch");
    createGuard({ beginOverwrite: () => marked }).guard.beginOverwrite();
    expect(ignoreError).toHaveBeenCalled();
  });

  test.each(["disk", "firmware"])("does not end before its %s is durable", async (slow) => {
    const storage = Promise.withResolvers<undefined>();
    const sync = (name: string) => () => (name === slow ? storage.promise : Promise.resolve());
    const attached = { standbyDisks: [{ sync: sync("disk") }], standbyFirmware: { settle: sync("firmware") } };
    const { guard } = createGuard({ markConsistent: (whenDurable: Promise<unknown>) => whenDurable }, { attached });
    guard.endOverwrite();
    const isDone = watch(guard.completed);
    await pass();
    expect(isDone()).toBe(false);
    storage.resolve(undefined);
    await pass();
    expect(isDone()).toBe(true);
  });

  test.each([
    ["receiving", "holding", "Inconsistent", true],
    ["receiving", "waiting", "Inconsistent", false],
    ["asking", "holding", "Inconsistent", false],
    ["activating", "alone", "Inconsistent", true],
    ["activating", "alone", undefined, true],
    ["activating", "alone", "Consistent", false],
    ["activating", "ended", "Inconsistent", false],
    ["booting", "alone", "Inconsistent", false],
  ] as const)("from %s to %s makes volumes that are %s Consistent: %s", (from, to, state, expected) => {
    const { guard, calls } = createGuard({ content: contentOf(state) });
    guard.onStateChanged(from, to);
    expect(calls.includes("markConsistent")).toBe(expected);
  });

  test("that is not stored yet delays a response", () => {
    const respond = jest.fn();
    createGuard({ isStoredInconsistent: true }).guard.afterBootable(respond);
    expect(respond).not.toHaveBeenCalled();
  });

  test("that is stored already delays no response", () => {
    const respond = jest.fn();
    createGuard().guard.afterBootable(respond);
    expect(respond).toHaveBeenCalledTimes(1);
  });

  test.each([
    ["holding", true, true],
    ["asking", true, true],
    ["receiving", true, false],
    ["holding", false, false],
  ])("is stored for a takeover while %s, if it is behind (%s): %s", async (tag, isStoredInconsistent, expected) => {
    const { guard, calls } = createGuard({ isStoredInconsistent }, { side: { state: { tag } } });
    const isDone = watch(guard.storeBootable());
    await pass();
    expect([isDone(), calls.includes("markConsistent")]).toEqual([true, expected]);
  });
});

describe("a standby may boot by itself", () => {
  const received = (message: object): object => ({ tag: "received", link: "one", message });
  const inSync = received({ tag: "inSync", session: holding.session, version: 4 });
  const durable = { hasDurableCommits: true };
  const EARLIER = { term: 2, version: 1 };

  function decide(state: object, event: object, reception: object | undefined, power?: string): unknown {
    let durableSince: unknown = EARLIER;
    const setDurableSince = (declaration: unknown): unknown => (durableSince = declaration);
    const { guard, parts } = createGuard({ setDurableSince }, { sessions: { reception } });
    Object.assign(parts.config, { power: power === undefined ? undefined : { state: power } });
    guard.onDecided({ side: { state }, event } as AppliedStep);
    return durableSince;
  }

  test("once it is declared in sync in a session with durable commits", () => {
    expect(decide(holding, inSync, durable, "Running")).toEqual({ term: 2, version: 4 });
  });

  test.each<[string, object, object, object | undefined]>([
    ["without durable commits", holding, inSync, { hasDurableCommits: false }],
    ["without a session", holding, inSync, undefined],
    ["of another session", { ...holding, session: "2.n.2" }, inSync, durable],
    ["during a resync", { ...holding, tag: "receiving" }, inSync, durable],
    ["that is another message", holding, received({ tag: "checkLoad", session: holding.session }), durable],
  ])("not by a declaration %s", (_, state, event, reception) => {
    expect(decide(state, event, reception)).toBe(EARLIER);
  });

  test.each<[string, object, string | undefined, unknown]>([
    ["not after the VM has shut down", { tag: "ended", reason: "ended" }, undefined, undefined],
    ["not once the VM is powered off", holding, "Off", undefined],
    ["after its engine has stopped", { tag: "ended", reason: "stopped" }, undefined, EARLIER],
    ["after any other event", holding, undefined, EARLIER],
  ])("%s", (_, state, power, expected) => {
    expect(decide(state, { tag: "stopAsked" }, durable, power)).toBe(expected);
  });
});

describe("every second", () => {
  async function tick(guard: VolumeGuard, seconds: number): Promise<void> {
    for (let passed = 0; passed < seconds; passed += 1) {
      guard.tick();
      await pass();
    }
  }
  const unbootable = { side: { isUnbootable: true, state: { tag: "coldWaiting" } } };

  test("the samples of a VM whose writes are not mirrored are doubted", async () => {
    const { guard, calls, parts } = createGuard();
    await tick(guard, 1);
    Object.assign(parts.guest, { blockers: ["an unsupported device"] });
    await tick(guard, 1);
    expect(calls).toEqual(["recordWrite disk 0 0"]);
  });

  test.each([
    ["an owner that is Empty", "coldWaiting", true, "Empty", undefined, 2],
    ["an owner that is Consistent", "coldWaiting", true, "Consistent", undefined, 0],
    ["an owner of unknown content", "coldWaiting", true, undefined, undefined, 0],
    ["a standby with foreign data", "waiting", undefined, "Empty", "listen", 2],
    ["a standby that may be overwritten", "waiting", undefined, "Empty", undefined, 0],
    ["a replica that has no role yet", "starting", undefined, "Empty", "listen", 0],
  ] as const)("blocked volumes are inspected again: %s", async (...[, tag, isUnbootable, state, blocked, count]) => {
    const findLinkBlocker = (as: string): string | undefined => (as === blocked ? "foreign data" : undefined);
    const side = { isUnbootable, state: { tag } };
    const { guard, calls } = createGuard({ content: contentOf(state), findLinkBlocker }, { side });
    await tick(guard, 14);
    expect(calls).toEqual(Array.from({ length: count }, () => "inspect"));
  });

  test("no inspection begins while one is stalled", async () => {
    const inspect = jest.fn<(volumes: unknown) => Promise<void>>(never);
    await tick(createGuard({ content: contentOf("Empty"), inspect }, unbootable).guard, 15);
    expect(inspect.mock.calls).toEqual([[[]]]);
  });

  test.each([
    [false, ["restart: the replica's volumes are back"]],
    [true, []],
  ])("an engine restarts when its volumes are back, unless it has ended (%s)", async (isOver, expected) => {
    const { guard, volumes, calls } = createGuard(
      { content: contentOf("Empty") },
      { ...unbootable, machine: { isOver } },
    );
    Object.assign(volumes, { inspect: async () => (volumes.content = contentOf("Consistent")) });
    await tick(guard, 5);
    expect(calls).toEqual(expected);
  });
});
