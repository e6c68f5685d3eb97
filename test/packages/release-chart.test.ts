/** The chart and install.yaml of a release, without a registry. test/e2e/long/first-install.test.ts installs both. */
import { afterAll, beforeAll, expect, test } from "@jest/globals";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { packageChart, renderInstallYaml } from "../../config/release/chart.ts";
import { readVersion } from "../../config/release/version.ts";
import { parseObjects, runHelm } from "../chart/chart.ts";

const directory = mkdtempSync(join(tmpdir(), "twinrun-release-chart-"));
let archive: string;

beforeAll(() => {
  archive = packageChart("images.example:5000/team", directory);
});
afterAll(() => {
  rmSync(directory, { recursive: true });
});

const listImages = (text: string): string[] =>
  [...new Set(text.match(/[\w.:/-]+\/twinrun(-hook|-vault)?(:\d[\w.-]*|@sha256:\w+)/g))].sort();

test.each([
  { mirror: "", host: "images.example:5000" },
  { mirror: "mirror.example", host: "mirror.example" },
])("with global.imageRegistry='$mirror' the chart takes its images from $host", ({ mirror, host }) => {
  const values = [`--set=vault.enabled=true,global.imageRegistry=${mirror}`, '--set-json=vault.sites={"a":{}}'];
  expect(listImages(runHelm("template", "twinrun", archive, ...values).stdout)).toEqual(
    ["twinrun-hook", "twinrun-vault", "twinrun"].map((name) => `${host}/team/${name}:${readVersion()}`),
  );
});

test("install.yaml creates its namespace first, and has no secret, nothing random and no Helm hook", () => {
  const text = renderInstallYaml(archive, []);
  const objects = parseObjects(text);
  expect(objects[0]).toMatchObject({ kind: "Namespace", metadata: { name: "twinrun" } });
  const hasData = (object: object): boolean => "data" in object || "stringData" in object;
  expect(objects.filter((object) => object.kind === "Secret" && hasData(object))).toEqual([]);
  expect(text).not.toMatch(/PRIVATE KEY|helm[.]sh\/hook/);
  expect(renderInstallYaml(archive, [])).toBe(text);
});
