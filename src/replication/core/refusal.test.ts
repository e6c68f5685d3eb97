/** The reasons with which a standby refuses a primary. */
import { expect, test } from "@jest/globals";
import { buildSide, holding, record, session } from "../../../test/fixtures/replication/protocol-side.ts";
import { PROTOCOL_VERSION } from "./messages.ts";
import { step } from "./side.ts";

const shape = { qemuVersion: "10.0.0", machine: "q35", ramBlocks: [], disks: [], devices: [] };

test.each([
  ["q35", "TakeoverPending"],
  ["pc", "MachineMismatch"],
])("during a takeover request, a primary with the machine type %s receives %s", (machine, code) => {
  const standby = { ...buildSide("b", holding, ["one"], 8), shape };
  const requesting = step(standby, {
    tag: "received",
    link: "one",
    message: { tag: "guestDied", epoch: 8, session },
  }).side;
  const hello = { tag: "hello", version: PROTOCOL_VERSION, guest: "web", node: "a", term: 2 } as const;
  const { effects } = step(requesting, {
    tag: "received",
    link: "one",
    message: { ...hello, shape: { ...shape, machine } },
  });
  expect(effects).toContainEqual(
    expect.objectContaining({ message: expect.objectContaining({ tag: "refuse", code }) }),
  );
});

test.each([
  { pair: "a new pair", term: 1, epoch: 0, bytes: 11 * 2 ** 30, reply: { tag: "refuse", code: "DiskTooSmall" } },
  { pair: "a new pair", term: 1, epoch: 0, bytes: 10.5 * 2 ** 30, reply: { tag: "welcome" } },
  { pair: "a new pair", term: 1, epoch: 0, bytes: null, reply: { tag: "welcome" } },
  { pair: "a pair that has been in sync", term: 1, epoch: 7, bytes: 11 * 2 ** 30, reply: { tag: "welcome" } },
  { pair: "a pair after an override", term: 2, epoch: 0, bytes: 11 * 2 ** 30, reply: { tag: "welcome" } },
])(
  "in $pair with a disk of 10.5 GiB, a standby with $bytes bytes replies $reply.tag",
  ({ term, epoch, bytes, reply }) => {
    const standby = {
      ...buildSide("b", { role: "standby", tag: "waiting", ready: true, holds: null }, ["one"], 0),
      record: { ...record, term, epoch },
      shape: { ...shape, disks: [{ id: "root", bytes }] },
    };
    const hello = { tag: "hello", version: PROTOCOL_VERSION, guest: "web", node: "a", term } as const;
    const message = { ...hello, shape: { ...shape, disks: [{ id: "root", bytes: 10.5 * 2 ** 30 }] } };
    expect(step(standby, { tag: "received", link: "one", message }).effects).toContainEqual(
      expect.objectContaining({ message: expect.objectContaining(reply) }),
    );
  },
);
