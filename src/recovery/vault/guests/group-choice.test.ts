import { expect, test } from "@jest/globals";
import { failureWith } from "../../../../test/fixtures/messages.ts";
import { chooseGroupInstant } from "./group-choice.ts";

const group = { name: "shop/db", size: 2 };
const atOf = (minute: number): string => `2026-01-31T08:0${minute}:00.000Z`;
const pointAt = (minute: number, isTogether = true) => ({ at: atOf(minute), ...(isTogether ? { group } : {}) });
const guests = [
  // The link failed during the last point of one member.
  { name: "shop/web", uid: "1", site: "here", points: [pointAt(5), pointAt(4, false), pointAt(3), pointAt(1)] },
  { name: "shop/db", uid: "2", site: "here", points: [pointAt(4, false), pointAt(3), pointAt(1)] },
  { name: "shop/other", uid: "3", site: "here", points: [pointAt(5, false)] },
];

test("a group is started from the newest instant that all its guests have", () => {
  const { at, guests: chosen } = chooseGroupInstant(guests, "shop/db");
  expect([at, ...chosen.map(({ name }) => name)]).toEqual([atOf(3), "shop/web", "shop/db"]);
  expect(chooseGroupInstant(guests, "shop/db", Date.parse(atOf(2))).at).toBe(atOf(1));
});

test("without a common instant, the error lists the alternatives", () => {
  expect(() => chooseGroupInstant(guests.slice(0, 1), "shop/db")).toThrow(failureWith("NotFound", "shop/db"));
  expect(() => chooseGroupInstant(guests, "shop/web")).toThrow(failureWith("NotFound", "shop/db"));
});

test("a group whose VMs were recreated needs a uid, unless it was already started", () => {
  const blank = guests.slice(0, 2).map((guest) => ({ ...guest, uid: `new-${guest.uid}`, points: [pointAt(9)] }));
  const all = [...guests, ...blank];
  expect(() => chooseGroupInstant(all, "shop/db")).toThrow(failureWith("BadRequest", "shop/db@1", "shop/db@new-1"));
  expect(chooseGroupInstant(all, "shop/db@1").at).toBe(atOf(3));
  expect(chooseGroupInstant(all, "here:shop/db@new-1@new-2").at).toBe(atOf(9));
  const started = all.map((guest) => ({ ...guest, runAt: atOf(1) }));
  expect(chooseGroupInstant(started, "shop/db").at).toBe(atOf(1));
});
