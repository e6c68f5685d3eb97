import { expect, test } from "@jest/globals";
import * as fc from "fast-check";
import type { LinkCapacity } from "../../replication/core/assignment.ts";
import { hasShareChanged, type LinkDemand, planLinkShares, shareLinks, type SharingGuest } from "./link-shares.ts";

const demand = (guest: string, bytesPerSecond: number, nodes: readonly string[] = ["a"]): LinkDemand => ({
  guest,
  bytesPerSecond,
  nodes,
});
/** Node A's link has a usable capacity of 100. */
const link = (usable = 100): ReadonlyMap<string, number> => new Map([["a", usable / 0.9]]);

function limitsOf(
  demands: readonly LinkDemand[],
  capacities: ReadonlyMap<string, number> = link(),
): Readonly<Record<string, number>> {
  const limits = [...shareLinks(demands, capacities)];
  return Object.fromEntries(limits.map(([guest, limit]) => [guest, Math.round(limit)]));
}

test.each<{
  when: string;
  demands: readonly LinkDemand[];
  limits: Readonly<Record<string, number>>;
}>([
  {
    when: "a guest is alone: all there is",
    demands: [demand("web", 5)],
    limits: { web: 100 },
  },
  {
    when: "one is loud: what the quiet ones leave",
    demands: [demand("loud", Infinity), demand("one", 5), demand("other", 10)],
    // Idle guests may grow until the busy one is down to its equal share.
    limits: { loud: 85, one: 45, other: 48 },
  },
  {
    when: "two are loud: what is left in halves",
    demands: [demand("loud", Infinity), demand("louder", Infinity), demand("quiet", 10)],
    limits: { loud: 45, louder: 45, quiet: 33 },
  },
  {
    when: "nobody was measured yet",
    demands: [demand("one", 0), demand("other", 0)],
    limits: { one: 100, other: 100 },
  },
])("$when", ({ demands, limits }) => {
  expect(limitsOf(demands)).toEqual(limits);
});

test("the slower of the two nodes' links is the limit, and other guests get the rest of the faster one", () => {
  const demands = [demand("far", Infinity, ["a", "slow"]), demand("near", Infinity, ["a", "b"])];
  const capacities = new Map([...link(), ["slow", 20 / 0.9]]);
  expect(limitsOf(demands, capacities)).toEqual({ far: 20, near: 80 });
});

test("a link of unknown capacity sets no limit", () => {
  expect(limitsOf([demand("web", Infinity)], new Map())).toEqual({});
  expect(limitsOf([demand("web", Infinity, ["b"]), demand("db", 1)])).toEqual({
    db: 100,
  });
});

const someDemands = fc
  .array(fc.oneof(fc.double({ min: 0, max: 300, noNaN: true }), fc.constant(Infinity)), { minLength: 1, maxLength: 12 })
  .map((desired) => desired.map((bytesPerSecond, index) => demand(`guest-${index}`, bytesPerSecond)));

test("for any demands: an idle guest is not throttled, none starves, and the shares exactly fill the link", async () => {
  await fc.assert(
    fc.property(someDemands, (demands) => {
      const limits = shareLinks(demands, link());
      const equalShare = 100 / demands.length;
      const used = demands.map(({ guest, bytesPerSecond }) => Math.min(bytesPerSecond, limits.get(guest) ?? Infinity));
      const total = used.reduce((sum, each) => sum + each, 0);
      const desired = demands.reduce((sum, { bytesPerSecond }) => sum + bytesPerSecond, 0);
      expect(Math.min(...limits.values())).toBeGreaterThanOrEqual(equalShare - 1e-6);
      expect(total).toBeCloseTo(Math.min(100, desired));
      // A throttled guest gets as much as any other.
      const slowed = used.filter((each, index) => each < (demands[index]?.bytesPerSecond ?? 0) - 1e-6);
      slowed.forEach((each) => {
        expect(each).toBeCloseTo(Math.max(...used));
      });
    }),
  );
});

const MIB = 2 ** 20;
const sharing = (
  guest: string,
  peerNode: string,
  linkCapacity: LinkCapacity | undefined,
  difference: Partial<SharingGuest> = {},
): SharingGuest => ({
  assignment: { guest, peerNode, linkCapacity },
  bytesPerSecond: MIB,
  isThrottled: false,
  ...difference,
});

test("an agent uses its node's capacity, and each peer's capacity for the guests that replicate there", () => {
  const guests = [
    sharing("web", "node-b", { ownMiBPerSecond: 100, peerMiBPerSecond: 20 }, { isThrottled: true }),
    sharing("mail", "node-b", { ownMiBPerSecond: 100, peerMiBPerSecond: 20 }, { isThrottled: true }),
    sharing("db", "node-c", { ownMiBPerSecond: 100 }, { isThrottled: true }),
  ];
  const shares = [...planLinkShares(guests, "node-a")].map(([guest, bytes]) => [guest, Math.round(bytes / MIB)]);
  expect(shares).toEqual([
    ["web", 9],
    ["mail", 9],
    ["db", 72],
  ]);
  expect(planLinkShares([sharing("web", "node-b", undefined, { isThrottled: true })], "node-a").size).toBe(0);
});

test("an engine is notified when its share is set, removed or changes significantly", () => {
  expect(hasShareChanged(undefined, undefined)).toBe(false);
  expect(hasShareChanged(undefined, 100)).toBe(true);
  expect(hasShareChanged(100, undefined)).toBe(true);
  expect(hasShareChanged(100, 104)).toBe(false);
  expect(hasShareChanged(100, 90)).toBe(true);
});
