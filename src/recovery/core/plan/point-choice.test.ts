import { describe, expect, test } from "@jest/globals";
import { textWith } from "../../../../test/fixtures/messages.ts";
import { chooseGuest, choosePoint } from "./point-choice.ts";
import type { StoredGuest } from "../../../replication/core/journal/recovery-spec.ts";
import { encodeDamageMarker } from "../wire/damage-marker.ts";

const point = (number: number, at: string, passed?: boolean): StoredGuest["points"][number] => ({
  number,
  at,
  kind: "Crash",
  bytes: 1,
  ...(passed === undefined ? {} : { test: { at, passed, message: "" } }),
});

const stored = (uid: string, site: string, points: StoredGuest["points"]): StoredGuest => ({
  guest: {
    uid,
    name: "shop/web",
    machine: { processors: 1, memoryMiB: 1, firmware: "BIOS", chipset: "pc", disks: [], nics: [] },
  },
  site,
  disks: [],
  generation: 0,
  points,
});

const [old, newer] = ["2026-01-31T08:00:00Z", "2026-01-31T09:00:00Z"];

describe("the guest", () => {
  const [first, again, elsewhere] = [
    stored("1", "north", [point(9, old)]),
    stored("2", "north", [point(1, newer)]),
    stored("3", "south", [point(1, newer)]),
  ];

  test.each([
    ["a blank VM that was recreated under its name", again],
    ["a predecessor whose clock was years ahead", stored("2", "north", [point(4, "2036-01-31T08:00:00Z")])],
    ["a successor without a point", stored("2", "north", [])],
  ])("needs its uid beside %s", (_, other) => {
    expect(chooseGuest([first, other], { guest: "shop/web" })).toEqual({
      tag: "missing",
      message: textWith("spec.recoverFrom.uid", "--uid", "1 of north", "2 of north"),
    });
    expect(chooseGuest([first, other], { guest: "shop/web", uid: "1" })).toEqual({ tag: "found", value: first });
  });

  test("of two sites has to be named by its uid", () => {
    const choice = chooseGuest([again, elsewhere], { guest: "shop/web" });
    expect(choice).toMatchObject({ tag: "missing", message: textWith("2", "north", "3", "south") });
    expect(chooseGuest([again, elsewhere], { guest: "shop/web", uid: "3" })).toEqual({
      tag: "found",
      value: elsewhere,
    });
  });

  test("that does not exist is reported with the field to correct", () => {
    const choice = chooseGuest([first], { guest: "shop/mail" });
    expect(choice).toMatchObject({ message: textWith("spec.recoverFrom.guest", "NAMESPACE/NAME") });
  });
});

describe("the point", () => {
  const guest = stored("1", "north", [point(3, newer, false), point(2, "2026-01-31T08:30:00Z"), point(1, old)]);
  const number = (at: string): unknown => {
    const choice = choosePoint(guest, at);
    return choice.tag === "found" ? choice.value.number : choice.message;
  };

  test.each([
    ["Latest", 2],
    ["3", 3],
    ["1", 1],
    ["2026-01-31T08:30:00Z", 2],
    ["2026-01-31T08:29:59Z", 1],
    ["2026-01-31T10:29:59+01:00", 3],
    ["2027-01-01T00:00Z", 3],
  ])("for %s is number %s", (at, expected) => {
    expect(number(at)).toBe(expected);
  });

  test.each(["4", "2026-01-31T07:59:59Z"])("for %s is missing, and those that are there are named", (at) => {
    expect(number(at)).toEqual(textWith(old, newer));
  });

  test("is the newest one if its test was inconclusive, as when the vault had too little memory for it", () => {
    const untried = { ...point(2, newer), test: { at: newer, passed: false, isUnknown: true, message: "" } };
    expect(choosePoint(stored("1", "north", [untried, point(1, old)]), "Latest")).toMatchObject({
      value: { number: 2 },
    });
  });

  test("is missing where each has failed its test, and where there is none", () => {
    const message = (points: StoredGuest["points"]): unknown => choosePoint(stored("1", "north", points), "Latest");
    expect(message([point(1, old, false)])).toMatchObject({ message: textWith() });
    expect(message([])).toMatchObject({ message: textWith() });
  });
});

test.each([
  ["2025-12-01T09:00:07Z", 2],
  ["2025-12-01T09:00:07.399Z", 1],
  ["2025-11-31T12:00:00Z", undefined],
  ["Latest", 2],
  ["2025-12-03T00:00Z", 2],
  ["2025-12-02T09:00:07Z", undefined],
  ["3", undefined],
])("at %s selects point %s, where point 3 is damaged", (at, number) => {
  const damaged = { ...point(3, "2025-12-02T09:00:07.400Z"), test: encodeDamageMarker(old, "disk root") };
  const points = [damaged, point(2, "2025-12-01T09:00:07.400Z"), point(1, "2025-11-30T09:00:07.400Z")];
  const choice = choosePoint(stored("1", "north", points), at);
  expect(choice.tag === "found" ? choice.value.number : undefined).toBe(number);
});
