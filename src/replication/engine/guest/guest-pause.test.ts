/** Tests with a fake monitor. test/contract/guest-pause.test.ts uses a real QEMU, its shim and two monitors. */
import { beforeEach, expect, test } from "@jest/globals";
import { type GuestEvent, watchGuest } from "../../../platform/qemu/guest-events.ts";
import type { QmpClient, QmpEvent, QmpOutcome } from "../../../platform/qemu/qmp-client.ts";
import type { QmpRequest, RunState } from "../../../platform/qemu/qmp-commands.ts";
import { silentLog } from "../../../platform/telemetry/log.ts";
import { GuestPause, type PauseMark } from "./guest-pause.ts";

/** Fakes QEMU's stop and cont. Events reach every monitor before the command's response. */
class FakeMonitor {
  status: RunState = "running";
  readonly reported: string[] = [];
  readonly #listeners = new Set<(event: QmpEvent) => void>();

  readonly onEvent = (listener: (event: QmpEvent) => void): (() => void) => {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  };

  /** A command from any client. */
  run(command: string): void {
    if (command === "stop" && this.status === "running") {
      this.status = "paused";
      this.emit("STOP");
    } else if (command === "cont" && this.status !== "running") {
      this.status = "running";
      this.emit("RESUME");
    }
  }

  emit(event: string): void {
    this.#listeners.forEach((listener) => {
      listener({ event, data: {}, atMs: 0 });
    });
  }

  readonly execute = async (command: string): Promise<unknown> => {
    await Promise.resolve();
    this.reported.push(...(command === "query-status" ? [] : [command]));
    this.run(command);
    return { status: this.status, running: this.status === "running" };
  };

  readonly batch = async (requests: readonly QmpRequest[]): Promise<readonly QmpOutcome[]> => {
    const outcomes: QmpOutcome[] = [];
    for (const { command } of requests) {
      outcomes.push({ tag: "done", value: await this.execute(command) });
    }
    return outcomes;
  };
}

let monitor: FakeMonitor;
let mark: PauseMark & { mayRun: boolean | undefined };

beforeEach(() => {
  monitor = new FakeMonitor();
  mark = {
    mayRun: undefined,
    setMayRun: (may) => {
      mark.mayRun = may;
    },
  };
});

/** Creates the pause state of an engine that has just attached. */
function attach(): GuestPause {
  const qmp = monitor as unknown as QmpClient;
  const pause = new GuestPause(qmp, monitor.status, { mark, log: silentLog });
  watchGuest(qmp, (event: GuestEvent) => {
    void pause.onGuestEvent(event);
  });
  return pause;
}

const settle = (): Promise<void> => new Promise((resolve) => setTimeout(resolve, 5));

test("[resumed-guest-stopped] a guest that is resumed while it must stay paused is stopped again", async () => {
  const pause = attach();
  await pause.begin();
  expect([monitor.status, mark.mayRun]).toEqual(["paused", false]);
  monitor.run("cont");
  await settle();
  expect(monitor.status).toBe("paused");
  await pause.end();
  await settle();
  expect([monitor.status, mark.mayRun]).toEqual(["running", true]);
});

test("a guest that slept, and is woken while it must stay paused, is stopped", async () => {
  monitor.status = "suspended";
  const pause = attach();
  expect(pause.guestState).toBe("Asleep");
  await pause.begin();
  monitor.status = "running";
  monitor.emit("WAKEUP");
  await settle();
  expect(monitor.status).toBe("paused");
  expect(pause.guestState).toBeUndefined();
});

test("a guest that a user paused stays paused, whatever engines do meanwhile", async () => {
  const pause = attach();
  monitor.run("stop");
  await settle();
  expect(pause.guestState).toBe("Paused");
  await pause.begin();
  await pause.end();
  const next = attach();
  await next.end();
  expect([monitor.status, next.guestState]).toEqual(["paused", "Paused"]);
  monitor.run("cont");
  await settle();
  expect([monitor.status, next.guestState]).toEqual(["running", undefined]);
});

test.each([
  ["stopped it and died", false],
  ["left no mark, or there was none", undefined],
])("a paused guest is resumed if the previous engine %s", async (_, mayRun) => {
  monitor.status = "paused";
  mark.mayRun = mayRun;
  await attach().end();
  expect(monitor.status).toBe("running");
});

test.each(["inmigrate", "prelaunch"] as const)(
  "a guest is started if the previous engine loaded its state (%s), and died",
  async (waiting) => {
    monitor.status = waiting;
    attach();
    monitor.status = "paused";
    const next = attach();
    expect(next.guestState).toBeUndefined();
    await next.end();
    await settle();
    expect([monitor.status, mark.mayRun]).toEqual(["running", true]);
  },
);

test("a stop because of a disk error does not count as a user's pause", async () => {
  const pause = attach();
  monitor.status = "io-error";
  monitor.emit("STOP");
  await settle();
  expect(pause.guestState).toBeUndefined();
  await pause.end();
  expect(monitor.status).toBe("running");
});

test("a guest is resumed if the previous engine died during one of its own stops", async () => {
  monitor.status = "paused";
  const left = { ...mark, mayRun: true, wasStopping: true };
  await new GuestPause(monitor as unknown as QmpClient, "paused", { mark: left, log: silentLog }).end();
  expect(monitor.status).toBe("running");
});
