import { expect, test } from "@jest/globals";
import type { ServerResponse } from "node:http";
import { STREAM_API_VERSION } from "../../api/guest-streams.ts";
import { readText } from "../../lib/json-merge.ts";
import type { ApiUser } from "./front-proxy.ts";
import { VaultVmsApi } from "./vault-vms-api.ts";

test.each([
  ["namespaces/shop/vaultvms", 200, ["shop"]],
  ["namespaces/bank/vaultvms", 403, []],
  ["vaultvms", 403, []],
])("a viewer of the namespace shop gets for %s the status %d", async (path, status, scopes) => {
  const listed: (string | undefined)[] = [];
  const api = new VaultVmsApi(
    {
      create: async (review) => ({
        ...review,
        status: { allowed: readText(review, "spec", "resourceAttributes", "namespace") === "shop" },
      }),
    },
    {
      hasVault: true,
      listVaultVms: async (scope) => {
        listed.push(scope);
        return [];
      },
    },
  );
  const { promise, resolve } = Promise.withResolvers<number>();
  const response = { writeHead: (code: number) => ({ end: () => resolve(code) }) } as unknown as ServerResponse;
  api.serve(`/apis/${STREAM_API_VERSION}/${path}`, { name: "viewer" } as ApiUser, response);
  expect([await promise, listed]).toEqual([status, scopes]);
});
