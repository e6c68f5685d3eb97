/** Terminology check: exported names, file names and the manual use the standard words of the field. */
import { describe, expect, test } from "@jest/globals";
import { expectNone, markdown, paths, sources, type TextFile } from "./repository.ts";
import { CODE_NOUN_RULES, NAME_RULES, PROSE_RULES, type WordRule } from "./wording-rules.ts";

type Check = (text: string) => readonly string[];

const listWords = (rules: readonly WordRule[]): readonly string[] => rules.flatMap(({ avoid }) => avoid.split(", "));

function compileRules(rules: readonly WordRule[]): Check {
  const replacements = new Map(rules.flatMap((rule) => listWords([rule]).map((word) => [word, rule.use])));
  // Exceptions come first, so that they consume the words inside them.
  const phrases = [...rules.flatMap(({ except }) => except?.source ?? []), ...replacements.keys()];
  const pattern = new RegExp(`\\b(${phrases.join("|")})\\b`, "g");
  return (text) => {
    const words = text.toLowerCase().replaceAll(/[\s_*-]+/g, " ");
    return [...new Set(words.match(pattern))].flatMap((word) => {
      const use = replacements.get(word);
      return use === undefined ? [] : [`"${word}" (use: ${use})`];
    });
  };
}

const checkNameWords = compileRules(NAME_RULES);
const checkDeveloperProse = compileRules(PROSE_RULES);
const checkUserProse = compileRules([...PROSE_RULES, ...CODE_NOUN_RULES]);

function checkName(name: string): readonly string[] {
  const words = name.match(/[A-Z]+(?![a-z])|[A-Z]?[a-z]+/g) ?? [];
  return checkNameWords(words.join(" ")).map((finding) => `${name}: ${finding}`);
}

/** Relies on the formatter's layout: parsing every file would take seconds. */
function checkExports({ path, text }: TextFile): readonly string[] {
  const exported =
    /^export (?:(?:default|declare|abstract|async|function\*?|class|const|let|type|interface) )*(\w+|[{][^}]*)/gm;
  return [...text.matchAll(exported)]
    .flatMap(([, names = ""]) => names.match(/\w+\b(?! as |:)/g) ?? [])
    .flatMap(checkName)
    .map((finding) => `${path}: ${finding}`);
}

/** Code blocks, code spans, link targets, addresses and HTML anchors. */
const NOT_PROSE = /^ *```.*?^ *```|`[^`]+`|\]\([^)]*\)|https?:\S+|<a [^>]*>/gms;
const MAY_USE_CODE_NOUNS = /^(docs\/development\/|CONTRIBUTING[.]md$)/;

function checkPage({ path, text }: TextFile): readonly string[] {
  const check = MAY_USE_CODE_NOUNS.test(path) ? checkDeveloperProse : checkUserProse;
  return check(text.replaceAll(NOT_PROSE, "|")).map((finding) => `${path}: ${finding}`);
}

describe("names", () => {
  test("exports use standard words", () => {
    expectNone(sources.flatMap(checkExports));
  });

  test("files and folders use standard words", () => {
    expectNone(paths.filter((path) => /^(src|test)\//.test(path)).flatMap(checkName));
  });

  test("the check detects every listed word in every naming style", () => {
    const names = listWords(NAME_RULES).flatMap((word) => [
      `readVM${word.replaceAll(/(?:^| )(.)/g, (_match, first: string) => first.toUpperCase())}Ms`,
      `MAX_${word.toUpperCase().replaceAll(" ", "_")}`,
      `src/lib/${word.replaceAll(" ", "-")}.test.ts`,
    ]);
    expectNone(names.filter((name) => checkName(name).length !== 1));
  });

  test("the check detects every form of export", () => {
    const forms = [
      "export const wish = 1;",
      "export async function* wish() {}",
      "export abstract class Wish {}",
      "export type Wish = 1;",
      "export type { Wish };",
      "export {\n  first,\n  request as wish,\n};",
    ];
    expectNone(forms.filter((text) => checkExports({ path: "sample.ts", text }).length !== 1));
  });

  test("the check accepts legitimate names", () => {
    expectNone(["KEEP_ALIVE_MS", "keep-alive.ts", "TaskMask", "heartbeat", "GuestSide", "headroom"].flatMap(checkName));
  });
});

describe("prose", () => {
  const checkGuide: Check = (text) => checkPage({ path: "docs/guides/sample.md", text });

  test("every page uses standard words", () => {
    expectNone(markdown.flatMap(checkPage));
  });

  test("the check detects every listed word, also in emphasis and across a line break", () => {
    const texts = listWords([...PROSE_RULES, ...CODE_NOUN_RULES]).flatMap((word) => [
      `# ${word.toUpperCase()}`,
      `\`a\` [_${word.replaceAll(" ", "\n  ")}_](page.md) \`b\``,
    ]);
    expectNone(texts.filter((text) => checkGuide(text).length !== 1));
  });

  test("the check accepts code, link targets and legitimate phrases", () => {
    const texts = [
      "`says`, [a link](page.md#the-guest) and\n  ```\n  the guest stands still\n  ```",
      "Troubleshooting a GuestPair: the guest OS, its guest\nagent, keep-alive and server-side apply",
      "A virtual machine's recovery point objective, and its certificate authority",
    ];
    expectNone(texts.flatMap(checkGuide));
    expect(checkGuide("The guest agent of a guest")).toHaveLength(1);
  });

  test("the check allows the code's nouns, and nothing else, in pages for developers", () => {
    const path = "docs/development/sample.md";
    expect(checkPage({ path, text: "After a takeover the guest goes on." })).toEqual([
      `${path}: "goes on" (use: continue, resume)`,
    ]);
  });
});
