/** The server side of import and export, on loopback, with a fake page and a fake cluster. */
import { afterEach, beforeEach, describe, expect, test } from "@jest/globals";
import { createHash, randomBytes } from "node:crypto";
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { WebSocket } from "ws";
import { textWith } from "../../../../test/fixtures/messages.ts";
import { FakeVolumes } from "../../../../test/fixtures/ui/fake-volumes.ts";
import { buildRetiredVolume } from "../../../../test/fixtures/ui/retired-volumes.ts";
import { KEY_PROTOCOL_PREFIX } from "../../api/console-protocol.ts";
import {
  type TransferBlockRequest,
  CONTENT_PART_BYTES,
  TRANSFER_PATH,
  TRANSFER_PROTOCOL,
  type TransferMessage,
} from "../../api/transfer-protocol.ts";
import { mergeJson, readPath } from "../../../lib/json-merge.ts";
import { VOLUME_BLOCK_BYTES } from "../../../transfer/core/volume-frames.ts";
import { silentLog } from "../../../platform/telemetry/log.ts";
import { ConsoleServer } from "../console-server.ts";
import { LocalAuthenticator } from "../local-authenticator.ts";

/** Two blocks and a short one. */
const DISK = randomBytes(2 * VOLUME_BLOCK_BYTES + 2 ** 20);
/** Each has a context of its own name. */
const USERS = ["one", "two", "three"];

let directory: string;
let cluster: FakeVolumes;
let server: ConsoleServer;
let key: string;

beforeEach(async () => {
  directory = mkdtempSync(join(tmpdir(), "twinrun-transfer-"));
  cluster = await FakeVolumes.open(directory);
  const accesses = new Map(USERS.map((user) => [user, cluster.accessOf(user)]));
  const authenticator = new LocalAuthenticator({ accesses, current: "one", systemNamespace: "twinrun" });
  const transfers = { systemNamespace: "twinrun", ownImage: "twinrun:own" };
  server = await ConsoleServer.open({
    host: "127.0.0.1",
    port: 0,
    authenticator,
    transfers,
    files: new Map(),
    log: silentLog,
  });
  const body = JSON.stringify({ ticket: authenticator.createTicket(false) });
  const response = await fetch(`${server.address}/api/sign-in`, {
    method: "POST",
    headers: { "x-twinrun": "1" },
    body,
  });
  ({ key } = (await response.json()) as { readonly key: string });
});

afterEach(async () => {
  await server.close();
  await cluster.close();
  rmSync(directory, { recursive: true });
});

const importing = (step: string, changes: object = {}, texts: object = {}): object => ({
  tag: "import",
  step,
  cluster: "one",
  namespace: "shop",
  texts: { name: "web", nodes: "node-a,node-b", memory: "1Gi", ...texts },
  isOverwriting: false,
  isVolumeOnly: false,
  disks: [{ virtualBytes: DISK.length, identity: "0123456789abcdef", isBlank: false }],
  ...changes,
});

const exporting = (changes: object = {}): object => ({
  tag: "export",
  step: "copy",
  cluster: "one",
  namespace: "shop",
  name: "db",
  texts: {},
  isOva: false,
  isLive: true,
  wasPaused: false,
  ...changes,
});

function respondFrom(disk: Buffer, blockRequest: TransferBlockRequest, content: Buffer): Buffer {
  const blockAt = (index: number): Buffer =>
    disk.subarray(blockRequest.offset + index * VOLUME_BLOCK_BYTES).subarray(0, VOLUME_BLOCK_BYTES);
  if (blockRequest.tag === "hash") {
    return Buffer.concat(
      Array.from({ length: blockRequest.count }, (_, index) => createHash("sha256").update(blockAt(index)).digest()),
    );
  }
  content.copy(disk, blockRequest.offset);
  return blockRequest.tag === "read" ? blockAt(0) : Buffer.alloc(0);
}

type FakePageOptions = {
  readonly disk?: Buffer;
  readonly respond?: typeof respondFrom;
  readonly key?: string;
  readonly origin?: string;
};
type FakePage = {
  readonly socket: WebSocket;
  readonly received: readonly TransferMessage[];
  readonly last: Promise<unknown>;
};

function startFakePage(
  request: object,
  { disk = DISK, respond = respondFrom, origin = server.address, ...given }: FakePageOptions = {},
): FakePage {
  const protocols = [TRANSFER_PROTOCOL, KEY_PROTOCOL_PREFIX + (given.key ?? key)];
  const socket = new WebSocket(server.address.replace("http", "ws") + TRANSFER_PATH, protocols, { origin });
  const received: TransferMessage[] = [];
  const parts: Buffer[] = [];
  socket.on("open", () => socket.send(JSON.stringify(request)));
  socket.on("message", (data: Buffer, isBinary) => {
    if (isBinary) {
      parts.push(data);
      return;
    }
    const message = JSON.parse(data.toString()) as TransferMessage;
    received.push(message);
    if ("disk" in message) {
      const content = respond(disk, message, Buffer.concat(parts.splice(0)));
      for (let at = 0; at < content.length; at += CONTENT_PART_BYTES) {
        socket.send(content.subarray(at, at + CONTENT_PART_BYTES));
      }
      socket.send(JSON.stringify({ tag: "answer" }));
    }
  });
  return { socket, received, last: once(socket, "close").then(() => received.at(-1), String) };
}

const listCreated = (): readonly string[] =>
  ["persistentvolumeclaims", "pods", "protectedvms"].flatMap((plural) => cluster.listNames(plural));

async function waitUntil(condition: () => boolean): Promise<void> {
  while (!condition()) {
    await new Promise((resolve) => setTimeout(resolve, 5));
  }
}

describe("import", () => {
  test("a check creates nothing, a copy fills the volume, and only the last step creates the VM, all as the user", async () => {
    const objects = [{ kind: "PersistentVolumeClaim" }, { kind: "ProtectedVM", spec: { mode: "HighAvailability" } }];
    expect(await startFakePage(importing("check", { mode: "HighAvailability" })).last).toMatchObject({
      tag: "done",
      result: { name: "web", objects },
    });
    expect(listCreated()).toEqual([]);
    expect(await startFakePage(importing("copy")).last).toMatchObject({ tag: "done" });
    expect(readFileSync(cluster.pathOf("web-disk")).equals(DISK)).toBe(true);
    expect(listCreated()).toEqual(["web-disk"]);
    expect(await startFakePage(importing("protect")).last).toMatchObject({ tag: "done" });
    expect({ created: listCreated(), writes: cluster.countFrames("write") }).toEqual({
      created: ["web-disk", "web"],
      writes: 3,
    });
    expect([...cluster.users]).toEqual(["one"]);
  });

  test("a page that disconnects leaves no pod and no completion marker, and the next one sends only the rest", async () => {
    const held = cluster.holdAt((type) => type === "write" && cluster.countFrames("write") === 2);
    const { socket } = startFakePage(importing("copy"));
    const release = await held;
    socket.terminate();
    await waitUntil(() => cluster.listNames("pods").length === 0);
    release();
    const claim = cluster.objects.get("persistentvolumeclaims/shop/web-disk");
    expect(readPath(claim, "metadata", "annotations")).toEqual({ "twinrun.dev/import-of": "0123456789abcdef" });
    const again = startFakePage(importing("copy"));
    await again.last;
    expect(again.received.filter(({ tag }) => tag === "read").length).toBeLessThanOrEqual(1);
    expect(readFileSync(cluster.pathOf("web-disk")).equals(DISK)).toBe(true);
  });

  test("an ISO becomes a volume with the given name, and no VM", async () => {
    expect(
      await startFakePage(importing("protect", { isVolumeOnly: true, texts: { name: "setup" } })).last,
    ).toMatchObject({
      tag: "done",
    });
    expect(listCreated()).toEqual(["setup"]);
    expect(readFileSync(cluster.pathOf("setup")).equals(DISK)).toBe(true);
  });

  test.each([
    {
      what: "a nonexistent node",
      request: importing("copy", {}, { nodes: "node-a,node-z" }),
      message: "node-z",
    },
    { what: "no memory", request: importing("copy", {}, { memory: undefined }), message: "--memory" },
    {
      what: "an invalid name",
      request: importing("copy", { isVolumeOnly: true, texts: { name: ".." } }),
      message: "--name",
    },
    {
      what: "an invalid namespace",
      request: importing("copy", { namespace: "a/b" }),
      message: "namespace",
    },
    {
      what: "a flag for files of the server",
      request: importing("copy", {}, { "work-dir": "/tmp" }),
      message: /work-dir/,
    },
    {
      what: "an invalid template",
      request: importing("copy", { template: { name: "a.yaml", content: 1 } }),
      message: "a.yaml",
    },
    { what: "another cluster", request: importing("copy", { cluster: "four" }), message: [] },
    {
      what: "a missing permission",
      request: importing("copy"),
      denied: "get pods/exec",
      message: ["pods/exec", "shop"],
    },
  ])("$what is refused before anything is created or read", async ({ request, denied = "", message }) => {
    cluster.denied.add(denied);
    const { last, received } = startFakePage(request);
    expect(await last).toMatchObject({ tag: "failed", isPassing: false, says: textWith(message) });
    expect({ created: listCreated(), receivedCount: received.filter(({ tag }) => tag !== "beat").length }).toEqual({
      created: [],
      receivedCount: 1,
    });
  });

  test.each([
    { what: "short", change: (right: Buffer) => right.subarray(32), message: [] },
    { what: "long", change: (right: Buffer) => Buffer.concat([right, right]), message: [] },
  ])("a response that is too $what ends the import", async ({ change, message }) => {
    const { last } = startFakePage(importing("copy"), { respond: (...requested) => change(respondFrom(...requested)) });
    expect(await last).toMatchObject({ tag: "failed", says: textWith(message) });
    expect(cluster.countFrames("write")).toBe(0);
  });
});

describe("export", () => {
  beforeEach(() => {
    cluster.putGuest("db", ["disk"]);
    writeFileSync(cluster.pathOf("db-disk"), DISK);
  });

  test("the page receives what a running guest wrote up to its pause, and the guest resumes", async () => {
    const last = Buffer.from(DISK).fill(7, 100, 200);
    cluster.onPause = () => writeFileSync(cluster.pathOf("db-disk"), last);
    const disk = Buffer.alloc(DISK.length);
    const fakePage = startFakePage(exporting(), { disk });
    expect(await fakePage.last).toMatchObject({
      tag: "done",
      result: { disks: [{ disk: "disk", bytes: DISK.length }] },
    });
    expect(disk.equals(last)).toBe(true);
    expect(fakePage.received.filter(({ tag }) => tag === "paused")).toMatchObject([
      { isPaused: true },
      { isPaused: false },
    ]);
    expect({ isPaused: cluster.isPaused, pods: cluster.listNames("pods") }).toEqual({ isPaused: false, pods: [] });
  });

  test.each([
    { what: "without the user's confirmation", request: exporting({ isLive: false }), message: ["db", "node-a"] },
    {
      what: "for a user who could not resume it",
      request: exporting(),
      denied: "update virtualmachineinstances/unpause",
      message: [],
    },
  ])("a running guest is not read $what", async ({ request, denied = "", message }) => {
    cluster.denied.add(denied);
    expect(await startFakePage(request).last).toMatchObject({ tag: "failed", says: textWith(message) });
    expect(cluster.frames).toEqual([]);
  });

  describe("of a retired volume", () => {
    const OLD = Buffer.from(DISK).reverse();
    const retire = (...retiredVolumes: readonly object[]): void =>
      cluster.put(
        "protectedvms",
        mergeJson(cluster.objects.get("protectedvms/shop/db") ?? {}, { status: { retiredVolumes } }),
      );
    const volume = buildRetiredVolume("old", { disk: "disk" });
    const firmware = buildRetiredVolume("keys", { disk: "firmware.state" });
    const exportingRetired = (texts: object = {}, changes: object = {}): object =>
      exporting({ texts: { retired: "old", ...texts }, isLive: false, ...changes });

    beforeEach(() => {
      retire(
        firmware,
        buildRetiredVolume("extra", { disk: "extra" }),
        volume,
        buildRetiredVolume("x", { replica: "x" }),
      );
      cluster.put("persistentvolumeclaims", { metadata: { name: "old", namespace: "shop" } });
      writeFileSync(cluster.pathOf("old"), OLD);
    });

    test("reads that volume, and does not pause the running guest", async () => {
      const disk = Buffer.alloc(DISK.length);
      const fakePage = startFakePage(exportingRetired(), { disk });
      expect(await fakePage.last).toMatchObject({ tag: "done" });
      expect(disk.equals(OLD)).toBe(true);
      expect(fakePage.received.filter(({ tag }) => tag === "paused")).toEqual([]);
    });

    test("as an OVA has all volumes of its former replica: the boot disk first, the firmware state last", async () => {
      expect(await startFakePage(exportingRetired({}, { step: "check", isOva: true })).last).toMatchObject({
        result: { disks: [{ disk: "disk" }, { disk: "extra" }, { disk: "twinrun-firmware" }] },
      });
    });

    test("fails if a replica has used the volume meanwhile", async () => {
      const held = cluster.holdAt((type) => type === "read");
      const { last } = startFakePage(exportingRetired(), { disk: Buffer.alloc(DISK.length) });
      const resume = await held;
      retire({ ...volume, since: "2026-01-31T09:00:00Z" });
      resume();
      expect(await last).toMatchObject({ tag: "failed", says: textWith(["old", "used again"]) });
    });

    test.each([
      { texts: { retired: "db-disk" }, message: "no retired volume db-disk" },
      { texts: { retired: "keys" }, message: "export an OVA" },
      { texts: { disk: "disk" }, message: "omit --disk" },
    ])("is refused with $texts", async ({ texts, message }) => {
      expect(await startFakePage(exportingRetired(texts)).last).toMatchObject({ says: textWith([message]) });
      expect(cluster.frames).toEqual([]);
    });
  });

  test("a guest resumes when the page disconnects during the pause", async () => {
    const held = cluster.holdAt(() => cluster.isPaused);
    const { socket } = startFakePage(exporting(), { disk: Buffer.from(DISK) });
    await held;
    socket.terminate();
    await waitUntil(() => cluster.listNames("pods").length === 0);
    expect(cluster.isPaused).toBe(false);
  });

  test("a server that stops during the pause resumes the guest first", async () => {
    const held = cluster.holdAt(() => cluster.isPaused);
    startFakePage(exporting(), { disk: Buffer.from(DISK) });
    await held;
    await server.close();
    expect({ isPaused: cluster.isPaused, pods: cluster.listNames("pods") }).toEqual({ isPaused: false, pods: [] });
  });

  test.each([true, false])(
    "a page that reports an earlier pause gets the guest resumed, whether or not it is still paused: %s",
    async (isPaused) => {
      cluster.isPaused = isPaused;
      expect(await startFakePage(exporting({ step: "check", wasPaused: true })).last).toMatchObject({ tag: "done" });
      expect(cluster.isPaused).toBe(false);
    },
  );
});

test("a request without the key or from another origin is refused", async () => {
  expect(await startFakePage(importing("copy"), { key: "guessed" }).last).toMatchObject({
    tag: "failed",
    code: "Unauthorized",
  });
  expect(await startFakePage(importing("copy"), { origin: "http://127.0.0.1:1" }).last).toMatch(/403/);
  expect([...cluster.users]).toEqual([]);
});

test("concurrent copies are limited to two per user and four per server; the next one waits for a free slot", async () => {
  void cluster.holdAt(() => true);
  const begin = (user: string, name: string): FakePage => startFakePage(importing("copy", { cluster: user }, { name }));
  const waitForPods = (count: number): Promise<void> => waitUntil(() => cluster.listNames("pods").length === count);
  const first = begin("one", "a");
  begin("one", "b");
  await waitForPods(2);
  expect(await begin("one", "c").last).toMatchObject({ isPassing: true, says: textWith("2") });
  begin("two", "d");
  begin("two", "e");
  await waitForPods(4);
  expect(await begin("three", "f").last).toMatchObject({
    isPassing: true,
    says: textWith("4"),
  });
  first.socket.terminate();
  while (!cluster.listNames("persistentvolumeclaims").includes("f-disk")) {
    const { last, received } = begin("three", "f");
    await Promise.race([last, waitUntil(() => received.length > 0)]);
  }
});
