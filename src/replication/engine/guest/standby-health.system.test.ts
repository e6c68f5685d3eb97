import { setImmediate } from "node:timers/promises";
import { beforeEach, expect, test } from "@jest/globals";
import type { Message } from "../../core/messages.ts";
import { StandbyHealth, type StandbyHealthOptions } from "./standby-health.ts";

const session = "1.n.1";
const holding = { tag: "holding", session, link: "one", expectsGuest: false };
let qemu: PromiseWithResolvers<boolean>;
let disk: PromiseWithResolvers<void>;
let actions: string[];

beforeEach(() => {
  [qemu, disk, actions] = [Promise.withResolvers(), Promise.withResolvers(), []];
});

const watch = (state: object): StandbyHealth =>
  new StandbyHealth({
    attached: {
      guest: {},
      isWaiting: true,
      standbyDisks: [{ probe: () => disk.promise }],
      pingQemu: () => qemu.promise,
    },
    side: () => ({ state }),
    send: ({ tag }: Message) => actions.push(tag),
    onQemuHangs: () => actions.push("kill"),
  } as unknown as StandbyHealthOptions);

test.each([
  [holding, ["stale", "kill"]],
  [{ tag: "waiting" }, ["kill"]],
  [{ ...holding, link: null }, []],
  [{ ...holding, expectsGuest: true }, []],
  [{ tag: "asking", session }, []],
])("a QEMU that hangs in %j: %j", (state, expected) => {
  const health = watch(state);
  for (let second = 0; second < 4; second += 1) {
    health.tick();
  }
  expect(actions).toEqual(expected);
});

test.each([true, false])("a switchover is acknowledged only if QEMU responds (%s)", async (responds) => {
  const health = watch(holding);
  health.receive({ tag: "expectGuest", session });
  health.acknowledge(() => actions.push("ack"));
  expect(actions).toEqual([]);
  qemu.resolve(responds);
  await setImmediate();
  expect(actions).toEqual(responds ? ["ack"] : []);
});

test.each(["resolve", "reject"] as const)(
  "a probe is confirmed only once the disk has written (%s)",
  async (outcome) => {
    qemu.resolve(true);
    watch(holding).receive({ tag: "probeStandby", session });
    await setImmediate();
    expect(actions).toEqual([]);
    disk[outcome]();
    await setImmediate();
    expect(actions).toEqual(outcome === "resolve" ? ["standbyReady"] : []);
  },
);
