/** Each client resolves its paths first, and then the pod replaces a path component with a symlink. */
import { execFileSync } from "node:child_process";
import { once } from "node:events";
import {
  closeSync,
  mkdirSync,
  openSync,
  readdirSync,
  readFileSync,
  renameSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { createServer, type Server } from "node:net";
import { join } from "node:path";
import { afterEach, beforeEach, expect, test } from "@jest/globals";
import { failureWith } from "../../../test/fixtures/messages.ts";
import { SwappingPod } from "../../../test/fixtures/cluster/swapping-pod.ts";
import { LauncherClient } from "../../recovery/freeze/launcher-client.ts";
import { type MirrorSink, MirrorTarget } from "../../replication/engine/disks/mirror-target.ts";
import { QemuFiles } from "../../replication/engine/disks/qemu-files.ts";
import { openForReading, openForWriting } from "../memory/block-device.ts";
import { readRunState } from "../qemu/qmp-query.ts";
import { BlockingPipe } from "../qemu/blocking-pipe.ts";
import { QmpClient } from "../qemu/qmp-client.ts";
import { connectPinned, ensureOwnedDirectory, readPinned, removeEntry, reopenDescriptor } from "./pinned-files.ts";
import { walkInRoot } from "./pinned-path.ts";

const OWNER = { uid: 107, gid: 107 };
let pod: SwappingPod;
let name: string;
let outsideBefore: unknown;
const servers: Server[] = [];

const describeOutside = (): unknown => ({
  entries: [".", ...readdirSync(pod.outside)].map((entry) => {
    const { ino, mode, uid } = statSync(join(pod.outside, entry));
    return { entry, ino, mode, uid };
  }),
  content: readFileSync(join(pod.outside, "file"), "utf8"),
});

beforeEach(async () => {
  pod = await SwappingPod.start();
  writeFileSync(join(pod.outside, "file"), "node", { mode: 0o600 });
  outsideBefore = describeOutside();
  name = new QemuFiles({ qemuRoot: pod.root, sharedDirectory: "/var/run/shared" }).shared("file").own;
});

afterEach(async () => {
  servers.splice(0).forEach((server) => server.close());
  const outside = describeOutside();
  await pod.end();
  expect(outside).toEqual(outsideBefore);
});

const SWAPS = [
  { swapped: "/run/shared", file: "" },
  { swapped: "/run/shared/file", file: "file" },
];

test.each(SWAPS)("a disk is the pod's after $swapped became a link", async ({ swapped, file }) => {
  writeFileSync(name, "");
  renameSync(pod.pathOf("/tmp/disk"), pod.pathOf(`${pod.outside}/file`));
  writeFileSync(pod.pathOf(`${pod.outside}/file`), "the pod's");
  pod.swap(swapped, file);
  const [read, written] = [await openForReading(name), await openForWriting(name)];
  await written.file.write("THE", 0);
  expect(await read.file.readFile("utf8")).toBe("THE pod's");
  await Promise.all([read.file.close(), written.file.close()]);
  expect(readPinned(name, 100).toString()).toBe("THE pod's");
  removeEntry(name);
  expect(() => readPinned(name, 100)).toThrow(/ENOENT/);
});

test.each([openForReading, openForWriting])("%p refuses a file that QEMU has not opened", async (open) => {
  writeFileSync(name, "", { mode: 0o600 });
  await expect(open(name)).rejects.toMatchObject({ detail: { code: "DiskNotOpen" } });
  // An O_PATH descriptor needs no permission on the file. This process stands in for the QEMU that holds one.
  const path = join(pod.outside, "file");
  const { fd } = walkInRoot("/", path);
  await expect(open(`/proc/${process.pid}/root${path}`)).rejects.toMatchObject({ detail: { code: "DiskNotOpen" } });
  closeSync(fd);
});

test("a link that takes hundreds of steps is not followed", () => {
  symlinkSync(`${"../shared/".repeat(400)}../../tmp/disk`, name);
  expect(() => readPinned(name, 100)).toThrow(/steps/);
});

test.each(SWAPS)("a FIFO is made in the pod after $swapped became a link", async ({ swapped, file }) => {
  writeFileSync(name, "");
  pod.swap(swapped, file);
  const pipe = await BlockingPipe.create(name, 0o666);
  const made = statSync(file === "" ? pod.pathOf(`${pod.outside}/file`) : name);
  expect([made.isFIFO(), made.mode & 0o777]).toEqual([true, 0o666]);
  pipe.close();
});

test.each(SWAPS)("a checkpoint uses its own FIFO after $swapped became a link", async ({ swapped, file }) => {
  const pipe = await BlockingPipe.create(name, 0o666);
  pod.swap(swapped, file);
  await pipe.wake(pipe.opened());
  expect(await pipe.drain(Buffer.alloc(0), 1000)).toBe(0);
  pipe.close();
  expect(() => pipe.limitCapacity(0)).toThrow(/closed/);
});

test("the mirrors' socket is made and removed in the pod, also under a name that is too long for a socket", async () => {
  const directory = `/run/${"long".repeat(30)}`;
  mkdirSync(pod.pathOf(directory));
  const path = pod.pathOf(`${directory}/file`);
  const target = await MirrorTarget.listen(path, [], {} as MirrorSink);
  const socket = connectPinned(path);
  expect(String(await once(socket, "data"))).toContain("NBDMAGIC");
  socket.destroy();
  pod.swap(directory);
  target.close();
  expect(readdirSync(pod.pathOf(`${directory}.before`))).toEqual([]);
  (await MirrorTarget.listen(path, [], {} as MirrorSink)).close();
});

test("no client reaches a socket outside", async () => {
  let connectionsCount = 0;
  const server = createServer((socket) => {
    connectionsCount += 1;
    socket.destroy();
  });
  servers.push(server.listen(join(pod.outside, "socket")));
  const socketPath = pod.pathOf("/run/shared/socket");
  symlinkSync(join(pod.outside, "socket"), socketPath);
  expect(await readRunState(socketPath, 1000)).toBeUndefined();
  await expect(QmpClient.connect(socketPath)).rejects.toThrow(failureWith("QmpUnreachable", "ENOENT"));
  const launcher = new LauncherClient({ tag: "launcher", socketPath, namespace: "shop", name: "web" });
  await expect(launcher.freeze()).rejects.toThrow(/ENOENT/);
  await expect(launcher.thaw().catch(() => false)).resolves.toBe(false);
  launcher.close();
  server.close();
  expect(connectionsCount).toBe(0);
});

test("a connection error has the original path", async () => {
  writeFileSync(name, "");
  await expect(once(connectPinned(name), "connect")).rejects.toThrow(`ECONNREFUSED ${name}`);
});

test("a directory is given to the pod's user, and a link in its place is refused", () => {
  ensureOwnedDirectory(name, OWNER);
  ensureOwnedDirectory(name, OWNER);
  expect(statSync(name)).toMatchObject({ ...OWNER, mode: 0o40700 });
  pod.swap("/run/shared/file");
  expect(() => ensureOwnedDirectory(name, OWNER)).toThrow(/ENOTDIR|ELOOP/);
  pod.swap("/run/shared");
  ensureOwnedDirectory(name, OWNER);
});

test("neither a FIFO nor a file that is too long is read", () => {
  execFileSync("mkfifo", [name]);
  expect(() => readPinned(name, 100)).toThrow(failureWith("Error", name));
  writeFileSync(`${name}2`, "long");
  expect(() => readPinned(`${name}2`, 3)).toThrow(failureWith("Error", "3"));
});

test("a descriptor that has become another file is not opened", () => {
  const path = join(pod.outside, "file");
  const fd = openSync(path, "r");
  expect(reopenDescriptor(`/proc/self/fd/${fd}`, "/memfd:other (deleted)")).toBeUndefined();
  closeSync(reopenDescriptor(`/proc/self/fd/${fd}`, path) ?? -1);
  closeSync(fd);
});
