/**
 * The vault, used only through its CLI. A site sends a guest's points. The guest is tested, started on the vault's
 * host, serves a client with its data from the source site, and finally fails back.
 */
import { afterAll, beforeAll, expect, test } from "@jest/globals";
import { type ChildProcess, spawn } from "node:child_process";
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { stringify } from "yaml";
import { present } from "../../src/lib/assert.ts";
import { ensureCaDirectory, filesOf, issueCertificate } from "../../src/platform/net/pki.ts";
import { encodeBlocks } from "../../src/recovery/core/wire/vault-wire.ts";
import type { ControlResults } from "../../src/recovery/vault/cli/control-messages.ts";
import { findFreePort } from "../fixtures/free-port.ts";
import { type Hello, helloOf, VaultPeer } from "../fixtures/recovery/vault-peer.ts";
import { accelerator } from "../lab/accelerator.ts";
import { guestPorts, kernelOptions } from "../lab/guests.ts";
import { createLab, guestAddress, guestMac, type Lab } from "../lab/hosts.ts";
import { provideImage } from "../lab/images.ts";

const waitTimeoutMs = 600_000;
const diskBytes = 16 * 1024 * 1024;
const sectorBytes = 512;
const vault = { service: "vault", name: "harbour" } as const;
const site = { service: "site", name: "hamburg" } as const;

let lab: Lab;
let directory: string;
let port: number;
let program: ChildProcess | undefined;

beforeAll(async () => {
  lab = await createLab();
  lab.createTap("a", "tap-web");
  directory = lab.diskDirectory("a");
  mkdirSync(directory, { recursive: true });
  const pki = join(directory, "pki");
  await ensureCaDirectory(pki);
  await issueCertificate(pki, { identity: vault });
  await issueCertificate(pki, { identity: site });
  const { kernel, initrd } = await provideImage("busybox", () => undefined);
  const address = guestAddress(0);
  const web = {
    kernel,
    initrd,
    append: `console=ttyS0 quiet ${kernelOptions} rdinit=/init twinrun.ip=${address}/24`,
    proof: { port: guestPorts.echo, address },
    networks: [{ tap: "tap-web" }],
  };
  port = await findFreePort();
  const config = {
    listen: { host: "127.0.0.1", port },
    directory: join(directory, "points"),
    runDirectory: join(lab.runDirectory("a"), "vault"),
    tls: filesOf(pki, vault),
    sites: { hamburg: { guests: { "shop/web": web } } },
    tests: { everyDays: 0 },
    verify: { everyDays: 0 },
    accelerator: accelerator.name,
  };
  writeFileSync(join(directory, "vault.yaml"), stringify(config));
}, waitTimeoutMs);

afterAll(async () => {
  await stopVaultProcess();
  await lab.destroy();
}, waitTimeoutMs);

const commandOf = (...args: readonly string[]): readonly string[] => [
  ...["src/main/twinrun.sh", "vault", ...args, "--config", join(directory, "vault.yaml")],
];

/** Starts the vault where sources can reach it, or on the host whose network the guest joins. */
async function startVaultProcess(where: "atHome" | "onHostA"): Promise<void> {
  await stopVaultProcess();
  const command = ["sh", ...commandOf()];
  program =
    where === "atHome" ? spawn("sh", commandOf(), { stdio: ["ignore", "pipe", "inherit"] }) : lab.spawn("a", command);
  const { stdout } = program;
  await new Promise<void>((resolve, reject) => {
    program?.once("exit", (status) => {
      reject(new Error(`the vault ended with status ${status ?? "unknown"}`));
    });
    stdout?.setEncoding("utf8").on("data", (text: string) => {
      if (text.includes(`"port":${port}`)) {
        resolve();
      }
    });
  });
}

async function stopVaultProcess(): Promise<void> {
  const running = program;
  program = undefined;
  if (running !== undefined && running.exitCode === null) {
    const ended = new Promise((resolve) => running.once("exit", resolve));
    // `ip netns exec` and the shell become the program itself.
    running.kill("SIGTERM");
    await ended;
  }
}

type Run = { readonly status: number | null; readonly output: string; readonly stderr: string };

function runCli(...args: readonly string[]): Promise<Run> {
  const child = spawn("sh", commandOf(...args), { stdio: ["ignore", "pipe", "pipe"] });
  let [output, stderr] = ["", ""];
  child.stdout.setEncoding("utf8").on("data", (text: string) => (output += text));
  child.stderr.setEncoding("utf8").on("data", (text: string) => (stderr += text));
  return new Promise((resolve) => {
    child.on("close", (status) => {
      resolve({ status, output, stderr });
    });
  });
}

const hello = (changes: Partial<Hello> = {}): Hello => {
  const plain = helloOf("web", diskBytes, changes);
  const nics = [{ mac: guestMac(0, 0), model: "virtio" }] as const;
  return { ...plain, guest: { ...plain.guest, machine: { ...plain.guest.machine, nics } } };
};

const sectorOf = (text: string): Buffer => Buffer.concat([Buffer.from(text)], sectorBytes);

/** Reads the guest's disk through a client. */
async function readSector(first: number): Promise<string> {
  const script = `
    const socket = require("node:net").connect(${guestPorts.sectors}, "${guestAddress(0)}", () => socket.write("vda ${first} 1\\n"));
    socket.on("error", () => process.exit(1)).pipe(process.stdout);
    setTimeout(() => process.exit(1), 5000).unref();`;
  const deadlineMs = performance.now() + waitTimeoutMs / 2;
  for (;;) {
    const text = await lab.execute("c", [process.execPath, "-e", script]).catch(() => "");
    if (text !== "" || performance.now() > deadlineMs) {
      return text.replaceAll("\0", "");
    }
    await sleep(500);
  }
}

test(
  "a guest's points are tested and exported, it is started at the vault, and fails back",
  async () => {
    await sendAndInspectPoints();
    await startGuest();
    await failBack();
  },
  3 * waitTimeoutMs,
);

/** Points that a site has sent are listed, tested and exported, and the guest is not started while its site may run it. */
async function sendAndInspectPoints(): Promise<void> {
  await startVaultProcess("atHome");
  const courier = await VaultPeer.connect(join(directory, "pki"), site, port);
  await courier.ask(hello(), "welcome");
  for (const word of ["monday", "tuesday"]) {
    await courier.send(encodeBlocks(0, [{ offset: 8 * sectorBytes, bytes: sectorBytes }], sectorOf(word)));
    courier.endPoint(word);
    await courier.expect("pointKept");
  }
  const start = ["start", "shop/web", "--reason", "flood in Hamburg"];
  expect(await runCli(...start)).toMatchObject({ status: 3, stderr: expect.stringContaining("--yes") });
  const refused = { status: 3, stderr: expect.stringMatching(/shop\/web.*--force-owner/) };
  expect(await runCli(...start, "--yes")).toMatchObject(refused);
  courier.close();

  expect(await runCli("test", "shop/web")).toMatchObject({
    status: 0,
    output: expect.stringMatching(/\b7200\b/),
  });
  const points = await runCli("points", "shop/web");
  expect(points.output).toMatch(
    /^GUEST +POINT +AT +AGE +KIND +GROUP +RECEIVED +LOCKED UNTIL +TEST\nshop\/web +2 .* passed: .*7200.*\nshop\/web +1 /,
  );

  const file = join(directory, "monday.raw");
  expect(await runCli("export", "shop/web", "--point", "1", "--to", file)).toMatchObject({ status: 0 });
  const expected = Buffer.alloc(diskBytes);
  expected.set(sectorOf("monday"), 8 * sectorBytes);
  expect(readFileSync(file).equals(expected)).toBe(true);
  expect(await runCli("export", "shop/web", "--to", file)).toMatchObject({
    status: 1,
    stderr: expect.stringContaining("EEXIST"),
  });
}

/** A guest is started, serves its recovered data, and outlives the vault's process. */
async function startGuest(): Promise<void> {
  await startVaultProcess("onHostA");
  const start = ["start", "shop/web", "--reason", "flood in Hamburg", "--yes", "--force-owner"];
  expect(await runCli(...start)).toMatchObject({
    status: 0,
    output: expect.stringContaining("shop/web"),
  });
  expect(await readSector(8)).toBe("tuesday");

  const { start: before } = await readStatus();
  await stopVaultProcess();
  expect(await readSector(8)).toBe("tuesday");
  await startVaultProcess("onHostA");
  const { run, start: after } = await waitForRun();
  expect(run).toMatchObject({ isRunning: true });
  expect(after).toEqual(before);
}

/** The source stays paused until the failback, and the report covers every step. */
async function failBack(): Promise<void> {
  await startVaultProcess("atHome");
  const courier = await VaultPeer.connect(join(directory, "pki"), site, port);
  const response = await courier.ask(hello(), "superseded");
  expect(response).toMatchObject({ generation: 1, reason: "flood in Hamburg" });
  expect(await runCli("stop", "shop/web", "--force", "--give-back", "--yes")).toMatchObject({ status: 0 });
  const again = await VaultPeer.connect(join(directory, "pki"), site, port);
  expect(await again.ask(hello(), "welcome")).toMatchObject({ newestPoint: "tuesday", generation: 1 });
  again.close();
  const { output } = await runCli("report", "-o", "csv");
  const [, guest = "", tested = ""] = output.split("\r\n");
  expect(guest).toMatch(/^guest,hamburg,shop\/web,\d{4}-\d\d-\d\d,60,/);
  expect(tested).toMatch(/^test,hamburg,shop\/web,.*,Passed,[0-9.]+,[^,]*7200[^,]*,/);
}

async function readStatus(): Promise<ControlResults["status"]["guests"][number]> {
  const { guests } = JSON.parse((await runCli("status", "-o", "json")).output) as ControlResults["status"];
  return present(guests[0], "a guest");
}

async function waitForRun(): Promise<ControlResults["status"]["guests"][number]> {
  for (;;) {
    const status = await readStatus();
    if (status.run?.isRunning === true) {
      return status;
    }
    await sleep(200);
  }
}
