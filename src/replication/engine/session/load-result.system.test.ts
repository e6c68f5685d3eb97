/** What a load check reports. test/contract/qemu-load-check.test.ts tests the scratch QEMU that is faked here. */
import { afterAll, beforeEach, expect, jest, test } from "@jest/globals";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { silentLog } from "../../../platform/telemetry/log.ts";
import type { LoadCheckOptions } from "./load-check.ts";

const findLoadError = jest.fn<() => Promise<string | undefined>>();
jest.unstable_mockModule("../../../platform/qemu/scratch-qemu.ts", () => ({ findLoadError }));
const { LoadCheck } = await import("./load-check.ts");

const directory = mkdtempSync(join(tmpdir(), "twinrun-load-"));
const ERROR = "Bad config data";

beforeEach(() => {
  findLoadError.mockReset();
});

afterAll(() => {
  rmSync(directory, { recursive: true });
});

/** Returns a function that requests a check for a session, and resolves with the reported problem. */
function startStandby(): (session: string) => Promise<string | null> {
  const guest = { found: { pid: process.pid, qemuRoot: "/" }, machine: { disks: [] } };
  let [session, report] = ["", Promise.withResolvers<string | null>()];
  const check = new LoadCheck({
    config: { runDirectory: join(directory, "web"), qemu: { tag: "local" } },
    log: silentLog,
    guest: () => guest,
    side: () => ({ state: { role: "standby", tag: "receiving", link: 1, session } }),
    reception: () => ({ isBootOnly: false }),
    post: ({ problem }: { problem: string | null }) => report.resolve(problem),
  } as unknown as LoadCheckOptions);
  return (requested) => {
    [session, report] = [requested, Promise.withResolvers<string | null>()];
    check.performers.checkLoad({ tag: "checkLoad", session });
    return report.promise;
  };
}

test("a QEMU that cannot load the state is reported in every session", async () => {
  const check = startStandby();
  findLoadError.mockResolvedValue(ERROR);
  expect(await check("one.1")).toEqual(expect.stringContaining(ERROR));
  expect(await check("one.2")).toEqual(expect.stringContaining(ERROR));
});

test("a check that cannot be made is no pass", async () => {
  findLoadError.mockRejectedValue(new Error("ENOMEM"));
  expect(await startStandby()("one.1")).toEqual(expect.stringContaining("ENOMEM"));
});

test("a pass counts for later sessions of the same primary, and not for another primary", async () => {
  const check = startStandby();
  findLoadError.mockResolvedValueOnce(undefined).mockResolvedValue(ERROR);
  expect([await check("one.1"), await check("one.2")]).toEqual([null, null]);
  expect(await check("other.1")).toEqual(expect.stringContaining(ERROR));
});
