/**
 * What the messages between Twinrun's processes are checked with: each parser takes what JSON.parse made, and the path of the field.
 *
 * Strings have {@link CHARACTERS_MAX} characters at most unless a parser says otherwise, lists {@link MEMBERS_MAX} members, numbers
 * are whole and not negative. All of them throw a {@link MessageFailure}.
 */
import { Failure } from "./failure.ts";

export type MessageFailureDetail = {
  readonly code: "BadMessage";
  /** Path of the field, such as `hello.shape.disks[0].bytes`. */
  readonly field: string;
  readonly problem: string;
};

/** Bytes that are no {@link Message}. */
export class MessageFailure extends Failure<MessageFailureDetail> {}

export const CHARACTERS_MAX = 256;
export const MEMBERS_MAX = 64;
const DECODER = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });

/** The value that stands in `bytes` as JSON in UTF-8. */
export function parseJsonText(bytes: Uint8Array): unknown {
  try {
    return JSON.parse(DECODER.decode(bytes));
  } catch (error) {
    throw bad("message", "is no JSON", error);
  }
}

export type Parse<Value> = (value: unknown, path: string) => Value;
export type FieldParsers<Value> = { readonly [Key in keyof Value]-?: Parse<Value[Key]> };

export const aNumber: Parse<number> = (value, path) => {
  if (typeof value !== "number" || !Number.isSafeInteger(value) || value < 0) {
    throw bad(path, "is no whole number from 0 to 2^53 - 1");
  }
  return value;
};

export const aText = aTextOf(CHARACTERS_MAX);

export function aTextOf(charactersMax: number): Parse<string> {
  return (value, path) => {
    if (typeof value !== "string" || value.length > charactersMax) {
      throw bad(path, `is no string of up to ${charactersMax} characters`);
    }
    return value;
  };
}

export const aName: Parse<string> = (value, path) => {
  const text = aText(value, path);
  if (text === "") {
    throw bad(path, "is empty");
  }
  return text;
};

export const aBoolean: Parse<boolean> = (value, path) => {
  if (typeof value !== "boolean") {
    throw bad(path, "is neither true nor false");
  }
  return value;
};

export function orNull<Value>(parse: Parse<Value>): Parse<Value | null> {
  return (value, path) => (value === null ? null : parse(value, path));
}

export function aWord<Word extends string>(words: Readonly<Record<Word, true>>): Parse<Word> {
  return (value, path) => {
    if (typeof value !== "string" || !Object.hasOwn(words, value)) {
      throw bad(path, `is none of ${Object.keys(words).join(", ")}`);
    }
    return value as Word;
  };
}

export function aList<Member>(parse: Parse<Member>, membersMax = MEMBERS_MAX): Parse<readonly Member[]> {
  return (value, path) => {
    if (!Array.isArray(value) || value.length > membersMax) {
      throw bad(path, `is no list of up to ${membersMax} members`);
    }
    return value.map((member, index) => parse(member, `${path}[${index}]`));
  };
}

const OPTIONAL = new WeakSet<Parse<unknown>>();

/** Marks a field that a later revision of the protocol added, so that older peers may leave it out. */
export function optional<Value>(parse: Parse<Value>): Parse<Value> {
  const own: Parse<Value> = (value, path) => parse(value, path);
  OPTIONAL.add(own);
  return own;
}

/** An object with exactly these fields; those that are {@link optional} may be missing. */
export function anObject<Value extends object>(fieldParsers: FieldParsers<Value>): Parse<Value> {
  const keys = Object.keys(fieldParsers) as (keyof Value & string)[];
  return (value, path) => {
    const fields = parseFields(value, path);
    const parsed: Partial<Value> = {};
    for (const key of keys) {
      if (!Object.hasOwn(fields, key)) {
        if (OPTIONAL.has(fieldParsers[key])) {
          continue;
        }
        throw bad(`${path}.${key}`, "is missing");
      }
      parsed[key] = fieldParsers[key](fields[key], `${path}.${key}`);
    }
    for (const key of Object.keys(fields)) {
      if (!Object.hasOwn(fieldParsers, key)) {
        throw bad(`${path}.${key.slice(0, 64)}`, "is unknown");
      }
    }
    return parsed as Value;
  };
}

type Tagged = { readonly tag: string };
type Variants<Union extends Tagged> = {
  readonly [Tag in Union["tag"]]: FieldParsers<Omit<Extract<Union, { readonly tag: Tag }>, "tag">>;
};

/** One of several objects, told apart by `tag`. A tag or field that is left out of `variants` does not type-check. */
export function aVariant<Union extends Tagged>(variants: Variants<Union>): Parse<Union> {
  const parsers = new Map<unknown, Parse<object>>();
  for (const [tag, fieldParsers] of Object.entries(variants)) {
    parsers.set(tag, anObject({ tag: aText, ...(fieldParsers as FieldParsers<object>) }));
  }
  return (value, path) => {
    const parse = parsers.get(parseFields(value, path)["tag"]);
    if (parse === undefined) {
      throw bad(`${path}.tag`, `is none of ${[...parsers.keys()].join(", ")}`);
    }
    return parse(value, path) as Union;
  };
}

function parseFields(value: unknown, path: string): Readonly<Record<string, unknown>> {
  if (typeof value !== "object" || value === null || Array.isArray(value)) {
    throw bad(path, "is no object");
  }
  return value as Readonly<Record<string, unknown>>;
}

function bad(field: string, problem: string, cause?: unknown): MessageFailure {
  const says = `the peer sent a message whose ${field} ${problem}: this is a bug, please report it`;
  return new MessageFailure({ code: "BadMessage", field, problem }, says, { cause });
}
