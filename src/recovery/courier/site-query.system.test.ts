import { afterAll, beforeAll, expect, test } from "@jest/globals";
import { failureWith } from "../../../test/fixtures/messages.ts";
import { buildRecoveryOrder } from "../../../test/fixtures/replication/guest-assignment.ts";
import { VaultBench } from "../../../test/fixtures/recovery/vault-bench.ts";
import { FAILBACK_POLICY } from "../../api/failback-policy.ts";
import { filesOf } from "../../platform/net/pki.ts";
import { queryOtherSite } from "./site-query.ts";

const site = { service: "site", name: "hamburg" } as const;
let bench: VaultBench;

beforeAll(async () => {
  bench = await VaultBench.create([site]);
  await bench.start({ sites: { hamburg: {} } });
});
afterAll(() => bench.remove());

test("a guest unknown to the vault may run, but not one whose failback it has forgotten", async () => {
  const spec = buildRecoveryOrder({ vault: { host: "127.0.0.1", port: bench.port }, tls: filesOf(bench.pki, site) });
  const query = { spec, canFailBack: true, timeoutMs: 10_000 };
  expect(await queryOtherSite(query)).toBeNull();
  const superseded = { generation: 1, by: "ada", reason: "fire", at: "2026-01-31T08:30:00Z" };
  expect(await queryOtherSite({ ...query, superseded })).toBe("forgotten");
  const failbackOrder = { ...spec, policy: FAILBACK_POLICY, guest: { ...spec.guest, uid: "return-1" } };
  await expect(queryOtherSite({ ...query, spec: failbackOrder })).rejects.toThrow(failureWith("NotFound"));
});
