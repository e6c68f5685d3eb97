/** The memory of a guest belongs to a point of its disks, which stays for as long as the memory does. */
import { afterEach, beforeEach, expect, test } from "@jest/globals";
import { textWith } from "../../../../test/fixtures/messages.ts";
import { VaultBench } from "../../../../test/fixtures/recovery/vault-bench.ts";
import { helloOf, type VaultPeer } from "../../../../test/fixtures/recovery/vault-peer.ts";
import { present } from "../../../lib/assert.ts";
import { DEVICES_DISK, MEMORY_DISK } from "../../core/wire/saved-memory.ts";
import { encodeBlocks } from "../../core/wire/vault-wire.ts";

const diskBytes = 1024 * 1024;
const disks = [MEMORY_DISK, DEVICES_DISK].map((id) => ({ id, bytes: diskBytes }));
const config = {
  sites: { hamburg: { memory: true }, bremen: {} },
  retention: { recent: "1h", recentMax: 2, hourly: "0h", daily: "0d" },
};
let bench: VaultBench;

beforeEach(async () => {
  bench = await VaultBench.create(["hamburg", "bremen"].map((name) => ({ service: "site", name }) as const));
  await bench.start(config);
});
afterEach(() => bench.remove());

async function sendPoint(courier: VaultPeer, id: string): Promise<void> {
  await courier.send(encodeBlocks(0, [{ offset: 0, bytes: 512 }], Buffer.alloc(512, id)));
  courier.endPoint(id);
  await courier.expect("pointKept");
}

test("a point whose memory is here is not merged, also after a restart", async () => {
  const courier = await bench.connect("site", "hamburg");
  await courier.ask(helloOf("web", diskBytes), "welcome");
  await sendPoint(courier, "one");
  const memory = await bench.connectForMemory("hamburg");
  expect(await memory.ask(helloOf("web", diskBytes, { disks }), "welcome")).toMatchObject({ newestPoint: null });
  memory.say({ tag: "memoryOf", point: "one" });
  await sendPoint(memory, "one");
  memory.close();
  courier.close();

  await bench.stop();
  await bench.start(config);
  const next = await bench.connect("site", "hamburg");
  await next.ask(helloOf("web", diskBytes), "welcome");
  // A vault merges many points at once.
  for (let count = 2; count < 24; count += 1) {
    await sendPoint(next, `number ${count}`);
  }
  const guest = present(bench.vault?.guests[0], "a guest");
  await guest.store.use((store) => store.compact());
  const ids = guest.points.map(({ id }) => id);
  expect(ids).toContain("one");
  expect(ids).not.toContain("number 2");
  expect(guest.memory.find("one")).toBeDefined();
  next.close();
});

test("memory of an unknown point is refused", async () => {
  const early = await bench.connectForMemory("hamburg");
  expect(await early.ask(helloOf("web", diskBytes, { disks }), "refused")).toMatchObject({ code: "NotFound" });
  const courier = await bench.connect("site", "hamburg");
  await courier.ask(helloOf("web", diskBytes), "welcome");
  await sendPoint(courier, "one");
  const memory = await bench.connectForMemory("hamburg");
  await memory.ask(helloOf("web", diskBytes, { disks }), "welcome");
  expect(await memory.ask({ tag: "memoryOf", point: "two" }, "refused")).toMatchObject({ code: "NotFound" });
});

test("memory is accepted only from a site that is trusted to send it", async () => {
  const courier = await bench.connect("site", "bremen");
  await courier.ask(helloOf("mail", diskBytes), "welcome");
  await sendPoint(courier, "one");
  const memory = await bench.connectForMemory("bremen");
  expect(await memory.ask(helloOf("mail", diskBytes, { disks }), "refused")).toMatchObject({
    code: "NotAllowed",
    message: textWith("sites.bremen.memory"),
  });
});
