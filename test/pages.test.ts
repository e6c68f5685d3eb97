/**
 * Documentation checks: every documented command is accepted by its program, and every file, function, field, chart value and
 * condition reason that a page names exists.
 */
import { describe, expect, test } from "@jest/globals";
import { existsSync } from "node:fs";
import { dirname, join, posix } from "node:path";
import { parse } from "yaml";
import { DR_POLICY_REASONS, PROTECTED_VM_REASONS, SPLIT_SITE_PAIR_REASONS } from "../src/api/conditions.ts";
import { LIVE_PROTECTION_REASONS } from "../src/api/live-protection.ts";
import { customResources } from "../src/api/custom-resources.ts";
import { parseWatchdogConfig } from "../src/monitoring/api/watchdog-config.ts";
import { parseCommandLine } from "../src/ui/cli/command-line.ts";
import { isJson, type Json } from "../src/lib/json-merge.ts";
import { parseVaultConfig } from "../src/recovery/api/vault-config.ts";
import { parseVaultCommand, VAULT_PROGRAM } from "../src/recovery/vault/cli/vault-command.ts";
import { parseWatchdogCommand } from "../src/monitoring/watchdog/watchdog-command.ts";
import { expectNone, markdown, read, root, sources, texts } from "./repository.ts";

const withoutBlocks = (text: string): string => text.replaceAll(/^ *```.*?^ *```/gms, "");
const listSpans = (text: string): readonly string[] =>
  [...withoutBlocks(text).matchAll(/`([^`]+)`/g)].map(([, span = ""]) => span.replaceAll(/\n\s*/g, " "));

/** Candidate commands: the lines of shell blocks, and code spans. */
function listCommandLines(text: string): readonly string[] {
  const blocks = [...text.matchAll(/^ *```sh\n(.*?)^ *```/gms)].map(([, block = ""]) => block);
  const lines = blocks.flatMap((block) => block.replaceAll(/\\\n\s*/g, " ").split("\n"));
  return [...lines, ...listSpans(text)].map((line) => line.replace(/\s+(#|> ).*$/, "").trim());
}

const splitWords = (line: string): readonly string[] =>
  [...line.matchAll(/"([^"]*)"|'([^']*)'|(\S+)/g)].map(([, double, single, plain]) => double ?? single ?? plain ?? "");

type CommandValidator = (words: readonly string[], line: string) => string | undefined;

const makefile = read("Makefile").text;
const programs = texts.filter(({ path }) => /[.](ts|sh)$|^Makefile$/.test(path));

const findMakeMistake: CommandValidator = (words) => {
  const target = words.find((word) => !word.includes("=")) ?? "help";
  const variables = words.filter((word) => word.includes("=")).map((word) => word.split("=")[0] ?? "");
  const isRead = (name: string): boolean =>
    programs.some(({ text }) =>
      new RegExp(`[$][({]${name}\\b|\\b${name}\\b[^\\n]*process[.]env|\\bread(Number)?[(]"${name}"`).test(text),
    );
  const unread = variables.find((name) => !isRead(name));
  if (!new RegExp(`^${target}:.*##`, "m").test(makefile)) {
    return `there is no target ${target}`;
  }
  return unread === undefined ? undefined : `nothing reads ${unread}`;
};

/** The message with which a program's own parser refuses a command line. */
function findRefusal(parseLine: () => unknown): string | undefined {
  try {
    parseLine();
    return undefined;
  } catch (error) {
    return (error as Error).message;
  }
}

const findPluginMistake = (words: readonly string[]): string | undefined => findRefusal(() => parseCommandLine(words));

const kindNames = customResources.flatMap(({ kind, plural, shortNames }) => [
  kind.toLowerCase(),
  plural,
  ...shortNames,
]);

const findKubectlMistake: CommandValidator = ([verb, ...words], line) => {
  if (verb === "twinrun") {
    return words.length === 0 ? undefined : findPluginMistake(words);
  }
  const [kind = ""] = /\b(protectedvm|pvm|guestpair|splitsitepair|drpolic)\w*\b/i.exec(line) ?? [];
  return kind === "" || kindNames.includes(kind) ? undefined : `there is no kind ${kind}`;
};

const chartValues = parse(read("charts/twinrun/values.yaml").text) as Json;

function hasPath(object: unknown, [name, ...rest]: readonly string[]): boolean {
  return name === undefined || (isJson(object) && name in object && hasPath(object[name], rest));
}

const findHelmMistake: CommandValidator = (words) => {
  const set = words.flatMap((word, index) => (words[index - 1] === "--set" ? word.split(",") : []));
  const names = set.map((each) => each.split("=")[0] ?? "");
  const unknown = names.find((name) => !hasPath(chartValues, name.split(".")));
  return unknown === undefined ? undefined : `the chart has no value ${unknown}`;
};

/** An empty map, such as `vault.sites`, takes any name. */
function listUnknownValues(given: unknown, known: unknown): readonly string[] {
  if (!isJson(given) || !isJson(known) || Object.keys(known).length === 0) {
    return [];
  }
  return Object.entries(given).flatMap(([name, value]) =>
    name in known ? listUnknownValues(value, known[name]) : [name],
  );
}

/** The guides write chart values to a file with `echo 'NAME: { ... }'`. */
const findEchoMistake: CommandValidator = ([text = ""]) => {
  const [unknown] = /^\w+: [{]/.test(text) ? listUnknownValues(parse(text), chartValues) : [];
  return unknown === undefined ? undefined : `the chart has no value ${unknown}`;
};

/** A program of this checkout takes the flags that it names, itself or in a file that it imports. */
const findNodeMistake: CommandValidator = ([path = "", ...words]) => {
  const program = sources.find((file) => file.path === path);
  if (program === undefined) {
    return `there is no program ${path}`;
  }
  const listImports = (file: typeof program): string[] =>
    [...file.text.matchAll(/from "([.][^"]+)"/g)].map(([, name = ""]) => join(dirname(file.path), name));
  const imported = listImports(program);
  // A table of flags may include another.
  const tables = sources.filter((file) => imported.includes(file.path) && file.path.endsWith("-flags.ts"));
  imported.push(...tables.flatMap(listImports).filter((each) => each.endsWith("-flags.ts")));
  imported.push("src/lib/flag-table.ts"); // It declares the flags that programs share.
  const text = [program, ...sources.filter((file) => imported.includes(file.path))].map((file) => file.text).join("\n");
  const flags = words.filter((word) => word.startsWith("--")).map((word) => word.slice(2));
  const unknown = flags.find((flag) => !new RegExp(`\\b${flag}"?: [{]|["\`]${flag}["\`]|--${flag} [A-Z]`).test(text));
  return unknown === undefined ? undefined : `${path} takes no --${unknown}`;
};

const findTwinrunMistake: CommandValidator = ([name = "", ...words], line) => {
  if (name === "help" || words[0] === "help") {
    return undefined;
  }
  if (name === "vault") {
    // A sentence may name a verb without its arguments.
    const isOnlyNamed = words.length <= 1 && Object.keys(VAULT_PROGRAM.commands).includes(words.join(""));
    return isOnlyNamed ? undefined : findRefusal(() => parseVaultCommand(words, Date.now()));
  }
  return name === "watchdog" && words.length > 0
    ? findRefusal(() => parseWatchdogCommand(words))
    : findNodeMistake([`src/main/${name}.ts`, ...words], line);
};

const findNpxMistake: CommandValidator = ([program, ...words], line) => {
  if (program === "kubectl-twinrun") {
    return findPluginMistake(words);
  }
  return program === "twinrun" ? findTwinrunMistake(words, line) : undefined;
};

const agentRoutes = read("src/agent/local-endpoint.ts").text;
const findCurlMistake: CommandValidator = (_words, line) => {
  const [, route = ""] = /http:\/\/localhost(\/[^\s?]*)/.exec(line) ?? [];
  const isKnown = [" ", "?"].some((end) =>
    agentRoutes.includes(` ${route.replace(/guests\/\w+\//, "guests/NAME/")}${end}`),
  );
  return isKnown ? undefined : `the agent has no ${route}`;
};

const findByProgram: Readonly<Record<string, CommandValidator>> = {
  make: findMakeMistake,
  kubectl: findKubectlMistake,
  helm: findHelmMistake,
  echo: findEchoMistake,
  curl: findCurlMistake,
  node: findNodeMistake,
  "node_modules/.bin/node": findNodeMistake,
  npx: findNpxMistake,
  twinrun: findTwinrunMistake,
  "--set": (words) => findHelmMistake(["--set", ...words], ""),
};

/** Returns the error in a documented command, or undefined if it is valid or cannot be checked. */
function validateCommand(line: string): string | undefined {
  const [, variable, command = ""] = /^(TWINRUN_\w+)=\S+ (.*)/.exec(line) ?? [];
  if (variable !== undefined) {
    const isRead = programs.some(({ path, text }) => path !== "test/pages.test.ts" && text.includes(variable));
    return isRead ? validateCommand(command) : `nothing reads ${variable}`;
  }
  const [program = "", ...words] = splitWords(line);
  return words.length === 0 ? undefined : findByProgram[program]?.(words, line);
}

type Schema = { readonly properties?: Readonly<Record<string, Schema>>; readonly items?: Schema };
const schemas = customResources.map(({ plural }) => {
  const crd = parse(read(`crds/${plural}.yaml`).text) as {
    readonly spec: { readonly versions: readonly { readonly schema: { readonly openAPIV3Schema: Schema } }[] };
  };
  return crd.spec.versions[0]?.schema.openAPIV3Schema ?? {};
});

function hasField(schema: Schema | undefined, [name, ...rest]: readonly string[]): boolean {
  const fields = schema?.properties ?? schema?.items?.properties ?? {};
  return name === undefined || (name in fields && hasField(fields[name], rest));
}

/** The names of OpenTelemetry that the operator exports. */
const OTLP_NAMES = read("src/monitoring/operator/otlp-names.ts").text.match(/(?<=")\w+(?:[.]\w+)+(?=")/g) ?? [];
/** Fields of KubeVirt, which this repository does not know, and other names that look like fields. */
const FOREIGN_FIELDS = [
  "memory.hugepages",
  "status.interfaces",
  "cpu.max",
  "cpu.cfs_quota_us",
  "cpu.stat",
  "IMAGE.replica",
  "user.twinrun.volume",
  ...OTLP_NAMES,
];

/** Code spans such as `checkpoint.maxAddedLatencyMs` or `quorum.store=pair`: a custom resource field or a chart value. */
function isUnknownField(span: string): boolean {
  const [, path = ""] = /^([a-z]\w*(?:[.][a-z]\w*)+)(?:=\S*|: .*)?$/i.exec(span) ?? [];
  if (path === "" || /[.](yaml|json|txt|tar|crt|key|ts|sh|md)$/.test(path) || FOREIGN_FIELDS.includes(path)) {
    return false;
  }
  const names = path.split(".");
  const starts = schemas.flatMap((schema) => [schema, schema.properties?.["spec"], schema.properties?.["status"]]);
  return !hasPath(chartValues, names) && !starts.some((schema) => hasField(schema, names));
}

/** The anchors that GitHub derives from headings. */
const listAnchors = (text: string): readonly string[] =>
  [...withoutBlocks(text).matchAll(/^#+ (.*)$/gm)].map(([, heading = ""]) =>
    heading
      .toLowerCase()
      .replaceAll(/[^\w\- ]/g, "")
      .replaceAll(" ", "-"),
  );

const listLinks = (text: string): readonly string[] =>
  [...text.matchAll(/\]\((?!https?:)([^)]+)/g)].map(([, link = ""]) => link);

function isDeadLink(path: string, link: string): boolean {
  const [file = "", anchor = ""] = link.split("#");
  const target = file === "" ? path : posix.join(dirname(path), file);
  return !existsSync(join(root, target)) || (anchor !== "" && !listAnchors(read(target).text).includes(anchor));
}

/** Rows of tables that name one file and functions of it: `replication.ts` | `release()`. */
function listMissingFunctions(text: string): readonly string[] {
  return text.split("\n").flatMap((line) => {
    const spans = line.startsWith("|") ? listSpans(line) : [];
    const [file, ...others] = spans.filter((span) => /^src\/.*[.]ts$/.test(span) && existsSync(join(root, span)));
    const functions = spans.filter((span) => /^#?\w+\(\)$/.test(span)).map((span) => span.slice(0, -2));
    if (file === undefined || others.length > 0) {
      return [];
    }
    const source = read(file).text;
    return functions.filter((name) => !source.includes(`${name}(`)).map((name) => `${file} has no ${name}()`);
  });
}

/** Drops the parts of the changelog that have to name what is gone: the newest release's removals, and all older releases. */
function withoutHistory(changelog: string): string {
  const [head = "", newest = ""] = changelog.split(/^(?=## )/m);
  const sections = newest.split(/^(?=### )/m).filter((section) => !section.startsWith("### Removed"));
  return head + sections.join("");
}

describe("every page", () => {
  type Finder = (text: string, path: string) => readonly string[];
  const list = (find: Finder): readonly string[] =>
    markdown.flatMap(({ path, text }) => find(text, path).map((mistake) => `${path}: ${mistake}`));
  const listCurrent = (find: Finder): readonly string[] =>
    list((text, path) => find(path === "CHANGELOG.md" ? withoutHistory(text) : text, path));

  test("only the changelog's removals and older releases may name what is gone", () => {
    const changelog = "head\n## 2\nintro\n### Removed\ngone\n#### Flags\ngone\n### Fixed\nfix\n## 1\nold\n";
    expect(withoutHistory(changelog)).toBe("head\n## 2\nintro\n### Fixed\nfix\n");
  });

  test("shows only commands that the programs accept", () => {
    const mistakes = listCurrent((text) =>
      listCommandLines(text).flatMap((line) => {
        const mistake = validateCommand(line);
        return mistake === undefined ? [] : [`${line}: ${mistake}`];
      }),
    );
    expectNone(mistakes);
  });

  test("the check above sees what is wrong in a command", () => {
    const wrong = [
      "make nothing",
      "make test COLOUR=red",
      "kubectl twinrun stats",
      "kubectl twinrun status web --wach",
      "kubectl get protectedvmz",
      "helm install twinrun charts/twinrun --set quorum.stor=pair",
      "--set nothing=1",
      "echo 'hardware: { polcy: Move }'",
      "node src/main/pki.ts --directory pki",
      "node src/main/nothing.ts -x",
      "npx twinrun pki --directory pki",
      "npx twinrun vault start shop/web",
      "twinrun vault begin",
      "twinrun watchdog ack node/host-a --for ever",
      "TWINRUN_NOTHING=1 make unit",
      "TWINRUN_SLOWNESS=1 make nothing",
      "curl http://localhost/nothing",
    ];
    expect(wrong.filter((line) => validateCommand(line) === undefined)).toEqual([]);
    const page = "`make\nnothing`\n```sh\nkubectl twinrun status web \\\n  --wach  # it\nmake test\n```\n";
    expect(listCommandLines(page).filter((line) => validateCommand(line) !== undefined)).toEqual([
      "kubectl twinrun status web  --wach",
      "make nothing",
    ]);
  });

  test("names only files, functions and links that exist", () => {
    const named = /(?<![\w/.-])((?:src|test|config|charts|crds|docs)\/[\w./-]*\w)/g;
    expectNone(
      list((text, path) => [
        ...[...text.matchAll(named)].map(([, name = ""]) => name).filter((name) => !existsSync(join(root, name))),
        ...listLinks(text).filter((link) => isDeadLink(path, link)),
        ...listMissingFunctions(text),
      ]),
    );
  });

  test("the check above sees a dead link and a function that is gone", () => {
    expect(isDeadLink("docs/start/install.md", "nothing.md")).toBe(true);
    expect(isDeadLink("docs/start/install.md", "../development/testing.md#nothing")).toBe(true);
    expect(isDeadLink("docs/start/install.md", "../development/testing.md#shards")).toBe(false);
    expect(listMissingFunctions("| `src/lib/duration.ts` | `parseDuration()`, `parseNothing()` |")).toHaveLength(1);
  });

  test("names only fields, values of the chart and annotations that exist", () => {
    const code = texts.filter(({ path }) => /^(src|charts)\/.*[.](ts|yaml|tpl)$/.test(path));
    const isUsed = (name: string): boolean => code.some(({ text }) => text.includes(name));
    expectNone(
      listCurrent((text) => [
        // Generated pages take their names from the schemas, and show them relative to a section.
        ...(text.includes("<!-- Generated by") ? [] : listSpans(text).filter(isUnknownField)),
        ...[...text.matchAll(/\btwinrun[.]dev\/[a-z0-9-]+\b/g)].map(([name]) => name).filter((name) => !isUsed(name)),
      ]),
    );
    const spans = ["checkpoint.nothing", "spec.checkpoint.verifyEvery: 7d", "agent.nothing", "quorum.store=pair"];
    expect(spans.filter(isUnknownField)).toEqual(["checkpoint.nothing", "agent.nothing"]);
  });
});

test("the index links to every page", () => {
  const linked = listLinks(read("docs/README.md").text).map((link) => posix.join("docs", link.replace(/#.*/, "")));
  const known = [...linked, "docs/README.md"];
  expectNone(markdown.map(({ path }) => path).filter((path) => path.startsWith("docs/") && !known.includes(path)));
});

describe("references to the manual", () => {
  /** Relative paths, and addresses in this project's repository. */
  const reference = /(?<=^|[^\w/-]|[.]\/|\/twinrun\/blob\/main\/)docs\/[\w/-]+[.]md(#[\w-]+)?/g;
  const listDead = (text: string): readonly string[] =>
    (text.match(reference) ?? []).filter((link) => isDeadLink("README.md", link));

  test("code, charts and configuration name only pages and anchors that exist", () => {
    const files = texts.filter(
      ({ path, text }) => /^(src|charts|config|crds)\/|^Makefile$/.test(path) && text.includes(".md"),
    );
    expectNone(files.flatMap(({ path, text }) => listDead(text).map((link) => `${path}: ${link}`)));
  });

  test("the check above detects a missing page and a missing anchor", () => {
    const text = `See docs/gone.md, docs/development/testing.md#shards and ../docs/development/testing.md#gone.
      https://example.com/twinrun/blob/main/docs/moved.md https://example.com/other/blob/main/docs/foreign.md`;
    expect(listDead(text)).toEqual(["docs/gone.md", "docs/development/testing.md#gone", "docs/moved.md"]);
  });
});

test("texts for users name a thing again instead of pointing at it", () => {
  const isForUsers = ({ path }: { readonly path: string }): boolean =>
    /[.]md$|^crds\/|^charts\/twinrun\/values[.]yaml$|^test\/golden\/cli\/help/.test(path);
  const pointers = /\b(whoever|whomever|that one|this one|the other's|unless told)\b/i;
  expectNone(
    texts.filter(isForUsers).flatMap(({ path, text }) => {
      const [found] = pointers.exec(text.replaceAll(/\s+/g, " ")) ?? [];
      return found === undefined ? [] : [`${path}: ${found}`];
    }),
  );
});

test("the watchdog accepts the configuration that its page shows", () => {
  const [, sample = ""] =
    /^# \/etc\/twinrun\/watchdog[.]yaml\n(.*?)^```/ms.exec(read("docs/guides/monitoring/alerting.md").text) ?? [];
  expect(() => parseWatchdogConfig(parse(sample), "the sample")).not.toThrow();
});

test("the vault accepts the configuration that the page about backups shows", () => {
  const [, sample = ""] = /^```yaml\n(.*?)^```/ms.exec(read("docs/guides/backup.md").text) ?? [];
  expect(() => parseVaultConfig(parse(sample), "the sample")).not.toThrow();
});

describe("the page about troubleshooting", () => {
  const { text } = read("docs/troubleshooting/conditions.md");
  const readSection = (heading: string): string =>
    text.split(/^#+ /m).find((part) => part.startsWith(`${heading}\n`)) ?? "";
  /** The names in the first cell of each row that has a remedy. */
  const listReasons = (section: string): readonly string[] =>
    [...section.matchAll(/^[|]([^|]*`[^|]*)[|]\s*\S[^|]*[|]$/gm)].flatMap(([, cell = ""]) => listSpans(cell));

  test.each(Object.entries(PROTECTED_VM_REASONS))("has a remedy for every reason of %s", (type, reasons) => {
    // This one applies to all conditions, so the page lists it first.
    const own = reasons.filter((reason) => reason !== "NotReported");
    expect([...listReasons(readSection(type))].sort()).toEqual([...own].sort());
    expect(readSection("Conditions of a ProtectedVM")).toContain("`NotReported`");
  });

  test("has a remedy for every reason for which a migration is refused", () => {
    expect(listReasons(readSection("Live protection refusals")).toSorted()).toEqual(LIVE_PROTECTION_REASONS.toSorted());
  });

  test.each([
    { kind: "SplitSitePair", reasonsByType: SPLIT_SITE_PAIR_REASONS },
    { kind: "DRPolicy", reasonsByType: DR_POLICY_REASONS },
  ])("has a remedy for every reason of a $kind", ({ kind, reasonsByType }) => {
    let type = "";
    const rows = [...readSection(`Conditions of a ${kind}`).matchAll(/^[|]([^|]*)[|]([^|]*`[^|]*)[|]\s*\S[^|]*[|]$/gm)];
    const found = rows.flatMap(([, condition = "", reasons = ""]) => {
      type = listSpans(condition)[0] ?? type;
      return listSpans(reasons).map((reason) => `${type} ${reason}`);
    });
    const known = Object.entries(reasonsByType).flatMap(([condition, reasons]) =>
      (reasons as readonly string[]).map((reason) => `${condition} ${reason}`),
    );
    expect(found.sort()).toEqual(known.sort());
  });
});

test("README fits a terminal of 100 columns, and up to its table of pages 48 lines", () => {
  const { text } = read("README.md");
  const [first = ""] = text.split("## Manual");
  expectNone(text.split("\n").filter((line) => line.length > 100));
  expect(first.trimEnd().split("\n").length).toBeLessThanOrEqual(48);
});
