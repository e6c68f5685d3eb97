/** A load check whose scratch QEMU is killed, or whose session ends, with real QEMUs. */
import { afterAll, beforeAll, expect, test } from "@jest/globals";
import { closeSync, mkdtempSync, readFileSync, readSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { GuestQemu, provideQemuBuilds } from "../../../../test/fixtures/replication/guest-qemu.ts";
import { buildSide, holding } from "../../../../test/fixtures/replication/protocol-side.ts";
import { present } from "../../../lib/assert.ts";
import { readMachine } from "../../../platform/qemu/machine.ts";
import type { BackendPage, StateSample } from "../../../platform/qemu/scratch-qemu.ts";
import { silentLog } from "../../../platform/telemetry/log.ts";
import type { Guest } from "../guest/guest.ts";
import { LoadCheck } from "./load-check.ts";

const build = present((await provideQemuBuilds())[0], "a QEMU");
const directory = mkdtempSync(join(tmpdir(), "twinrun-load-check-"));
const runDirectory = mkdtempSync(join(directory, "standby-"));
const extra = ["-global", "migration.send-configuration=off"];
let primary: GuestQemu;
let standby: GuestQemu;
let guest: Guest;

beforeAll(async () => {
  primary = await GuestQemu.start({ build, machine: "q35", directory, extra });
  await primary.waitForTick(3);
  await primary.qmp.execute("stop", {});
  await primary.qmp.execute("xen-save-devices-state", { filename: join(directory, "state"), live: false });
  const waiting = [...extra, "-incoming", "defer", "-S"];
  standby = await GuestQemu.start({ build, machine: "q35", directory: runDirectory, extra: waiting });
  guest = { found: { pid: standby.pid, qemuRoot: "/" }, machine: await readMachine(standby.qmp) } as unknown as Guest;
});

afterAll(async () => {
  await Promise.all([primary.kill(), standby.kill()]);
  rmSync(directory, { recursive: true });
});

type Sampler = (pages: readonly BackendPage[]) => StateSample | undefined;

const sample: Sampler = (wanted) => {
  const { descriptor } = primary.openMemory();
  const pages = wanted.map(({ offset }) => {
    const page = Buffer.alloc(4096);
    readSync(descriptor, page, 0, page.length, offset);
    return page;
  });
  closeSync(descriptor);
  return { state: readFileSync(join(directory, "state")), pages };
};

const listChildren = (): string[] => readFileSync("/proc/thread-self/children", "utf8").trim().split(" ");

/** The scratch QEMU is the only child that this process starts from now on. */
function killScratch(signal: NodeJS.Signals): Sampler {
  const before = listChildren();
  return (pages) => {
    process.kill(
      Number(
        present(
          listChildren().find((pid) => !before.includes(pid)),
          "a scratch QEMU",
        ),
      ),
      signal,
    );
    return sample(pages);
  };
}

/** Returns a function that requests a check in a session, and resolves with its problem. */
function openLoadCheck(): (session: string, sampleState: Sampler) => Promise<string | null> {
  const waiters = new Map<string, (problem: string | null) => void>();
  let current = { session: "", isBootOnly: false, sampleState: sample };
  const loadCheck = new LoadCheck({
    config: { runDirectory, qemu: { tag: "local", binary: build.binary, args: [] } },
    log: silentLog,
    guest: () => guest,
    side: () => buildSide("b", { ...holding, session: current.session }, ["one"], 7),
    reception: () => current,
    peerLayout: () => undefined,
    post: (event) => event.tag === "loadChecked" && waiters.get(event.session)?.(event.problem),
  });
  return (session, sampleState) =>
    new Promise((resolve) => {
      current = { session, isBootOnly: false, sampleState };
      waiters.set(session, resolve);
      loadCheck.performers.checkLoad({ tag: "checkLoad", session });
    });
}

test.each(["SIGKILL", "SIGTERM"] as const)(
  "%s to the scratch QEMU neither grants nor revokes a pass",
  async (signal) => {
    const check = openLoadCheck();
    expect(await check("2.n.1", killScratch(signal))).toMatch(/unknown/);
    expect(await check("2.n.2", sample)).toBeNull();
    expect(await check("2.n.2", killScratch(signal))).toBeNull();
    expect(await check("2.other.1", killScratch(signal))).toMatch(/unknown/);
  },
);

test("a state that does not load revokes a pass", async () => {
  const check = openLoadCheck();
  expect(await check("2.n.1", sample)).toBeNull();
  expect(await check("2.n.1", () => ({ state: Buffer.alloc(64), pages: [] }))).toMatch(/cannot load/);
  expect(await check("2.n.2", killScratch("SIGKILL"))).toMatch(/unknown/);
});

test("a check whose session has ended continues with the next one", async () => {
  const check = openLoadCheck();
  const missed = Promise.withResolvers<undefined>();
  const first = check("2.n.1", () => {
    missed.resolve(undefined);
    return undefined;
  });
  await missed.promise;
  expect(await Promise.all([first, check("2.n.2", sample)])).toEqual([null, null]);
});
