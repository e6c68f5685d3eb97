/** Each kind of network backend on a real QEMU, which has a network namespace of its own and never runs its guest. */
import { expect, test } from "@jest/globals";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { closeSync, mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { textWith } from "../../../../test/fixtures/messages.ts";
import { present } from "../../../lib/assert.ts";
import { createTap } from "../../../platform/memory/standby-taps.ts";
import { QmpClient } from "../../../platform/qemu/qmp-client.ts";
import { readNicBlockers } from "./nic-blockers.ts";
import { encodeWaitingMonitor } from "../../../../test/fixtures/qemu-monitor.ts";

const LISTENING_MONITOR = / 00010000 .* qmp$/m;
const TAP = "tap,script=no,downscript=no";
const NIC = "-device virtio-net-pci,netdev=n0";
/** Opens descriptor 9. The host's /dev and /sys do not show the devices of another network namespace. */
const OPEN_MACVTAP = `ip link add lower type veth; ip link add link lower name vm type macvtap
  mkdir sys dev; mount -t sysfs none sys; mount -t tmpfs none dev
  mknod dev/tap c $(cat sys/class/net/vm/macvtap/*/dev | tr : ' '); exec 9<>dev/tap`;

async function inspect(args: string, fds: readonly number[] = [], allowsUser = false): Promise<readonly string[]> {
  const directory = mkdtempSync(join(tmpdir(), "twinrun-nics-"));
  const script = `ip link set lo up; ${OPEN_MACVTAP}
    exec qemu-system-x86_64 -S -m 16 -display none -qmp ${encodeWaitingMonitor("qmp")} ${args}`;
  const qemu = spawn("unshare", ["--net", "--mount", "sh", "-ec", script], {
    cwd: directory,
    stdio: ["ignore", "ignore", "inherit", ...fds],
  });
  const pid = present(qemu.pid, "QEMU's pid");
  const exited = once(qemu, "exit");
  fds.forEach((fd) => closeSync(fd));
  try {
    while (qemu.exitCode === null && !LISTENING_MONITOR.test(readFileSync(`/proc/${pid}/net/unix`, "utf8"))) {
      await sleep(10);
    }
    const qmp = await QmpClient.connect(join(directory, "qmp"), { connectTimeoutMs: 30_000 });
    return await readNicBlockers(qmp, pid, allowsUser).finally(() => qmp.close());
  } finally {
    qemu.kill("SIGKILL");
    await exited;
    rmSync(directory, { recursive: true });
  }
}

test.each([
  ["QEMU's default NIC", "", ["user"]],
  ["user networking", `-netdev user,id=n0 ${NIC}`, ["n0", "user"]],
  ["a second NIC", `-netdev ${TAP},id=n0 ${NIC} -nic user`, ["user"]],
  ["a socket", `-netdev socket,id=n0,listen=127.0.0.1:7000 ${NIC}`, ["n0", "socket"]],
  ["a stream", `-netdev stream,id=n0,server=on,addr.type=unix,addr.path=net ${NIC}`, ["n0", "stream"]],
  ["a macvtap", `-netdev tap,id=n0,fd=9 ${NIC}`, ["n0", "macvtap"]],
  ["a hub with a tap and a macvtap", `-net nic -net ${TAP} -net tap,fd=9`, ["macvtap"]],
  [
    "a mirror of a tap",
    `-netdev ${TAP},id=n0 ${NIC} -chardev null,id=c -object filter-mirror,id=f0,netdev=n0,outdev=c`,
    ["filter-mirror f0"],
  ],
])("%s prevents protection", async (_, args, words) => {
  // QEMU gives an unnamed backend a random number.
  const messages = (await inspect(args)).map((message) => message.replace(/#net\d+/, "#net"));
  expect(messages).toEqual([textWith(...words)]);
});

test.each([
  ["no NIC", "-nic none"],
  ["a tap", `-netdev ${TAP},id=n0,queues=2 ${NIC},mq=on`],
  ["a hub with a tap", `-net nic -net ${TAP}`],
  ["a backend without a NIC", "-netdev user,id=n0"],
])("%s can be protected", async (_, args) => {
  expect(await inspect(args)).toEqual([]);
});

test("a host that allows user networking still refuses other backends", async () => {
  expect(await inspect(`-netdev tap,id=n0,fd=9 ${NIC} -nic user,restrict=on`, [], true)).toEqual([
    textWith("n0", "macvtap"),
  ]);
});

test("a tap whose descriptors are passed to QEMU, as by libvirt, can be protected", async () => {
  expect(await inspect(`-netdev tap,id=n0,fds=3:4 ${NIC},mq=on`, await createTap(2, true))).toEqual([]);
});
