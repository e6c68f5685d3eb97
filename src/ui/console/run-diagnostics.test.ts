import { afterAll, beforeAll, expect, test } from "@jest/globals";
import { failureWith } from "../../../test/fixtures/messages.ts";
import { FakeApiServer } from "../../../test/fixtures/cluster/fake-api-server.ts";
import { createTokenAccess } from "./known-cluster.ts";
import { runCall } from "./run-call.ts";

let api: FakeApiServer;
beforeAll(async () => {
  api = await FakeApiServer.open({ token: "anna" });
});
afterAll(() => api.close());

const requestBundle = (fields: object = {}, signal = new AbortController().signal): Promise<object> =>
  runCall(
    createTokenAccess({ name: "berlin", server: api.url, ca: undefined }, "token"),
    { verb: "bundle", cluster: "berlin", systemNamespace: "twinrun", ...fields },
    signal,
  );

test("a bundle for a nonexistent VM is refused", async () => {
  await expect(requestBundle({ namespace: "shop", name: "wbe" })).rejects.toThrow(
    failureWith("NotFound", "ProtectedVM", "wbe"),
  );
});

test("one bundle is created at a time, and a disconnect frees the slot", async () => {
  const left = new AbortController();
  const second = Promise.withResolvers<object>();
  let listsCount = 0;
  api.admit = ({ path }) => {
    if (path.includes("/storageclasses") && (listsCount += 1) === 1) {
      second.resolve(requestBundle());
    }
    return undefined;
  };
  const [, refused] = await Promise.allSettled([requestBundle(), second.promise]);
  expect(refused).toMatchObject({ reason: { detail: { status: 429 } } });
  api.admit = ({ path }) => {
    if (path.includes("/storageclasses")) {
      left.abort();
    }
    return undefined;
  };
  await expect(requestBundle({}, left.signal)).rejects.toMatchObject({ detail: { code: "Aborted" } });
  api.admit = () => undefined;
  expect(await requestBundle()).toHaveProperty("files");
});
