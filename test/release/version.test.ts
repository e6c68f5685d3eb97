/** One version names one release. */
import { afterEach, beforeEach, describe, expect, test } from "@jest/globals";
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { readNotes } from "../../config/release/notes.ts";
import { isLoopback, parseRegistry } from "../../config/release/registry.ts";
import {
  listChartChanges,
  listEarlierReleases,
  recordRelease,
  resolveRelease,
  validateCheckout,
} from "../../config/release/tags.ts";
import { checkout, listOutdatedCopies, readVersion, VERSION_PATTERN } from "../../config/release/version.ts";
import { commitAll } from "./scratch-repository.ts";

const failure = (code: string): unknown => expect.objectContaining({ detail: { code } });

describe("this checkout", () => {
  test("the chart has not changed under a released version (fix: raise version in package.json, make generate)", () => {
    expect(listChartChanges(readVersion())).toEqual([]);
  });

  test("every copy of the version equals that of package.json (fix: make generate)", () => {
    expect(listOutdatedCopies(readVersion()).map(({ path }) => path)).toEqual([]);
  });

  test("a new version replaces every copy in Chart.yaml", () => {
    const chart = listOutdatedCopies("99.0.0-rc.1").find(({ path }) => path.endsWith("Chart.yaml"));
    expect(chart?.text).toContain("\nversion: 99.0.0-rc.1\nappVersion: 99.0.0-rc.1\n");
    expect(chart?.text).not.toContain(readVersion());
  });

  test("every earlier version in the changelog is a known release (fix: git fetch --tags)", () => {
    const changelog = readFileSync(join(checkout, "CHANGELOG.md"), "utf8");
    const described = changelog.match(new RegExp(`(?<=^## )${VERSION_PATTERN}$`, "gm")) ?? [];
    expect(described).toContain("0.2.0");
    expect(described.filter((version) => version !== readVersion() && resolveRelease(version) === version)).toEqual([]);
  });

  test("the version has release notes", () => {
    expect(readNotes(readVersion())).toMatch(/\w/);
    expect(() => readNotes("99.0.0")).toThrow(failure("OutdatedFiles"));
  });
});

describe("the record of releases", () => {
  let root: string;
  let commit: string;
  const write = (path: string, text: string): void => {
    writeFileSync(join(root, path), text);
  };
  const listEarlierNames = (): string[] => listEarlierReleases(root).map(({ name }) => name);

  beforeEach(() => {
    root = mkdtempSync(join(tmpdir(), "twinrun-tags-"));
    mkdirSync(join(root, "charts"));
    write("package.json", '{ "version": "1.0.0" }');
    write("charts/values.yaml", "replicas: 1");
    commit = commitAll(root);
  });
  afterEach(() => {
    rmSync(root, { recursive: true });
  });

  test("the chart may change before its release", () => {
    write("charts/values.yaml", "replicas: 2");
    expect(listChartChanges("1.0.0", root)).toEqual([]);
  });

  test("after the release, edited and new files of the chart are found, committed or not", () => {
    recordRelease(commit, root);
    write("README.md", "not in the chart");
    expect(listChartChanges("1.0.0", root)).toEqual([]);
    write("charts/values.yaml", "replicas: 2");
    write("charts/vault.yaml", "");
    expect(listChartChanges("1.0.0", root)).toEqual(["charts/values.yaml", "charts/vault.yaml"]);
    commitAll(root);
    expect(listChartChanges("1.0.0", root)).toEqual(["charts/values.yaml", "charts/vault.yaml"]);
  });

  test("a version can be released again only from the same commit", () => {
    recordRelease(commit, root);
    recordRelease(commit, root);
    write("README.md", "later");
    expect(() => validateCheckout(root)).toThrow(failure("UncommittedChanges"));
    commitAll(root);
    expect(() => validateCheckout(root)).toThrow(failure("AlreadyReleased"));
  });

  test("a commit during the build stops the release", () => {
    write("README.md", "later");
    commitAll(root);
    expect(() => recordRelease(commit, root)).toThrow(failure("UncommittedChanges"));
  });

  test("once the version is raised, the release is one to upgrade from", () => {
    recordRelease(commit, root);
    expect(listEarlierNames()).toEqual(["0.5.0"]);
    write("package.json", '{ "version": "1.1.0" }');
    expect(commitAll(root)).toBe(validateCheckout(root));
    expect(listEarlierNames()).toEqual(["0.5.0", "1.0.0"]);
    expect(listEarlierReleases(root).at(-1)?.ref).toBe("v1.0.0");
  });
});

describe("the arguments of a release", () => {
  test.each(["", "twinrun", "oci://registry.example", "registry.example/Team", "registry.example/a:1", "-a.b"])(
    "REGISTRY=%s is refused",
    (text) => {
      expect(() => parseRegistry(text)).toThrow(failure("InvalidRegistry"));
    },
  );

  test.each([
    ["registry.example/team/twinrun/", false],
    ["localhost.example", false],
    ["127.0.0.1.example:5000", false],
    ["localhost:5000", true],
    ["127.0.0.1:5000/twinrun", true],
  ])("REGISTRY=%s may be used without TLS: %s", (text, expected) => {
    expect(isLoopback(parseRegistry(text))).toBe(expected);
  });
});
