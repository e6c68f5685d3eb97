import { describe, expect, test } from "@jest/globals";
import { acquireLeaseSpec, releaseLeaseSpec, type LeaseSpec, mayAcquireLease, observeLease } from "./election-state.ts";

const timing = { leaseMs: 15_000, renewMs: 10_000, retryMs: 2_000 };
const others: LeaseSpec = { holderIdentity: "b", leaseDurationSeconds: 15, acquireTime: "then", leaseTransitions: 3 };
const candidate = { identity: "a", timing };

describe("a lease", () => {
  test("may be claimed if it is missing, free or ours", () => {
    expect(mayAcquireLease(undefined, undefined, { ...candidate, nowMs: 0 })).toBe(true);
    expect(mayAcquireLease({ ...others, holderIdentity: "" }, undefined, { ...candidate, nowMs: 0 })).toBe(true);
    expect(mayAcquireLease({ ...others, holderIdentity: "a" }, undefined, { ...candidate, nowMs: 0 })).toBe(true);
  });

  test("of another holder may be claimed once it was unchanged for its duration, regardless of renewTime", () => {
    const first = observeLease(undefined, "7", 1_000);
    expect(mayAcquireLease(others, first, { ...candidate, nowMs: 15_999 })).toBe(false);
    expect(mayAcquireLease(others, observeLease(first, "7", 16_000), { ...candidate, nowMs: 16_000 })).toBe(true);
    expect(mayAcquireLease(others, observeLease(first, "8", 16_000), { ...candidate, nowMs: 16_000 })).toBe(false);
    expect(mayAcquireLease({ ...others, leaseDurationSeconds: 60 }, first, { ...candidate, nowMs: 30_000 })).toBe(
      false,
    );
    expect(mayAcquireLease({ ...others, leaseDurationSeconds: 1 }, first, { ...candidate, nowMs: 3_000 })).toBe(false);
  });

  test("records its holder and acquire time", () => {
    expect(acquireLeaseSpec(undefined, candidate, "now")).toMatchObject({ acquireTime: "now", leaseTransitions: 0 });
    expect(acquireLeaseSpec(others, candidate, "now")).toMatchObject({
      holderIdentity: "a",
      acquireTime: "now",
      leaseTransitions: 4,
    });
    const ours = acquireLeaseSpec(others, candidate, "now");
    expect(acquireLeaseSpec(ours, candidate, "later")).toEqual({ ...ours, renewTime: "later" });
    expect(releaseLeaseSpec(ours, "end")).toMatchObject({ holderIdentity: "", leaseTransitions: 4 });
  });
});
