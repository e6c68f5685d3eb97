/** Repository hygiene: names, line widths, layout, dead code and machine-specific paths. */
import { dirname, posix } from "node:path";
import { describe, expect, test } from "@jest/globals";
import ts from "typescript";
import { parse } from "yaml";
import { parseAgentConfig } from "../src/agent/api/agent-config.ts";
import { parseAssignments } from "../src/agent/api/assignment-file.ts";
import { expectNone, markdown, paths, read, sources, type TextFile, texts } from "./repository.ts";

/** `path:line` of every line that is wrong. */
function listLines(files: readonly TextFile[], isWrong: (line: string) => boolean): string[] {
  return files.flatMap(({ path, text }) =>
    text.split("\n").flatMap((line, index) => (isWrong(line) ? [`${path}:${index + 1}: ${line.trim()}`] : [])),
  );
}

/** Exports of src that only tests use: they read what its processes write. */
const READ_BY_TESTS = new Set([
  "src/platform/memory/shim.ts readRecordedMappings",
  "src/replication/core/trace.ts parseTraceLine",
]);

describe("names", () => {
  const banned = /^(handle|process|do|manage)(?![a-z])/;

  test("no function name starts with a vague verb", () => {
    expectNone(
      sources.flatMap((file) =>
        listFunctionNames(file)
          .filter((name) => banned.test(name))
          .map((name) => `${file.path}: ${name}`),
      ),
    );
  });

  test("the check above sees functions, methods, arrow functions and fields", () => {
    const text = `
      function handleIt() {}
      class A { processIt() {} #doIt() {} manageIt = () => {}; }
      const handleThat = () => 1, o = { doThat: async () => 1, process() {} };
      function handles() {} const document = () => 1; let processed = 1;`;
    expect(listFunctionNames({ path: "sample.ts", text }).filter((name) => banned.test(name))).toEqual([
      "handleIt",
      "processIt",
      "doIt",
      "manageIt",
      "handleThat",
      "doThat",
      "process",
    ]);
  });

  test("files are named in kebab case after what is inside", () => {
    const form = /^([a-z0-9]+(-[a-z0-9]+)*)([.](test|system[.]test|bench))?[.]tsx?$/;
    expectNone(sources.map(({ path }) => posix.basename(path)).filter((name) => !form.test(name)));
  });

  test("a name that src exports is unique, so that it has one meaning", () => {
    const files = new Map<string, string[]>();
    for (const file of sources.filter(({ path }) => /^src\/.*(?<![.]test)[.]tsx?$/.test(path))) {
      for (const name of listExports(file)) {
        files.set(name, [...(files.get(name) ?? []), file.path]);
      }
    }
    const shared = [...files].filter(([, paths]) => paths.length > 1);
    expectNone(shared.map(([name, paths]) => `${name}: ${paths.join(", ")}`));
  });

  test("no barrel files and no catch-all directories", () => {
    expectNone(paths.filter((path) => /(^|\/)index[.]ts$/.test(path)));
    expectNone(paths.filter((path) => /(^|\/)(utils?|helpers?|common|types|misc)\//.test(path)));
  });
});

describe("text", () => {
  test("no line is too wide", () => {
    const code = texts.filter(({ path }) => /[.](ts|mjs|js|sh|pl|c|h|json|yaml)$|^Makefile$/.test(path));
    // Prettier keeps code within 120. Comments may be slightly longer, and messages stay on one line to be searchable.
    const isMessage = (line: string): boolean => /(["'`])(?:(?!\1).){50,}\1/.test(line);
    expectNone(listLines(code, (line) => line.length > 134 && !isMessage(line)));
    // A table's row or a link cannot be broken.
    expectNone(listLines(markdown, (line) => line.length > 134 && !/^\s*[|]|https?:/.test(line)));
  });

  test("every to-do marker has an issue number", () => {
    const note = new RegExp(`\\b(${["TO" + "DO", "FIX" + "ME", "X" + "XX"].join("|")})\\b(?![(]#[0-9]+[)])`);
    expectNone(listLines(texts, (line) => note.test(line)));
  });

  test("a document has exactly one title, in its first line", () => {
    const withoutCode = (text: string): string => text.replaceAll(/^```.*?^```/gms, "");
    const titles = (text: string): number => withoutCode(text).match(/^# .+$/gm)?.length ?? 0;
    const untitled = markdown.filter(({ text }) => titles(text) !== 1 || !text.startsWith("# "));
    expectNone(untitled.map(({ path }) => path));
  });

  test("no file names a machine-specific path or a package registry", () => {
    const place = new RegExp(`(^|[\\s"'\`=:(])/(${["wo" + "rk", "ro" + "ot", "ho" + "me"].join("|")})/`);
    const hosts = ["registry[.]np" + "mjs", "deb[.]deb" + "ian[.]org", "py" + "pi[.]org", "proxy[.]gol" + "ang[.]org"];
    const locks = paths.filter((path) => path.endsWith("package-lock.json")).map(read);
    expectNone(listLines(texts, (line) => place.test(line)));
    expectNone(listLines([...texts, ...locks], (line) => new RegExp(hosts.join("|")).test(line)));
    expectNone(listLines(locks, (line) => line.includes('"resolved"')));
  });
});

describe("samples", () => {
  test("the agent accepts the sample files, and they are consistent", () => {
    const load = (name: string): unknown => parse(read(`config/samples/${name}`).text);
    const agent = parseAgentConfig(load("agent.yaml"), "agent.yaml");
    const [guest] = parseAssignments(load("assignments.yaml"), "assignments.yaml");
    expect(guest?.firstPrimary).toBe(agent.node);
    expect(guest?.qemu.args.join(" ")).toContain(guest?.disks[0]?.path);
  });
});

describe("layout", () => {
  test("the licence is there and package.json names it", () => {
    expect(read("LICENSE").text).toMatch(/Apache License\s+Version 2[.]0/);
    expect(JSON.parse(read("package.json").text)).toMatchObject({ license: "Apache-2.0" });
  });

  test("the top level has only the expected entries", () => {
    const top = new Set(paths.map((path) => path.split("/")[0] ?? "").filter((name) => !name.startsWith(".")));
    const pages = ["CHANGELOG.md", "CONTRIBUTING.md", "LICENSE", "README.md", "SECURITY.md", "docs"];
    const meant = [...pages, "Makefile", "charts", "config", "crds", "package-lock.json", "package.json"];
    expectNone([...top].filter((name) => ![...meant, "src", "test", "tsconfig.json"].includes(name)));
  });

  test("C is only in the preload shim, and in the fuzz targets and the benchmarks' native VM, which are linked with it", () => {
    const c = paths.filter((path) => /[.](c|cc|cpp|h|hpp|s)$/i.test(path));
    expectNone(
      c.filter(
        (path) => !/^(src\/platform\/memory|test\/fuzz)\/shim\//.test(path) && !path.startsWith("test/bench/native-"),
      ),
    );
  });

  test("every file of src is part of a process", () => {
    const isTest = (path: string): boolean => path.startsWith("test/") || path.endsWith(".test.ts");
    const isStarted = (path: string): boolean =>
      path.startsWith("src/main/") ||
      [
        "src/ui/web/main.tsx",
        "config/release/main.ts",
        "config/release/bundle.ts",
        "config/reference/main.ts",
      ].includes(path);
    const inProcesses = reach(sources.filter(({ path }) => isStarted(path) && !isTest(path)));
    const unused = sources.map(({ path }) => path).filter((path) => !isTest(path) && !inProcesses.has(path));
    expectNone(unused);
  });

  test("everything that src exports is used by src", () => {
    const product = sources.filter(({ path }) => /^src\/.*(?<![.]test)[.]tsx?$/.test(path));
    const used = new Set(product.flatMap(listImportedNames));
    const unused = product.flatMap((file) =>
      listExports(file)
        .filter((name) => !used.has(`${file.path} ${name}`) && countWord(file, name) === 1)
        .map((name) => `${file.path} ${name}`),
    );
    expectNone(unused.filter((name) => !READ_BY_TESTS.has(name)));
    expectNone([...READ_BY_TESTS].filter((name) => !unused.includes(name)));
  });

  test("every import of a file of ours names a file that exists", () => {
    const known = new Set(paths);
    expectNone(sources.flatMap((file) => listUses(file).filter((use) => !known.has(use))));
  });
});

function listFunctionNames({ path, text }: TextFile): string[] {
  const names: string[] = [];
  const visit = (node: ts.Node): void => {
    const name = nameOfFunction(node);
    if (name !== undefined) {
      names.push(name.replace(/^#/, ""));
    }
    ts.forEachChild(node, visit);
  };
  visit(ts.createSourceFile(path, text, ts.ScriptTarget.Latest, false));
  return names;
}

function nameOfFunction(node: ts.Node): string | undefined {
  if (ts.isFunctionDeclaration(node) || ts.isMethodDeclaration(node) || ts.isMethodSignature(node)) {
    return node.name === undefined ? undefined : textOfName(node.name);
  }
  if (ts.isVariableDeclaration(node) || ts.isPropertyDeclaration(node) || ts.isPropertyAssignment(node)) {
    const { initializer: value, name } = node;
    const isFunction = value !== undefined && (ts.isArrowFunction(value) || ts.isFunctionExpression(value));
    return isFunction ? textOfName(name) : undefined;
  }
  return undefined;
}

function textOfName(name: ts.PropertyName | ts.BindingName): string | undefined {
  return ts.isIdentifier(name) || ts.isPrivateIdentifier(name) || ts.isStringLiteral(name) ? name.text : undefined;
}

function listExports({ path, text }: TextFile): string[] {
  const isExported = (node: ts.Statement): boolean =>
    ts.canHaveModifiers(node) &&
    ts.getModifiers(node)?.some(({ kind }) => kind === ts.SyntaxKind.ExportKeyword) === true;
  const listNamed = (node: ts.Statement): readonly ts.Node[] =>
    ts.isVariableStatement(node) ? node.declarationList.declarations : [node];
  const { statements } = ts.createSourceFile(path, text, ts.ScriptTarget.Latest, false);
  return [...statements]
    .filter(isExported)
    .flatMap(listNamed)
    .flatMap((node) => {
      const { name } = node as { readonly name?: ts.Node };
      return name !== undefined && ts.isIdentifier(name) ? [name.text] : [];
    });
}

/** Lists `path name` for each import from another project file. For a namespace import, lists the members used. */
function listImportedNames({ path, text }: TextFile): string[] {
  const { statements } = ts.createSourceFile(path, text, ts.ScriptTarget.Latest, false);
  const later = [...text.matchAll(/await import\("([^"]+)"\)\)[.](\w+)/g)].map(
    ([, from = "", name = ""]) => `${posix.join(dirname(path), from)} ${name}`,
  );
  return later.concat(listNamesAtStart(path, statements, text));
}

function listNamesAtStart(path: string, statements: ts.NodeArray<ts.Statement>, text: string): string[] {
  return statements.filter(ts.isImportDeclaration).flatMap(({ importClause, moduleSpecifier }) => {
    const from = posix.join(dirname(path), (moduleSpecifier as ts.StringLiteral).text);
    const bindings = importClause?.namedBindings;
    if (bindings === undefined) {
      return [];
    }
    const names = ts.isNamedImports(bindings)
      ? bindings.elements.map(({ propertyName, name }) => (propertyName ?? name).text)
      : [...text.matchAll(new RegExp(`\\b${bindings.name.text}[.](\\w+)`, "g"))].map(([, name = ""]) => name);
    return names.map((name) => `${from} ${name}`);
  });
}

const countWord = ({ text }: TextFile, word: string): number =>
  text.match(new RegExp(`\\b${word}\\b`, "g"))?.length ?? 0;

/** Files of ours that `file` imports or starts as a process or worker. */
function listUses({ path, text }: TextFile): string[] {
  const imports = ts.preProcessFile(text, true, true).importedFiles.map(({ fileName }) => fileName);
  const started = [...text.matchAll(/new URL\(\s*["'`]([^"'`/$]+[.]ts)["'`]/g)].map((match) => `./${match[1] ?? ""}`);
  const others = [...text.matchAll(/["'`]([.]{1,2}\/[^"'`]+[.]tsx?)["'`]/g)].map((match) => match[1] ?? "");
  return [...imports, ...started, ...others]
    .filter((name) => name.startsWith("."))
    .map((name) => posix.normalize(posix.join(dirname(path), name)));
}

function reach(from: readonly TextFile[]): Set<string> {
  const byPath = new Map(sources.map((file) => [file.path, file]));
  const reached = new Set(from.map(({ path }) => path));
  const waiting = [...from];
  for (let file = waiting.pop(); file !== undefined; file = waiting.pop()) {
    for (const use of listUses(file)) {
      const next = byPath.get(use);
      if (next !== undefined && !reached.has(use)) {
        reached.add(use);
        waiting.push(next);
      }
    }
  }
  return reached;
}
