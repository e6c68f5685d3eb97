/** The generated reference pages are current and complete. */
import { expect, test } from "@jest/globals";
import { generateHelmValuesPage } from "../config/reference/helm-values-page.ts";
import { REFERENCE_PAGES } from "../config/reference/main.ts";
import { formatFieldTables } from "../config/reference/schema-tables.ts";
import { expectNone, read, texts } from "./repository.ts";

const product = texts.filter(({ path }) => /^(src|charts)\/.*(?<![.]test)[.](tsx?|yaml|tpl)$/.test(path));
const productText = product.map(({ text }) => text).join("\n");

test.each(Object.entries(REFERENCE_PAGES))("%s is current (run make generate)", (path, generate) => {
  expect(read(path).text).toBe(generate());
});

test("config/reference/annotations.yaml lists exactly the keys that the product uses", () => {
  // The API version, a signer, an event source, an OpenTelemetry scope, a finalizer and a readiness gate.
  const otherNames = ["v1alpha1", "node", "operator", "prober", "protection", "serves-clients"];
  const used = productText.match(/(?<=twinrun[.]dev\/)[a-z0-9-]+/g);
  const listed = read("docs/reference/annotations.md").text.match(/(?<=^[|] `twinrun[.]dev\/)[a-z0-9-]+/gm) ?? [];
  expect([...listed, ...otherNames].toSorted()).toEqual([...new Set(used)].toSorted());
});

test("the command reference covers every flag table, and no program parses flags without one", () => {
  const names = [...productText.matchAll(/_PROGRAM = [{]\s+name: "(.*)"/g)].map(([, name = ""]) => name);
  expect(names).toContain("twinrun agent");
  const { text: page } = read("docs/reference/cli.md");
  expectNone(names.filter((name) => !page.includes(`\n${name}`)));
  expect(product.filter(({ text }) => text.includes("parseArgs("))).toHaveLength(1);
});

test("a nested field without a description fails the generation", () => {
  const items = { type: "object", properties: { size: { type: "integer" } } };
  const schema = { properties: { disks: { type: "array", description: "The disks.", items } } };
  expect(() => formatFieldTables({ path: "spec", schema })).toThrow("disks[].size");
});

test("a chart value without a comment fails the generation", () => {
  const group = { type: "object", properties: { enabled: { type: "boolean" } } };
  const schema = JSON.stringify({ properties: { vault: group, console: group } });
  const values = "vault:\n  # Install a vault.\n  enabled: true\nconsole:\n  enabled: true\n";
  expect(() => generateHelmValuesPage(values, schema)).toThrow("console.enabled");
});
