/** LeaseStore against fake Leases. The contract of all stores is tested in record-store.system.test.ts. */
import { describe, expect, test } from "@jest/globals";
import { FakeLeases, type RequestBehavior } from "../../../test/fixtures/quorum/fake-leases.ts";
import { aRecord } from "../../../test/fixtures/quorum/records.ts";
import { leaseNameOf, LeaseStore, RECORD_ANNOTATION } from "./lease-store.ts";
import { StoreFailure, type SetOutcome } from "./record-store.ts";

const timing = { attemptTimeoutMs: 20, timeoutMs: 100 } as const;
const record = aRecord({ guest: "g" });

function open(...behaviors: readonly RequestBehavior[]): { readonly leases: FakeLeases; readonly store: LeaseStore } {
  const leases = new FakeLeases();
  leases.behaviors.push(...behaviors);
  return { leases, store: new LeaseStore({ leases, ...timing }) };
}

const codeOf = (promise: Promise<unknown>): Promise<string> =>
  promise.then(
    (value) => `no failure but ${JSON.stringify(value)}`,
    (error: unknown) => (error instanceof StoreFailure ? error.detail.code : String(error)),
  );

describe("names", () => {
  test.each([
    { guest: "db-1a2b3c4d", name: "guest-db-1a2b3c4d" },
    { guest: "a.b", name: "guest-a.b" },
    { guest: "shop/db", name: expect.stringMatching(/^hashed-guest-[0-9a-f]{64}$/) },
    { guest: "Db", name: expect.stringMatching(/^hashed-guest-[0-9a-f]{64}$/) },
    { guest: "a..b", name: expect.stringMatching(/^hashed-guest-[0-9a-f]{64}$/) },
    { guest: "a-", name: expect.stringMatching(/^hashed-guest-[0-9a-f]{64}$/) },
    { guest: "x".repeat(100), name: expect.stringMatching(/^hashed-guest-[0-9a-f]{64}$/) },
  ])("$guest => $name", ({ guest, name }) => {
    expect(leaseNameOf(guest)).toEqual(name);
  });

  test("different guests have different Leases", () => {
    const guests = ["a", "A", "a.b", "a/b", "a_b", "ab", "a-b", "hashed-a", leaseNameOf("A").replace("guest-", "")];
    expect(new Set(guests.map(leaseNameOf)).size).toBe(guests.length);
  });
});

test("the Lease shows its guest and the owner", async () => {
  const { leases, store } = open();
  await store.compareAndSet("g", undefined, record);
  expect(leases.leases.get("guest-g")).toMatchObject({
    metadata: { labels: { "twinrun.dev/guest": "g" } },
    spec: { holderIdentity: "a" },
  });
});

type Case = {
  readonly when: string;
  readonly behaviors: readonly RequestBehavior[];
  readonly outcome: unknown;
  /** True if the record exists afterwards. */
  readonly exists: boolean;
};
const stored: unknown = { tag: "stored", revision: expect.any(String) as unknown };
const unknown: unknown = { tag: "unknown", why: expect.any(String) as unknown };

test.each<Case>([
  { when: "the response is lost once", behaviors: ["responseLost"], outcome: stored, exists: true },
  { when: "the first request does not get there", behaviors: ["notReached"], outcome: stored, exists: true },
  { when: "the server asks to wait", behaviors: [{ status: 429 }], outcome: stored, exists: true },
  { when: "the token is too old", behaviors: [{ status: 401 }], outcome: stored, exists: true },
  { when: "the server fails once", behaviors: [{ status: 500 }], outcome: stored, exists: true },
  {
    when: "the response is lost and then the server is unreachable",
    behaviors: ["responseLost", ...Array<RequestBehavior>(20).fill("notReached")],
    outcome: unknown,
    exists: true,
  },
  {
    when: "the response is lost, and what is there cannot be read",
    behaviors: ["responseLost", "applied", ...Array<RequestBehavior>(20).fill("notReached")],
    outcome: unknown,
    exists: true,
  },
  {
    when: "the server fails all the time",
    behaviors: Array<RequestBehavior>(20).fill({ status: 503 }),
    outcome: unknown,
    exists: false,
  },
  {
    when: "the server is unreachable",
    behaviors: Array<RequestBehavior>(20).fill("notReached"),
    outcome: "StoreUnavailable",
    exists: false,
  },
  { when: "access is denied", behaviors: [{ status: 403 }], outcome: "StoreUnavailable", exists: false },
  {
    when: "the server rejects it as invalid",
    behaviors: [{ status: 422 }],
    outcome: "StoreUnavailable",
    exists: false,
  },
  {
    when: "the first response is lost and then access is denied",
    behaviors: ["responseLost", { status: 403 }],
    outcome: unknown,
    exists: true,
  },
])("$when => $outcome", async ({ behaviors, outcome, exists }) => {
  const { leases, store } = open(...behaviors);
  const setting: Promise<SetOutcome> = store.compareAndSet("g", undefined, record);
  expect(await setting.catch((error: unknown) => (error as StoreFailure).detail.code)).toEqual(outcome);
  leases.behaviors.length = 0;
  expect((await store.read("g"))?.record).toEqual(exists ? record : undefined);
});

test("after a lost response, another writer's record is a conflict", async () => {
  const { leases, store } = open("notReached");
  const setting = store.compareAndSet("g", undefined, record);
  leases.put("guest-g", { [RECORD_ANNOTATION]: JSON.stringify(aRecord({ guest: "g", owner: "b", peer: "a" })) });
  expect(await setting).toMatchObject({ tag: "conflict", current: { record: { owner: "b" } } });
});

test("a conflict is definitely not stored, even if the current record cannot be read", async () => {
  const { leases, store } = open();
  await store.compareAndSet("g", undefined, aRecord({ guest: "g", owner: "b", peer: "a" }));
  leases.behaviors.push("applied", ...Array<RequestBehavior>(20).fill("notReached"));
  expect(await codeOf(store.compareAndSet("g", undefined, record))).toBe("StoreUnavailable");
});

test("a write that expects a revision does not recreate a deleted Lease", async () => {
  const { leases, store } = open();
  const first = await store.compareAndSet("g", undefined, record);
  leases.leases.clear();
  const revision = first.tag === "stored" ? first.revision : "";
  expect(await store.compareAndSet("g", revision, aRecord({ guest: "g", version: 2 }))).toEqual({
    tag: "conflict",
    current: undefined,
  });
  expect(leases.leases.size).toBe(0);
});

test.each([
  { when: "nothing in it", annotations: {} },
  { when: "no JSON", annotations: { [RECORD_ANNOTATION]: "{" } },
  { when: "no record", annotations: { [RECORD_ANNOTATION]: '{"owner":"a"}' } },
  { when: "another guest's record", annotations: { [RECORD_ANNOTATION]: JSON.stringify(aRecord({ guest: "h" })) } },
  {
    when: "far too much",
    annotations: { [RECORD_ANNOTATION]: JSON.stringify({ ...record, more: "x".repeat(10_000) }) },
  },
])("a Lease with $when is reported, not used", async ({ annotations }) => {
  const { leases, store } = open();
  leases.put("guest-g", annotations);
  expect(await codeOf(store.read("g"))).toBe("RecordDamaged");
  expect(await codeOf(store.compareAndSet("g", undefined, record))).toBe("RecordDamaged");
});
