/** A standby's check of a candidate to replace it, with real QEMUs. */
import { afterAll, beforeAll, expect, test } from "@jest/globals";
import { closeSync, mkdtempSync, readFileSync, readSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { present } from "../../src/lib/assert.ts";
import { readMachine } from "../../src/platform/qemu/machine.ts";
import type { BackendPage } from "../../src/platform/qemu/scratch-qemu.ts";
import { silentLog } from "../../src/platform/telemetry/log.ts";
import type { CandidateResult } from "../../src/replication/core/assignment.ts";
import type { MachineLayout } from "../../src/replication/core/messages.ts";
import { readLayout } from "../../src/replication/engine/guest/guest-layout.ts";
import { LoadCheck } from "../../src/replication/engine/session/load-check.ts";
import { GuestQemu, provideQemuBuilds } from "../fixtures/replication/guest-qemu.ts";
import { buildSide, session } from "../fixtures/replication/protocol-side.ts";

const builds = await provideQemuBuilds();
const [oldest, newest] = [present(builds[0], "a QEMU"), present(builds.at(-1), "a QEMU")];
const directory = mkdtempSync(join(tmpdir(), "twinrun-candidate-"));
const PORT = "pcie-root-port,id=root,chassis=1,addr=5";
const listArguments = (port: string, type = "pc-q35-7.2"): string[] => [
  ...["-machine", type, "-cpu", "qemu64", "-global", "migration.send-configuration=off", "-device", port],
];

let primary: GuestQemu;
let layout: MachineLayout;

beforeAll(async () => {
  primary = await GuestQemu.start({ build: oldest, machine: "q35", directory, extra: listArguments(PORT) });
  await primary.waitForTick(3);
  await primary.qmp.execute("stop", {});
  await primary.qmp.execute("xen-save-devices-state", { filename: join(directory, "state"), live: false });
  layout = readLayout(primary.pid, await readMachine(primary.qmp));
});

afterAll(async () => {
  await primary.kill();
  rmSync(directory, { recursive: true });
});

function readPage({ offset }: BackendPage): Buffer {
  const { descriptor } = primary.openMemory();
  const page = Buffer.alloc(4096);
  readSync(descriptor, page, 0, page.length, offset);
  closeSync(descriptor);
  return page;
}

async function check(args: readonly string[], link: string | null = "one"): Promise<CandidateResult> {
  const runDirectory = mkdtempSync(join(directory, "candidate-"));
  const extra = [...args, "-incoming", "defer", "-S"];
  const candidate = await GuestQemu.start({ build: newest, machine: "q35", directory: runDirectory, extra });
  candidate.qmp.close();
  const state = readFileSync(join(directory, "state"));
  const holding = { role: "standby", tag: "holding", session, link, term: 2, epoch: 7, expectsGuest: false } as const;
  const loadCheck = new LoadCheck({
    config: { runDirectory, qemu: { tag: "local", binary: newest.binary, args } },
    log: silentLog,
    guest: () => undefined,
    side: () => buildSide("b", holding, ["one"], 7),
    reception: () => ({ isBootOnly: false, sampleState: (pages) => ({ state, pages: pages.map(readPage) }) }),
    peerLayout: () => layout,
    post: () => undefined,
  });
  const found = { pid: candidate.pid, startTime: "", qemuRoot: "/", sharedDirectory: runDirectory };
  return loadCheck
    .checkCandidate({ ...found, qmpPath: join(runDirectory, "qmp"), startedAs: "standby" })
    .finally(() => candidate.kill());
}

test("the same machine on the newest QEMU fits", async () => {
  expect(await check(listArguments(PORT))).toMatchObject({ outcome: "fits" });
});

test.each([
  { what: "device property", args: listArguments(`${PORT},hotplug=off`), message: /Bad config data/ },
  { what: "machine type", args: listArguments(PORT, "pc-q35-7.1"), message: /pc-q35-7.1/ },
])("one with another $what differs", async ({ args, message }) => {
  expect(await check(args)).toEqual({ outcome: "differs", message: expect.stringMatching(message) });
});

test("nothing is known without a session", async () => {
  expect(await check(listArguments(PORT), null)).toMatchObject({ outcome: "unknown" });
});
