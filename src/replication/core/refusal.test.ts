/** Which reason a standby gives to a primary that it does not take. */
import { expect, test } from "@jest/globals";
import { buildSide, holding } from "../../../test/fixtures/replication/protocol-side.ts";
import { PROTOCOL_VERSION } from "./messages.ts";
import { step } from "./side.ts";

const shape = { qemuVersion: "10.0.0", machine: "q35", ramBlocks: [], disks: [], devices: [] };

test.each([
  ["q35", "TakeoverPending"],
  ["pc", "MachineMismatch"],
])("while it asks for the guest, a primary with the machine type %s hears %s", (machine, code) => {
  const standby = { ...buildSide("b", holding, ["one"], 8), shape };
  const asking = step(standby, { tag: "received", link: "one", message: { tag: "guestDied", epoch: 8 } }).side;
  const hello = { tag: "hello", version: PROTOCOL_VERSION, guest: "web", node: "a", term: 2 } as const;
  const { effects } = step(asking, {
    tag: "received",
    link: "one",
    message: { ...hello, shape: { ...shape, machine } },
  });
  expect(effects).toContainEqual(
    expect.objectContaining({ message: expect.objectContaining({ tag: "refuse", code }) }),
  );
});
