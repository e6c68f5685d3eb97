/** `kubectl twinrun vault` against a real vault process and relay. A WebSocket server stands in for pods/exec. */
import { afterAll, beforeAll, expect, jest, test } from "@jest/globals";
import { execFileSync, spawn } from "node:child_process";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { Agent } from "node:http";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { type WebSocket, WebSocketServer } from "ws";
import { failureWith } from "../../../../test/fixtures/messages.ts";
import { helloOf, VaultPeer } from "../../../../test/fixtures/recovery/vault-peer.ts";
import { VaultProcess } from "../../../../test/fixtures/recovery/vault-process.ts";
import { issueShared, until } from "../../../../test/fixtures/replication/agent-host.ts";
import type { CliFailure } from "../../../lib/cli-failure.ts";
import { plainPalette } from "../../../lib/colors.ts";
import { type PodCommand, PodStream } from "../../../platform/kube/pod-stream.ts";
import { encodeBlocks } from "../../../recovery/core/wire/vault-wire.ts";
import { sendVaultControlRequest } from "../../../recovery/vault/cli/control-client.ts";
import { checkVaultStatus } from "../../doctor/core/vault-checks.ts";
import { readChartVaultStatus } from "../../doctor/vault-pod.ts";
import { parseCommandLine } from "../command-line.ts";
import type { Session } from "../shell/session.ts";
import { runVault } from "./vault.ts";

jest.setTimeout(120_000);

const directory = mkdtempSync(join(tmpdir(), "twinrun-vault-plugin-"));
const [points, backup] = [join(directory, "points"), join(directory, "backup")];
const disk = randomBytes(2 * 2 ** 20);
let vault: VaultProcess;
let server: WebSocketServer;

function runInPod(socket: WebSocket, [node, program = "", runDirectory, ...args]: readonly string[]): void {
  expect([node, runDirectory]).toEqual(["node", "/run/twinrun"]);
  const child = spawn(process.execPath, [
    join(import.meta.dirname, "../../../..", program),
    join(directory, "run"),
    ...args,
  ]);
  const send = (channel: number, data: Buffer): void => socket.send(Buffer.concat([Buffer.of(channel), data]));
  child.stdout.on("data", (data: Buffer) => send(1, data));
  socket.on("close", () => child.stdin.end());
  child.on("close", (status) => {
    send(3, Buffer.from(JSON.stringify({ status: status === 0 ? "Success" : "Failure" })));
    socket.close();
  });
}

const waitForVault = (): Promise<unknown> =>
  until("the vault listens", () => vault.read((reader) => reader.listGuests(null)).catch(() => undefined));

beforeAll(async () => {
  vault = await VaultProcess.start(directory);
  server = new WebSocketServer({ host: "127.0.0.1", port: 0 });
  server.on("connection", (socket, { url }) =>
    runInPod(socket, new URLSearchParams(url?.split("?")[1]).getAll("command")),
  );
  await once(server, "listening");
  await waitForVault();
});

afterAll(async () => {
  server.close();
  await vault.close();
  rmSync(directory, { recursive: true });
});

function openPodStream(command: PodCommand): Promise<PodStream> {
  const access = {
    server: new URL(`http://127.0.0.1:${(server.address() as AddressInfo).port}`),
    tls: {},
    headers: {},
  };
  return PodStream.open(access, new Agent(), command, { timeoutMs: 60_000 });
}

const cluster = { openPodStream, create: () => Promise.resolve({ status: { userInfo: { username: "ann" } } }) };
const context = { cluster, call: {}, systemNamespace: "twinrun" } as unknown as Session;

/** The outcome is the exit status, or the code of the error. */
async function type(line: string): Promise<{ readonly outcome: number | string; readonly text: string }> {
  const lines: unknown[] = [];
  const print = (printed: unknown): number => lines.push(printed);
  const terminal = { paint: plainPalette, isInteractive: false, print, log: print };
  const session = { ...context, terminal, invocation: parseCommandLine(`vault ${line}`.split(" ")) };
  const outcome = await runVault(session as unknown as Parameters<typeof runVault>[0]).catch((error: unknown) => {
    print((error as CliFailure).message);
    return (error as CliFailure).detail.code;
  });
  return { outcome, text: lines.flat().join("\n") };
}

const result = (outcome: number | string, text: string): unknown => ({ outcome, text: expect.stringContaining(text) });

async function sendHello(): Promise<VaultPeer> {
  const pki = dirname((await issueShared("here", "site")).caPath);
  const courier = await VaultPeer.connect(pki, { service: "site", name: "here" }, vault.port);
  courier.say(helloOf("web", disk.length, { objectiveSeconds: 3_600 }));
  return courier;
}

async function restart(whileStopped: () => void): Promise<void> {
  await vault.kill("both");
  whileStopped();
  vault.start();
  await waitForVault();
}

test("exports a point to a local file, and refuses to remove a VM that sends", async () => {
  const courier = await sendHello();
  await courier.expect("welcome");
  await courier.send(encodeBlocks(0, [{ offset: 0, bytes: disk.length }], disk));
  courier.endPoint("one");
  await courier.expect("pointKept");
  const image = join(directory, "web.raw");
  expect(await type(`export shop/web --at 1 -f ${image}`)).toEqual(result(0, image));
  expect(readFileSync(image).equals(disk)).toBe(true);
  expect(await type("remove shop/web --force --yes")).toEqual(result("Refused", "still replicated by here"));
  courier.close();
});

test.each([
  ["start shop/web", "use recovery"],
  ["export shop/web", "--file PATH is required"],
  ["points web -n shop", "NAMESPACE/NAME"],
])("vault %s is a usage error", async (line, message) => {
  expect(await type(line)).toEqual(result("UsageWrong", message));
});

test("the relay passes on no change for a viewer", async () => {
  const request = { tag: "remove", guest: "web", by: "ann", isForced: true, isDryRun: false } as const;
  const command = ["node", "src/main/vault-relay.ts", "/run/twinrun", "read", "ann", JSON.stringify(request)];
  const transport = async () => (await openPodStream({ namespace: "", pod: "", container: "", command })).readOutput();
  await expect(sendVaultControlRequest(transport, request, () => undefined)).rejects.toThrow(
    failureWith("NotAllowed", "not available with read access"),
  );
});

test("a vault that is restored from a backup stops no VM until its failover is confirmed", async () => {
  await vault.read((reader) => reader.supersede({ guest: "web", by: "bob", reason: "flood" }));
  await restart(() => execFileSync("cp", ["-a", points, backup]));
  await (await sendHello()).expect("superseded");
  expect(await type("stop shop/web --give-back --force --yes")).toMatchObject({ outcome: 0 });

  await restart(() => execFileSync("cp", ["-aT", backup, points]));
  expect(await (await sendHello()).expect("refused")).toMatchObject({ code: "NotAllowed" });
  await expect(vault.read((reader) => reader.findOtherSite("web", true))).rejects.toThrow(
    failureWith("NotAllowed", "restored from a backup"),
  );
  const move = { guest: "web", by: "bob", reason: "maintenance", isPlanned: true };
  await expect(vault.read((reader) => reader.supersede(move))).rejects.toThrow(
    failureWith("NotAllowed", "restored from a backup"),
  );
  expect(await type("status")).toEqual(result(1, "`kubectl twinrun vault confirm here:shop/web`"));
  expect(checkVaultStatus(await readChartVaultStatus(context))).toMatchObject([
    { check: "VaultMemory", level: "ok" },
    { check: "VaultFailovers", level: "failure" },
  ]);

  expect(await type("confirm here:shop/web --yes")).toMatchObject({ outcome: 0 });
  expect(await (await sendHello()).expect("superseded")).toMatchObject({ reason: "flood" });
  expect(readFileSync(vault.logPath, "utf8")).toMatch(/"by":"ann".*the failover was confirmed/);
});

test("removes a silent VM from the running vault, but what holds its points only with --force", async () => {
  const record = join(points, "here/web/guest.json");
  await restart(() => writeFileSync(record, readFileSync(record, "utf8").replace(/(?<="heardAt": ")\d+/, "2001")));
  expect(await type("remove shop/web --yes")).toEqual(result("Refused", "points are locked for another"));
  expect(await type("remove shop/web --force")).toEqual(result("Refused", "pass --yes"));
  expect(await type("remove shop/web --force --yes")).toEqual(result(0, "it was failed over"));
  expect(readdirSync(join(points, "here"))).toEqual([]);
  expect(await (await sendHello()).expect("welcome")).toMatchObject({ points: [], generation: 0 });
});
