/** What doctor advises for a fact that it could not read. */
import { expect, test } from "@jest/globals";
import { tryLookup } from "../../platform/kube/cluster-reader.ts";
import { parseRefusal } from "../../platform/kube/kube-failure.ts";
import { unknownFinding } from "./core/findings.ts";

test.each([
  [403, "retry as a user with permission to read it"],
  [500, undefined],
])("another user is advised only for a denied request: status %d", async (status, remedy) => {
  const request = "GET /api/v1/nodes/node-a/proxy/stats/summary";
  const fact = await tryLookup(Promise.reject(parseRefusal({ request, status, body: "" })));
  const finding = fact.tag === "known" ? undefined : unknownFinding("VolumeFileSystem", fact, "volume report");
  expect(finding?.message).toContain(request);
  expect(finding?.remedy).toBe(remedy);
});
