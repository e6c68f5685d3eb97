/** A vault whose clock is corrected while a site is connected. */
import { afterAll, afterEach, beforeAll, expect, jest, test } from "@jest/globals";
import { VaultBench } from "../../../../test/fixtures/recovery/vault-bench.ts";
import { helloOf } from "../../../../test/fixtures/recovery/vault-peer.ts";
import { present } from "../../../lib/assert.ts";
import type { Vault } from "../vault.ts";
import { evaluatePointFreshness } from "./rpo-monitor.ts";
import type { VaultGuest } from "./vault-guest.ts";
import { configOf } from "./machine-plan.ts";

const HOUR_MS = 3_600_000;
const YEAR_MS = 8_760 * HOUR_MS;
const RealDate = Date;

let bench: VaultBench;
let vault: Vault;
beforeAll(async () => {
  bench = await VaultBench.create([{ service: "site", name: "hamburg" }]);
  vault = await bench.start({ sites: { hamburg: {} }, verify: { everyDays: 7 } });
});
afterEach(() => {
  globalThis.Date = RealDate;
  jest.restoreAllMocks();
});
afterAll(() => bench.remove());

let aheadMs = 0;
const now = (): number => RealDate.now() + aheadMs;
const WrongDate = new Proxy(RealDate, {
  construct: (_, [value = now()]: (number | string)[]) => new RealDate(value),
  get: (target, key): unknown => (key === "now" ? now : Reflect.get(target, key)),
});

/** Sends a first point while the vault's clock is wrong. The site's clock is always right. */
async function connect(
  uid: string,
  wrongByMs: number,
): Promise<{ guest: VaultGuest; sendPoint: (id: string) => Promise<void> }> {
  const courier = await bench.connect("site", "hamburg");
  aheadMs = wrongByMs;
  globalThis.Date = WrongDate;
  await courier.ask(helloOf(uid, 2 ** 20, { nowMs: RealDate.now(), objectiveSeconds: 600 }), "welcome");
  const sendPoint = async (id: string): Promise<void> => {
    courier.endPoint(id, { atMs: RealDate.now() });
    await courier.expect("pointKept");
  };
  await sendPoint("first");
  return {
    guest: present(
      vault.guests.find(({ record }) => record.guest.uid === uid),
      "the VM",
    ),
    sendPoint,
  };
}

test.each([
  ["behind", -2 * HOUR_MS],
  ["ahead", YEAR_MS],
])("a new point is fresh after a clock that was %s is corrected", async (uid, wrongByMs) => {
  const { guest, sendPoint } = await connect(uid, wrongByMs);
  aheadMs = 0;
  await sendPoint("second");
  expect(evaluatePointFreshness(vault.config, guest, Date.now())).toBe("Fresh");
  expect(Math.abs(guest.record.sourceAheadMs)).toBeLessThan(HOUR_MS);
  expect(Date.parse(guest.record.firstHeardAt)).toBeLessThanOrEqual(Date.now());
});

test("a site that dies under a clock that was ahead becomes late and silent", async () => {
  const { guest } = await connect("dead", YEAR_MS);
  aheadMs = 0;
  const laterMs = performance.now() + HOUR_MS;
  jest.spyOn(performance, "now").mockReturnValue(laterMs);
  expect(evaluatePointFreshness(vault.config, guest, Date.now())).toBe("Late");
  expect(Date.now() - guest.lastSeenAtMs).toBeGreaterThan(HOUR_MS / 2);
});

test("a verification under a clock that was ahead does not delay the next one", async () => {
  const { guest } = await connect("verified", YEAR_MS);
  await vault.scrubber.verify(guest, () => undefined);
  aheadMs = 0;
  await vault.scrubber.verifyDue();
  expect(Date.parse(guest.record.verified?.at ?? "")).toBeLessThanOrEqual(Date.now());
});

test("a predecessor that arrived under a clock that was ahead is not mistaken for the successor", async () => {
  const { guest: predecessor } = await connect("recreated", YEAR_MS);
  aheadMs = 0;
  const hello = helloOf("recreated", 2 ** 20);
  const successor = await vault.admit("hamburg", { ...hello, guest: { ...hello.guest, uid: "next" } });
  expect([predecessor.label, successor.label]).toEqual(["shop/recreated@recreated", "shop/recreated"]);
  aheadMs = HOUR_MS;
  const config = bench.configOf({ sites: { hamburg: { guests: { "shop/recreated": { isWatched: false } } } } });
  expect(configOf(config, successor)?.isWatched).toBe(true);
});
