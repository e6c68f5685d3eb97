import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, test } from "@jest/globals";
import { closeSync, mkdtempSync, openSync, readFileSync, rmSync } from "node:fs";
import { once } from "node:events";
import { connect, createServer, type Server, type Socket } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { FakeGuest } from "../../../test/fixtures/replication/fake-guest.ts";
import { findVhostDevice, openShim, type Shim } from "./shim.ts";
import { WORD } from "./shim-layout.ts";

let directory: string;
let server: Server;
let monitor: Socket;
let guest: FakeGuest;
let shim: Shim;

async function startGuest(): Promise<void> {
  guest = await FakeGuest.start();
  const connected = new Promise<Socket>((resolve) => server.once("connection", resolve));
  await guest.call({ tag: "openMonitor", path: join(directory, "monitor") }, "done");
  monitor = await connected;
}

beforeAll(async () => {
  directory = mkdtempSync(join(tmpdir(), "twinrun-shim-"));
  server = createServer();
  await new Promise<void>((resolve) => server.listen(join(directory, "monitor"), resolve));
  await startGuest();
});

beforeEach(() => {
  shim = openShim(guest.pid);
});

afterEach(() => {
  shim.close();
});

afterAll(async () => {
  await guest.stop();
  monitor.destroy();
  server.close();
  rmSync(directory, { recursive: true });
});

const event = (name: string, more = ""): string =>
  `{"timestamp": {"seconds": 1795485600, "microseconds": 123456}, "event": "${name}"${more}}\r\n`;

/** Has QEMU send each line with one call, and returns what the monitor receives. */
async function arriving(lines: readonly string[]): Promise<string> {
  let text = "";
  monitor.on("data", (bytes: Buffer) => (text += bytes.toString()));
  await guest.call({ tag: "sendEvents", lines: [...lines, "end"] }, "done");
  while (!text.endsWith("end")) {
    await new Promise((resolve) => setTimeout(resolve, 2));
  }
  monitor.removeAllListeners("data");
  return text.slice(0, -3);
}

const libvirts: Socket[] = [];

async function openChannel(name: string): Promise<Socket> {
  const path = join(mkdtempSync(join(directory, "channel-")), name);
  await guest.call({ tag: "openChannel", path }, "done");
  const libvirt = connect(path);
  libvirt.on("error", () => undefined); // QEMU's end may be gone before what it was sent was read.
  libvirts.push(libvirt);
  await once(libvirt, "connect");
  return libvirt;
}

/** Sends the text, and returns what QEMU reads and forwards to the guest. */
async function readAfter(libvirt: Socket, text: string): Promise<string | null> {
  await new Promise((resolve) => libvirt.write(text, resolve));
  return (await guest.call({ tag: "readChannel" }, "read")).text;
}

afterAll(() => {
  libvirts.forEach((libvirt) => libvirt.destroy());
});

describe("quiet checkpoints", () => {
  const pair = [event("STOP"), event("RESUME")];

  test("a STOP and the RESUME that follows it are swallowed only while quiet", async () => {
    expect(await arriving(pair)).toBe(pair.join(""));
    const before = shim.quietedEvents;
    shim.setQuiet(true);
    expect(await arriving([...pair, ...pair])).toBe("");
    expect(shim.quietedEvents).toBe(before + 4);
    const drained = event("JOB_STATUS_CHANGE", ', "data": {"status": "standby", "id": "mirror"}');
    expect(await arriving([event("STOP"), drained, event("RESUME")])).toBe(drained);
    shim.setQuiet(false);
    expect(await arriving(pair)).toBe(pair.join(""));
  });

  test.each([
    ["a STOP before the checkpoint, which then causes none", [event("STOP"), '{"return": {}}\r\n']],
    ["a STOP after the checkpoint's RESUME", [event("STOP"), event("RESUME"), event("STOP"), '{"return": {}}\r\n']],
    ["a RESUME of a guest that was not stopped by us", [event("RESUME"), '{"return": {}}\r\n']],
  ])("events caused by other clients arrive before their response: %s", async (_, lines) => {
    shim.setQuiet(true);
    expect(await arriving(lines)).toBe(lines.slice(-2).join(""));
  });

  test("a STOP that was held when quiet ended arrives with what is sent next", async () => {
    shim.setQuiet(true);
    expect(await arriving([event("STOP")])).toBe(event("STOP"));
    shim.setQuiet(false);
    expect(await arriving([])).toBe("");
  });

  test("a buffered STOP is not sent to a new client that reuses the descriptor", async () => {
    const greeting = '{"QMP": {"version": {}}}\r\n';
    shim.setQuiet(true);
    expect(await arriving([event("STOP"), greeting])).toBe(greeting);
  });

  test.each([
    ["another event", event("SHUTDOWN", ', "data": {"guest": true, "reason": "guest-shutdown"}')],
    ["an event whose name only ends like it", event("NOSTOP")],
    ["an event with data", event("STOP", ', "data": {}')],
    ["two events in one write", event("STOP") + event("RESUME")],
    ["an event behind another", event("RESET") + event("STOP")],
    ["the end of a line", event("STOP").slice(10)],
    ["the start of a line", event("STOP").slice(0, -2)],
    ["an answer that quotes it", `{"return": "\\"event\\": \\"STOP\\"}"}\r\n`],
    ["a long answer that ends like it", `{"timestamp": {"x": "${"y".repeat(200)}"}, "event": "STOP"}\r\n`],
  ])("%s passes while quiet", async (_, line) => {
    const before = shim.quietedEvents;
    shim.setQuiet(true);
    expect(await arriving([line])).toBe(line);
    expect(shim.quietedEvents).toBe(before);
  });

  test("closing the shim disables the event filter", async () => {
    shim.setQuiet(true);
    shim.close();
    expect(await arriving(pair)).toBe(pair.join(""));
  });

  test("the next engine disables the filter that a crashed engine left on", async () => {
    shim.close();
    guest.applyWord(WORD.quiet, 1);
    expect(await arriving(pair)).toBe("");
    shim = openShim(guest.pid);
    expect(await arriving(pair)).toBe(pair.join(""));
  });
});

describe("the agent's channel", () => {
  const shutdown = '{"execute":"guest-shutdown","arguments":{"mode":"powerdown"}}\n';
  test("passes a shutdown by default", async () => {
    expect(await readAfter(await openChannel("org.qemu.guest_agent.0"), shutdown)).toBe(shutdown);
  });

  test("rejects a shutdown while only the power button is allowed", async () => {
    const libvirt = await openChannel("org.qemu.guest_agent.0");
    shim.setButtonOnly(true);
    const responded = once(libvirt, "data") as Promise<[Buffer]>;
    expect(await readAfter(libvirt, shutdown)).toBeNull();
    const [response] = await responded;
    expect(response.toString()).toMatch(/^[^\n]*\n$/);
    expect(JSON.parse(response.toString())).toMatchObject({ error: { class: "GenericError" } });
    // The next command reaches the guest.
    expect(await readAfter(libvirt, '{"execute":"guest-sync","arguments":{"id":1}}\n')).toContain("guest-sync");
  });

  test.each([
    ["a reboot", '{"execute":"guest-shutdown","arguments":{"mode":"reboot"}}\n'],
    ["another command", '{"execute":"guest-fsfreeze-freeze"}\n'],
    ["a command that quotes it", `{"execute":"guest-exec","arguments":{"arg":${JSON.stringify(shutdown)}}}\n`],
    ["the start of the line", shutdown.slice(0, -2)],
  ])("%s passes all the same", async (_, line) => {
    const libvirt = await openChannel("org.qemu.guest_agent.0");
    shim.setButtonOnly(true);
    expect(await readAfter(libvirt, line)).toBe(line);
  });

  test("does not filter other channels", async () => {
    const console = await openChannel("virt-serial0");
    shim.setButtonOnly(true);
    expect(await readAfter(console, shutdown)).toBe(shutdown);
  });

  test("is not filtered after the engine has exited", async () => {
    const libvirt = await openChannel("org.qemu.guest_agent.0");
    shim.setButtonOnly(true);
    shim.close();
    expect(await readAfter(libvirt, shutdown)).toBe(shutdown);
  });
});

describe("a VM that must stay paused", () => {
  const cont = '{"execute":"cont","id":"libvirt-12"}\r\n';

  afterEach(() => {
    shim.setMayRun(true);
  });

  test("[shim-refuses-cont] libvirt's cont is rejected with its id, and later commands reach QEMU", async () => {
    const libvirt = await openChannel("monitor");
    shim.setMayRun(false);
    const responded = once(libvirt, "data") as Promise<[Buffer]>;
    const status = '{"execute":"query-status","id":"libvirt-13"}\r\n';
    expect(await readAfter(libvirt, cont + status)).toBeNull();
    const [response] = await responded;
    expect(response.toString()).toMatch(/^[^\n]*\r\n$/);
    expect(JSON.parse(response.toString())).toMatchObject({ id: "libvirt-12", error: { class: "GenericError" } });
    expect((await guest.call({ tag: "readChannel" }, "read")).text).toBe(status);
  });

  test.each([
    ["the engine's own", '{"execute":"cont","arguments":{},"id":7}\n'],
    ["another command", '{"execute":"cont-all","id":"libvirt-12"}\r\n'],
    ["the start of the line", cont.slice(0, -2)],
  ])("%s passes", async (_, line) => {
    const libvirt = await openChannel("monitor");
    shim.setMayRun(false);
    expect(await readAfter(libvirt, line)).toBe(line);
  });

  test("disk data that looks like the command passes", async () => {
    const disk = await openChannel("nbd");
    shim.setMayRun(false);
    expect(await readAfter(disk, cont)).toBe(cont);
  });

  test("stays blocked after the engine exits, until the next engine allows it to run", async () => {
    const libvirt = await openChannel("monitor");
    shim.setMayRun(false);
    shim.close();
    expect(await readAfter(libvirt, cont)).toBeNull();
    shim = openShim(guest.pid);
    expect(shim.mayRun).toBe(false);
    shim.setMayRun(true);
    expect(await readAfter(libvirt, cont)).toBe(cont);
  });
});

describe("mappings", () => {
  beforeEach(async () => {
    shim.close();
    await guest.stop();
    await startGuest();
    shim = openShim(guest.pid);
  });

  test("blocks are listed in their order, and no longer when they were unmapped", async () => {
    for (const [bytes, shared] of [
      [65536, true],
      [4096, false],
      [131072, true],
    ] as const) {
      await guest.call({ tag: "map", bytes, shared }, "mapped");
    }
    const list = (): unknown => {
      shim.close();
      shim = openShim(guest.pid);
      return shim.mappings.map(({ bytes, shared }) => [bytes, shared]);
    };
    expect(list()).toEqual([
      [65536, true],
      [4096, false],
      [131072, true],
    ]);
    await guest.call({ tag: "unmap", block: 0 }, "done");
    await guest.call({ tag: "map", bytes: 8192, shared: false }, "mapped");
    expect(list()).toEqual([
      [4096, false],
      [131072, true],
      [8192, false],
    ]);
  });

  test.each([true, false])(
    "huge pages are refused to guest memory that is shared (%s), however QEMU asks",
    async (shared) => {
      const { address } = await guest.call({ tag: "map", bytes: 4 << 20, shared }, "mapped");
      await guest.call({ tag: "advise", block: 0 }, "done");
      const smaps = readFileSync(`/proc/${guest.pid}/smaps`, "utf8");
      const flags = smaps.slice(smaps.indexOf(`\n${BigInt(address).toString(16)}-`)).match(/VmFlags:.*/)?.[0] ?? "";
      expect([flags.includes(" nh"), flags.includes(" hg")]).toEqual([shared, !shared]);
    },
  );

  test("the userfaultfd is there as soon as there is a block", async () => {
    expect(shim.userfaultfd).toBe(-1);
    await guest.call({ tag: "map", bytes: 65536, shared: true }, "mapped");
    shim.close();
    shim = openShim(guest.pid);
    expect(shim.userfaultError).toBe(0);
    expect(shim.userfaultfd).toBeGreaterThan(2);
  });

  test("a program without QEMU's descriptions of virtio queues runs on, and the fallback is reported", async () => {
    await guest.call({ tag: "map", bytes: 65536, shared: true }, "mapped");
    expect(shim.inactiveShortcuts).toContainEqual(expect.stringContaining("unused queue addresses"));
  });

  test("reports that clock compensation is unavailable", async () => {
    await guest.call({ tag: "map", bytes: 65536, shared: true }, "mapped");
    expect(shim.clock).toBe("loses");
  });
});

test("helper programs of QEMU are left alone: the shim does not act in them", async () => {
  const child = await guest.call({ tag: "startHelper" }, "helper");
  expect(child.hasShim).toBe(false);
});

test("vhost is recognised: its packets pass no gate, and what it writes is not seen", () => {
  expect(findVhostDevice(guest.pid)).toBeUndefined();
  const device = join(directory, "vhost-net");
  const fd = openSync(device, "w");
  expect(findVhostDevice(process.pid, join(directory, "vhost-"))).toBe(device);
  closeSync(fd);
  expect(findVhostDevice(process.pid, join(directory, "vhost-"))).toBeUndefined();
});
