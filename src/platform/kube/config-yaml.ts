/** Reader for the configuration files of all programs: one YAML 1.2 or JSON document, without duplicate keys. */
import * as yaml from "yaml";
import { messageOf } from "../../lib/failure.ts";
import { FlagFailure } from "../../lib/flag-failure.ts";
import { readConfigText } from "../linux/config-text.ts";
import { parseBoundedYaml } from "./yaml-documents.ts";

/** Null for an empty text. Throws like {@link parseBoundedYaml}. */
export function parseConfigYaml(text: string): unknown {
  const documents = parseBoundedYaml(yaml, text, {}).filter((document) => document !== null);
  if (documents.length > 1) {
    throw new SyntaxError(`it has ${documents.length} documents; remove the lines with ---`);
  }
  return documents[0] ?? null;
}

/** `program` is named in the error. Throws a {@link FlagFailure}. */
export function readConfigYaml(path: string, program: string): unknown {
  try {
    return parseConfigYaml(readConfigText(path));
  } catch (error) {
    throw new FlagFailure(
      `${path} cannot be read as YAML (${messageOf(error)}): name the ${program}'s configuration with --config`,
    );
  }
}
