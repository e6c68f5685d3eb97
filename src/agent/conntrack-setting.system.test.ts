import { afterEach, beforeEach, expect, jest, test } from "@jest/globals";
import { execFileSync } from "node:child_process";
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { textWith } from "../../test/fixtures/messages.ts";
import { ConntrackSetting } from "./conntrack-setting.ts";

const log = { info: jest.fn(), warn: jest.fn() };
let path: string;

beforeEach(() => {
  jest.clearAllMocks();
  path = join(mkdtempSync(join(tmpdir(), "twinrun-conntrack-")), "sysctl");
});
afterEach(() => rmSync(join(path, ".."), { recursive: true }));

test("the sysctl is set once it exists, and again after a reset", () => {
  const setting = new ConntrackSetting(log, path);
  setting.apply();
  expect(existsSync(path)).toBe(false);
  for (const count of [1, 2]) {
    writeFileSync(path, "0\n");
    setting.apply();
    setting.apply();
    expect(readFileSync(path, "utf8")).toBe("1");
    expect(log.info).toHaveBeenCalledTimes(count);
  }
  expect(log.warn).not.toHaveBeenCalled();
});

test("a read-only sysctl causes one warning with the fix", () => {
  writeFileSync(path, "0\n");
  execFileSync("mount", ["--bind", "--read-only", path, path]);
  try {
    const setting = new ConntrackSetting(log, path);
    setting.apply();
    setting.apply();
  } finally {
    execFileSync("umount", [path]);
  }
  expect(log.warn.mock.calls).toEqual([[expect.anything(), textWith("nf_conntrack_tcp_be_liberal=1")]]);
});
