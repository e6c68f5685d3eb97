import { expect, test } from "@jest/globals";
import { reconnectPolicyOf, parseStreamRequest } from "./guest-streams.ts";

const base = "/apis/subresources.twinrun.dev/v1alpha1/namespaces/shop/protectedvms";
const parse = (path: string, query: Readonly<Record<string, string>> = {}): unknown =>
  parseStreamRequest(path, new Map(Object.entries(query)));

test("a request names a guest and one of its streams; an existing session is preserved by default", () => {
  const request = { kind: "screen", namespace: "shop", name: "web", takesOver: false, session: undefined };
  expect(parse(`${base}/web/screen`)).toEqual({ tag: "stream", request });
  expect(parse(`${base}/web/serial`, { preserveSession: "false", session: "0a1b2c3d" })).toEqual({
    tag: "stream",
    request: { ...request, kind: "serial", takesOver: true, session: "0a1b2c3d" },
  });
});

test.each([
  `${base}/web/vnc`,
  `${base}/web/screen/`,
  `${base}/../screen`,
  `${base}/We%62/screen`,
  `${base}/${"a".repeat(254)}/screen`,
  "/apis/twinrun.dev/v1alpha1/namespaces/shop/protectedvms/web/screen",
])("%s is no stream", (path) => {
  expect(parse(path)).toEqual({ tag: "unknownPath" });
});

test("a wrong query is refused by the name of its field", () => {
  expect(parse(`${base}/web/screen`, { preserveSession: "no" })).toMatchObject({
    message: expect.stringContaining("preserveSession"),
  });
  expect(parse(`${base}/web/screen`, { session: "../../x" })).toMatchObject({
    message: expect.stringContaining("session"),
  });
});

test("a client reconnects automatically only if that disconnects no other user", () => {
  expect([4001, 1001, 1006, 1011, 4002, 4003].map(reconnectPolicyOf)).toEqual([
    "atOnce",
    "atOnce",
    "later",
    "later",
    "never",
    "never",
  ]);
});
