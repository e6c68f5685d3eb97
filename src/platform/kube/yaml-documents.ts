/** YAML with anchors and merge keys, and with limits on what they expand to. */
import type * as Yaml from "yaml";
import { assertLineFeeds } from "../../lib/decode-text.ts";
import { isJson } from "../../lib/json-merge.ts";

/** Resolving an alias takes time in proportion to their number. */
const ALIASES_MAX = 10_000;
const VALUES_MAX = 1_000_000;

const YAML_1_1_BOOLEAN: Yaml.ScalarTag = {
  tag: "tag:yaml.org,2002:bool",
  default: true,
  test: /^(?:[YyNn]|[Yy]es|YES|[Nn]o|NO|[Oo]n|ON|[Oo]ff|OFF)$/,
  resolve: (text) => /^(y|on)/i.test(text),
};

/** As in Go: a leading zero means octal, and underscores do not count. What exceeds 64 bits is a string. */
function parseGoNumber(text: string): number | string {
  const digits = text.replace(/^[-+]|_/g, "").replace(/^0(?=[0-7]+$)/, "0o");
  const value = Number(digits);
  const isInRange = value < (/^0[box]/i.test(digits) ? 2 ** 64 : Infinity);
  return isInRange ? (text.startsWith("-") ? -value : value) : text;
}

const GO_NUMBERS = ["int", "float"].map((type): Yaml.ScalarTag => ({
  tag: `tag:yaml.org,2002:${type}`,
  default: true,
  test: /^[-+]?(?:0[box][\da-f_]+|(?:\.\d[\d_]*|\d[\d_]*(?:\.[\d_]*)?)(?:e[-+]?\d+)?)$/i,
  resolve: parseGoNumber,
}));

const BINARY_TEXT: Yaml.ScalarTag = {
  tag: "tag:yaml.org,2002:binary",
  resolve: (text) => new TextDecoder().decode(Uint8Array.from(atob(text), (byte) => byte.charCodeAt(0))),
};

/** What kubectl and Helm do not read as a string. As the option `compat`, it makes the library quote such strings. */
export const KUBE_SCALARS: Yaml.Tags = [YAML_1_1_BOOLEAN, ...GO_NUMBERS];

/** Unlike in the standard, a merge overrides the keys above it. */
function buildMergeTag({ Scalar, isNode }: typeof Yaml): Yaml.ScalarTag {
  const addToJSMap: Yaml.Scalar["addToJSMap"] = (context, map, value) => {
    const sources: readonly unknown[] = [isNode(value) ? value.toJSON(null, context) : value].flat();
    if (!sources.every(isJson)) {
      throw new SyntaxError("Merge sources must be maps or map aliases");
    }
    sources.toReversed().forEach((source) => Object.defineProperties(map, Object.getOwnPropertyDescriptors(source)));
  };
  const resolve = (): unknown => Object.assign(new Scalar("<<"), { addToJSMap });
  return { tag: "tag:yaml.org,2002:merge", default: "key", test: /^<<$/, resolve };
}

/**
 * Parses every document as kubectl and Helm do (sigs.k8s.io/yaml): `yes` and `off` are booleans, `0440` is octal, and of two equal
 * keys the last counts. The parser is loaded lazily. Throws like {@link parseBoundedYaml}.
 */
export async function parseYamlDocuments(text: string): Promise<readonly unknown[]> {
  const yaml = await import("yaml");
  const isNumberTag = (tag: Yaml.Tags[number]): boolean => typeof tag !== "string" && /:(int|float)$/.test(tag.tag);
  return parseBoundedYaml(yaml, text.replaceAll("\u0085", "\n"), {
    schema: "core",
    resolveKnownTags: false,
    customTags: (core) => [
      buildMergeTag(yaml),
      ...core.filter((tag) => !isNumberTag(tag)),
      ...KUBE_SCALARS,
      BINARY_TEXT,
    ],
    uniqueKeys: false,
  });
}

/** Throws a TextFailure, or a SyntaxError of one line. That has the position, but not the text there, which may be a secret. */
export function parseBoundedYaml(
  yaml: typeof Yaml,
  text: string,
  options: Yaml.ParseOptions & Yaml.SchemaOptions,
): readonly unknown[] {
  // A lone carriage return ends a line in YAML, but not in the library, where a first comment would swallow the whole file.
  assertLineFeeds(text);
  const documents = yaml.parseAllDocuments(text, { ...options, merge: true });
  try {
    return documents.map((document) => {
      const [error] = document.errors;
      if (error !== undefined) {
        throw error;
      }
      assertBounded(yaml, document.contents);
      return document.toJS({ maxAliasCount: -1 }) as unknown;
    });
  } catch (cause) {
    throw new SyntaxError((cause as Error).message.replace(/:?\n[^]*/, ""), { cause });
  }
}

/** Replaces the library's limit, which refuses the hundredth use of an anchor, however small. */
function assertBounded({ isAlias, isCollection, isNode, isPair }: typeof Yaml, root: unknown): void {
  const anchors = new Map<string, number>();
  let aliasesCount = 0;
  const countValues = (node: unknown): number => {
    if (isPair(node)) {
      return countValues(node.key) + countValues(node.value);
    }
    if (isAlias(node)) {
      aliasesCount += 1;
      return anchors.get(node.source) ?? 1;
    }
    const anchor = (isNode(node) ? node.anchor : undefined) ?? "";
    anchors.set(anchor, Infinity); // An alias inside its own anchor never ends.
    const count = (isCollection(node) ? node.items : []).reduce<number>((sum, item) => sum + countValues(item), 1);
    anchors.set(anchor, count);
    return count;
  };
  if (countValues(root) > VALUES_MAX || aliasesCount > ALIASES_MAX) {
    throw new RangeError(`it has more than ${ALIASES_MAX} aliases, or expands to more than ${VALUES_MAX} values`);
  }
}
