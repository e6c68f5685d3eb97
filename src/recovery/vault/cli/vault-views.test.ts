import { describe, expect, test } from "@jest/globals";
import { textWith } from "../../../../test/fixtures/messages.ts";
import { plainPalette } from "../../../lib/colors.ts";
import type { ReportRow, VaultGuestStatus } from "./control-messages.ts";
import type { TestEvent } from "../guests/guest-history.ts";
import { formatVaultReportCsv, formatVaultReportTable, formatVaultStatus } from "./vault-views.ts";

const now = Date.parse("2026-05-02T12:00:00Z");
const tested: TestEvent = {
  tag: "tested",
  at: "2026-05-01T12:00:00Z",
  point: 7,
  pointAt: "2026-05-01T11:59:00Z",
  result: "Failed",
  message: 'the console says "halt", and no more',
  durationSeconds: 12.5,
  evidence: "/e",
};
const web: VaultGuestStatus = {
  site: "hamburg",
  guest: "shop/web",
  uid: "7c0c",
  freshness: "Fresh",
  ageSeconds: 41,
  objectiveSeconds: 60,
  isConnected: true,
  heardAt: "2026-05-02T11:59:59Z",
  sourceAheadMs: 0,
  pointsCount: 31,
  usedBytes: 3 * 2 ** 30,
  lastTest: tested,
  start: null,
  run: null,
  copy: null,
};

describe("status", () => {
  test("has a row for each VM, and lists read errors", () => {
    const start = { generation: 1, by: "ann", reason: "flood", at: "2026-05-02T10:00:00Z", run: null };
    const moved: VaultGuestStatus = { ...web, guest: "shop/db", isConnected: false, lastTest: null, start };
    const lines = formatVaultStatus(
      { guests: [web, moved], freeBytes: 5e12, growthBytesPerDay: 4e11, problems: ["x\ny"], advice: [] },
      now,
      plainPalette,
    );
    expect(lines).toMatchSnapshot();
  });
});

test("the status ends with its advice", () => {
  const status = { guests: [web], freeBytes: 1, growthBytesPerDay: 0, problems: [], advice: ["set encryptionKeyPath"] };
  expect(formatVaultStatus(status, now, plainPalette).at(-1)).toBe("set encryptionKeyPath");
});

test("has a column for copies, and lists copy errors", () => {
  const newest = { number: 7, at: "2026-05-02T09:00:00Z", keptAt: "", copiedAt: "", lockedUntil: "" };
  const guests: readonly VaultGuestStatus[] = [
    { ...web, copy: { newest, isLate: false, waitingBytes: 0, problem: null } },
    { ...web, copy: { newest: null, isLate: true, waitingBytes: 2 ** 30, problem: "no space" } },
  ];
  const lines = formatVaultStatus(
    { guests, freeBytes: 1, growthBytesPerDay: 0, problems: [], advice: [] },
    now,
    plainPalette,
  );
  expect(lines[0]).toMatch(/ RUNS +COPIED$/);
  expect(lines[1]).toEqual(textWith("3h"));
  expect(lines[2]).toEqual(textWith("1 GiB"));
  expect(lines.slice(5)).toEqual([textWith("shop/web", "no space")]);
});

test("the report is a table, or CSV that preserves text fields", () => {
  const costs = { point: 9, durationSeconds: 4.5, bytes: 4096 };
  const row: ReportRow = {
    site: "hamburg",
    guest: "shop/web",
    objectiveSeconds: 60,
    from: "2026-02-01",
    startsCount: 0,
    tests: [tested],
    moves: [{ tag: "moved", at: "2026-04-01T08:00:00Z", by: "ann", reason: "repair", ...costs }],
    watchedSeconds: 86_400,
    outsideSeconds: 90,
    worstAgeSeconds: 150,
    watchedPercent: 99.5,
    withinObjectivePercent: 99.89,
    frozenPointAt: null,
  };
  expect(formatVaultReportTable([row], plainPalette)[1]).toMatch(
    /^hamburg +shop\/web +2026-02-01 +60s +2m30s +90s +99.89% +- +99.5% +1 \(0 passed, 1 failed\) +0 +1$/,
  );
  const lines = formatVaultReportCsv([row]).split("\r\n");
  expect(lines[1]).toBe("guest,hamburg,shop/web,2026-02-01,60,150,90,99.89,99.5,0,,,,,,,,,,,,,");
  expect(lines[2]).toBe(
    'test,hamburg,shop/web,2026-02-01,60,,,,,,2026-05-01T12:00:00Z,2026-05-01T11:59:00Z,Failed,12.5,"the console says ""halt"", and no more",/e,,,,,,,',
  );
  expect(lines[3]).toBe(
    "move,hamburg,shop/web,2026-02-01,60,,,,,,,,,,,,,2026-04-01T08:00:00Z,vault,ann,repair,4.5,4096",
  );
  expect(lines[0]?.split(",")).toHaveLength(lines[1]?.split(",").length ?? 0);
});
