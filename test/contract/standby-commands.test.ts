/** `virtctl reset` and `unpause` on a standby's VMI, as libvirt's commands on the monitor of a real QEMU. */
import { afterEach, expect, test } from "@jest/globals";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { connect } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { Standby } from "../../src/platform/qemu/standby.ts";
import { GuestQemu, provideQemuBuilds } from "../fixtures/replication/guest-qemu.ts";

const builds = await provideQemuBuilds();
const TIMEOUT_MS = 60_000;
const cleanUps: (() => unknown)[] = [];

afterEach(async () => {
  for (const cleanUp of cleanUps.splice(0).reverse()) {
    await cleanUp();
  }
});

type Response = { readonly id?: string; readonly error?: { readonly desc: string } };

/** Returns a function that sends a command as libvirt does, and resolves with its error message, if any. */
async function connectAsLibvirt(path: string): Promise<(execute: string) => Promise<string | undefined>> {
  const socket = connect(path);
  cleanUps.push(() => socket.destroy());
  await once(socket, "connect");
  const lines = createInterface(socket);
  let count = 0;
  return (execute) =>
    new Promise((resolve) => {
      count += 1;
      const id = `libvirt-${count}`;
      lines.on("line", (line) => {
        const response = JSON.parse(line) as Response;
        if (response.id === id) {
          resolve(response.error?.desc);
        }
      });
      socket.write(`${JSON.stringify({ execute, id })}\r\n`);
    });
}

test.each(builds)(
  "[standby-commands-refused] $name: a standby refuses a reset and a resume with the right command, until it has run",
  async (build) => {
    const directory = mkdtempSync(join(tmpdir(), "twinrun-standby-commands-"));
    cleanUps.push(() => rmSync(directory, { recursive: true }));
    const libvirtPath = join(directory, "libvirt");
    const extra = [
      ...["-chardev", `socket,id=libvirt,path=${libvirtPath},server=on,wait=off`],
      ...["-mon", "chardev=libvirt,mode=control"],
      ...["-incoming", "defer", "-S"],
    ];
    const qemu = await GuestQemu.start({ build, directory: join(directory, "guest"), extra });
    cleanUps.push(() => qemu.kill());
    const events: string[] = [];
    qemu.qmp.onEvent(({ event }) => events.push(event));
    const send = await connectAsLibvirt(libvirtPath);
    expect(await send("qmp_capabilities")).toBeUndefined();

    expect(await send("system_reset")).toMatch(/standby.*kubectl twinrun reset/);
    expect(await send("cont")).toMatch(/standby.*kubectl twinrun resume/);
    expect(await send("query-status")).toBeUndefined();
    const standby = await Standby.prepare(qemu.qmp, join(directory, "incoming"));
    expect(events).not.toContain("RESET");

    const state = join(directory, "state");
    await standby.boot({ own: state, inQemu: state });
    for (const command of ["stop", "cont", "system_reset"]) {
      expect(await send(command)).toBeUndefined();
    }
  },
  TIMEOUT_MS,
);
