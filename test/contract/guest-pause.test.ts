/**
 * Attempts to resume a guest that its engine has paused. Uses a real QEMU with two monitors, because libvirt has its own.
 */
import { afterEach, beforeEach, describe, expect, test } from "@jest/globals";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { connect } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { GuestPause, type PauseMark } from "../../src/replication/engine/guest/guest-pause.ts";
import { openShim } from "../../src/platform/memory/shim.ts";
import { watchGuest } from "../../src/platform/qemu/guest-events.ts";
import { connectWithRetry, type QmpClient } from "../../src/platform/qemu/qmp-client.ts";
import { silentLog } from "../../src/platform/telemetry/log.ts";
import { GuestQemu, provideQemuBuilds } from "../fixtures/replication/guest-qemu.ts";

const [build] = await provideQemuBuilds();
const cleanUps: (() => Promise<void> | void)[] = [];
let guest: GuestQemu;
let other: QmpClient;
let libvirtPath: string;

beforeEach(async () => {
  const directory = mkdtempSync(join(tmpdir(), "twinrun-pause-"));
  cleanUps.push(() => {
    rmSync(directory, { recursive: true });
  });
  libvirtPath = join(directory, "libvirt");
  const monitors = ["other", "libvirt"].flatMap((name) => [
    ...["-chardev", `socket,id=${name},path=${join(directory, name)},server=on,wait=off`],
    ...["-mon", `chardev=${name},mode=control`],
  ]);
  guest = await GuestQemu.start({ build: build ?? fail(), directory: join(directory, "guest"), extra: monitors });
  cleanUps.push(() => guest.kill());
  other = await connectWithRetry(join(directory, "other"), { withinMs: 10_000 });
  await guest.waitForTick(5);
});

afterEach(async () => {
  for (const cleanUp of cleanUps.splice(0).reverse()) {
    await cleanUp();
  }
});

const fail = (): never => {
  throw new Error("there is no QEMU");
};

/** The previous engine has exited. */
let unwatch = (): void => undefined;

/** Takes control of the guest's run state, as a newly attached engine does. */
async function holdGuest(mark: PauseMark | undefined): Promise<GuestPause> {
  const { status } = await guest.qmp.execute("query-status", {});
  const pause = new GuestPause(guest.qmp, status, { mark, log: silentLog });
  unwatch();
  unwatch = watchGuest(guest.qmp, (event) => {
    void pause.onGuestEvent(event);
  });
  return pause;
}

async function expectPaused(): Promise<void> {
  const tick = guest.lastTick();
  await sleep(300);
  expect(guest.lastTick()).toBe(tick);
}

/** Waits for the stop that follows a cont that was not refused. */
async function untilStopped(): Promise<void> {
  while ((await guest.qmp.execute("query-status", {})).running) {
    await sleep(5);
  }
}

/** Sends libvirt's exact command and returns QEMU's response. */
async function resumeAsLibvirt(): Promise<string> {
  const socket = connect(libvirtPath);
  let received = "";
  socket.on("data", (bytes: Buffer) => (received += bytes.toString()));
  await once(socket, "connect");
  socket.write('{"execute":"qmp_capabilities","id":"libvirt-1"}\r\n');
  socket.write('{"execute":"cont","id":"libvirt-2"}\r\n');
  while (!received.includes('"libvirt-2"')) {
    await sleep(5);
  }
  socket.destroy();
  return received;
}

function openMark(): PauseMark {
  const shim = openShim(guest.pid);
  cleanUps.push(() => {
    shim.close();
  });
  return shim;
}

describe("while the engine has paused the guest", () => {
  test("[cont-refused] libvirt's cont is refused: the guest does not run for a moment", async () => {
    const events: string[] = [];
    const pause = await holdGuest(openMark());
    await pause.begin();
    guest.qmp.onEvent(({ event }) => events.push(event));
    const tick = guest.lastTick();
    expect(await resumeAsLibvirt()).toContain("GenericError");
    await expectPaused();
    expect(guest.lastTick()).toBe(tick);
    expect(events).toEqual([]);
    await pause.end();
    await guest.waitForTick(tick + 3);
    expect(await resumeAsLibvirt()).not.toContain("GenericError");
  });

  test("a cont that comes another way, or to an older shim, is answered by a stop", async () => {
    const pause = await holdGuest(undefined);
    await pause.begin();
    for (let round = 0; round < 10; round++) {
      await other.execute("cont", {});
    }
    await untilStopped();
    await expectPaused();
    expect(await resumeAsLibvirt()).not.toContain("GenericError");
    await untilStopped();
    await expectPaused();
    await pause.end();
    await guest.waitForTick(guest.lastTick() + 3);
  });

  test("the guest stays paused if the engine dies, and the next engine resumes it", async () => {
    const mark = openMark();
    await (await holdGuest(mark)).begin();
    expect(await resumeAsLibvirt()).toContain("GenericError");
    const next = await holdGuest(mark);
    expect(next.isPausedByOthers).toBe(false);
    await next.end();
    await guest.waitForTick(guest.lastTick() + 3);
  });
});

describe("a user's pause", () => {
  test("survives a stop by the engine, and only the user ends it", async () => {
    const pause = await holdGuest(openMark());
    await other.execute("stop", {});
    await pause.begin();
    await pause.end();
    expect(pause.isPausedByOthers).toBe(true);
    await expectPaused();
    await other.execute("cont", {});
    await guest.waitForTick(guest.lastTick() + 3);
    expect(pause.isPausedByOthers).toBe(false);
  });

  test("outlives the engine, too", async () => {
    const mark = openMark();
    await holdGuest(mark);
    await other.execute("stop", {});
    const next = await holdGuest(mark);
    await next.end();
    expect(next.isPausedByOthers).toBe(true);
    await expectPaused();
  });

  test("is resumed if no engine has marked the QEMU, because an old engine may have caused it", async () => {
    await other.execute("stop", {});
    await (await holdGuest(openMark())).end();
    await guest.waitForTick(guest.lastTick() + 3);
  });
});
