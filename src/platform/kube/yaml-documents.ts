/** YAML as kubectl reads it (sigs.k8s.io/yaml): `yes` and `off` are booleans, `<<` merges, and of two equal keys the last counts. */
import type { ScalarTag } from "yaml";

const YAML_1_1_BOOLEAN: ScalarTag = {
  tag: "tag:yaml.org,2002:bool",
  default: true,
  test: /^(?:[YyNn]|[Yy]es|YES|[Nn]o|NO|[Oo]n|ON|[Oo]ff|OFF)$/,
  resolve: (text) => /^(y|on)/i.test(text),
};

/** Parses every document, loading the parser lazily. Throws a one-line error with the position. */
export async function parseYamlDocuments(text: string): Promise<readonly unknown[]> {
  const { parseAllDocuments } = await import("yaml");
  const documents = parseAllDocuments(text, { customTags: [YAML_1_1_BOOLEAN], merge: true, uniqueKeys: false });
  const [cause] = documents.flatMap(({ errors }) => errors);
  if (cause !== undefined) {
    throw new SyntaxError(cause.message.replace(/:?\n[^]*/, ""), { cause });
  }
  return documents.map((document) => document.toJS() as unknown);
}
