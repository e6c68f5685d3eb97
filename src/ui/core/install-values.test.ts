import { expect, test } from "@jest/globals";
import type { Json } from "../../lib/json-merge.ts";
import { formatValue, listSecretValues, listUnknownValues, omitValues } from "./install-values.ts";

const closed = (properties: Json): Json => ({ additionalProperties: false, properties });
const schema = {
  ...closed({
    global: {},
    store: { enum: ["etcd"] },
    sites: { allOf: [{ $ref: "#/$defs/sites" }, { type: "object" }] },
    copies: { items: closed({ name: {} }) },
  }),
  $defs: { sites: { additionalProperties: closed({ gibMax: {} }) } },
};
const values = {
  global: { any: 1 },
  store: "lease",
  old: { password: "p" },
  unset: null,
  sites: { east: { restore: true }, "a.b": { gibMax: 1 } },
  copies: [{ name: "a" }, { name: "b", count: 2 }],
};

test("unknown names are found at any depth, and a known name with a wrong value is not among them", () => {
  const paths = listUnknownValues(schema, values);
  expect(paths.map((path) => formatValue(values, path))).toEqual([
    "old",
    "unset",
    "sites.east.restore=true",
    "copies.1.count=2",
  ]);
  expect(omitValues(values, paths)).toEqual({
    global: { any: 1 },
    store: "lease",
    sites: { east: {}, "a.b": { gibMax: 1 } },
    copies: [{ name: "a" }, { name: "b" }],
  });
});

test("a text is not shown", () => expect(formatValue(values, ["old", "password"])).toBe("old.password"));

test("secrets are found by their name, place or text, and a list counts as a whole", () => {
  const found = listSecretValues(
    {
      agent: {
        extraEnv: [
          { name: "A", value: "a" },
          { name: "API_TOKEN", value: "a" },
        ],
        tlsSecret: "name",
        unset: null,
      },
      vault: { extraEnv: [{ name: "API_TOKEN", valueFrom: {} }], copies: [{ url: "SIGNED" }] },
      quorum: { extraEnv: { DB_PASSWORD: 7, PROXY: "SIGNED", LEVEL: "a" }, podAnnotations: { "a/token": "a" } },
      watchdog: { webhook: { url: "a", urlPath: "/a" }, outside: { url: "a" } },
    },
    (text) => text === "SIGNED",
  );
  expect(found.map((path) => path.join("."))).toEqual([
    "agent.extraEnv",
    "vault.copies",
    "quorum.extraEnv.DB_PASSWORD",
    "quorum.extraEnv.PROXY",
    "quorum.podAnnotations.a/token",
    "watchdog.webhook.url",
    "watchdog.outside.url",
  ]);
});
