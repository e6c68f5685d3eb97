/**
 * Parser combinators for messages between Twinrun's processes. Each parser takes a JSON.parse result and the path of
 * the field. The type of a message is inferred from its parser with {@link ParsedBy}.
 *
 * By default, strings are limited to {@link CHARACTERS_MAX} characters and lists to {@link MEMBERS_MAX} members.
 * Numbers are non-negative integers. All parsers throw a {@link MessageFailure}.
 */
import { Failure } from "./failure.ts";

export type MessageFailureDetail = {
  readonly code: "BadMessage";
  /** Path of the field, such as `hello.shape.disks[0].bytes`. */
  readonly field: string;
  readonly problem: string;
};

/** A malformed message. */
export class MessageFailure extends Failure<MessageFailureDetail> {}

export const CHARACTERS_MAX = 256;
export const MEMBERS_MAX = 64;
const DECODER = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });

/** Parses UTF-8 encoded JSON. */
export function parseJsonText(bytes: Uint8Array): unknown {
  try {
    return JSON.parse(DECODER.decode(bytes));
  } catch (error) {
    throw badMessage("message", "is not JSON", error);
  }
}

export type Parse<Value> = (value: unknown, path: string) => Value;
export type ParsedBy<Parser> = Parser extends Parse<infer Value> ? Value : never;

type Optional = { readonly isOptional: true };
export type FieldParsers = Readonly<Record<string, Parse<unknown>>>;
type Flatten<Value> = { [Key in keyof Value]: Value[Key] };
export type ParsedFields<Fields> = Flatten<
  { readonly [Key in keyof Fields as Fields[Key] extends Optional ? never : Key]: ParsedBy<Fields[Key]> } & {
    readonly [Key in keyof Fields as Fields[Key] extends Optional ? Key : never]?: ParsedBy<Fields[Key]> | undefined;
  }
>;
type ParsedVariants<Variants> = {
  [Tag in keyof Variants]: Flatten<{ readonly tag: Tag } & ParsedFields<Variants[Tag]>>;
}[keyof Variants];

export const aNumber: Parse<number> = (value, path) => {
  if (typeof value !== "number" || !Number.isSafeInteger(value) || value < 0) {
    throw badMessage(path, "is not an integer from 0 to 2^53 - 1");
  }
  return value;
};

export const aString = aStringOf(CHARACTERS_MAX);

export function aStringOf(charactersMax: number): Parse<string> {
  return (value, path) => {
    if (typeof value !== "string" || value.length > charactersMax) {
      throw badMessage(path, `is not a string of up to ${charactersMax} characters`);
    }
    return value;
  };
}

export const aName = aNameOf(CHARACTERS_MAX);

/** A string that is not empty. */
export function aNameOf(charactersMax: number): Parse<string> {
  return refined(aStringOf(charactersMax), (text) => text !== "", "is empty");
}

/** Also rejects the values that fail `isValid`. In the error, `problem` follows the path of the field. */
export function refined<Value>(parse: Parse<Value>, isValid: (value: Value) => boolean, problem: string): Parse<Value> {
  return (value, path) => {
    const parsed = parse(value, path);
    if (!isValid(parsed)) {
      throw badMessage(path, problem);
    }
    return parsed;
  };
}

export const aBoolean: Parse<boolean> = (value, path) => {
  if (typeof value !== "boolean") {
    throw badMessage(path, "is neither true nor false");
  }
  return value;
};

export function orNull<Value>(parse: Parse<Value>): Parse<Value | null> {
  return (value, path) => (value === null ? null : parse(value, path));
}

export function anEnum<const Words extends readonly string[]>(...choices: Words): Parse<Words[number]> {
  return (value, path) => {
    if (typeof value !== "string" || !choices.includes(value)) {
      throw badMessage(path, `is none of ${choices.join(", ")}`);
    }
    return value;
  };
}

export function aList<Member>(parse: Parse<Member>, membersMax = MEMBERS_MAX): Parse<readonly Member[]> {
  return (value, path) => {
    if (!Array.isArray(value) || value.length > membersMax) {
      throw badMessage(path, `is not a list of up to ${membersMax} members`);
    }
    return value.map((member, index) => parse(member, `${path}[${index}]`));
  };
}

/** Marks a field that may be missing, such as one that older peers do not know. */
export function optional<Value>(parse: Parse<Value>): Parse<Value> & Optional {
  return Object.assign((value: unknown, path: string) => parse(value, path), { isOptional: true } as const);
}

/** An object with exactly these fields; those that are {@link optional} may be missing. */
export function anObject<Fields extends FieldParsers>(fieldParsers: Fields): Parse<ParsedFields<Fields>> {
  return objectParser(fieldParsers, true) as Parse<ParsedFields<Fields>>;
}

/** Like {@link anObject}, but unknown fields are dropped, and a missing required field is passed to its parser as undefined. */
export function aLenientObject<Fields extends FieldParsers>(fieldParsers: Fields): Parse<ParsedFields<Fields>> {
  return objectParser(fieldParsers, false) as Parse<ParsedFields<Fields>>;
}

function objectParser(fieldParsers: FieldParsers, isStrict: boolean): Parse<object> {
  const entries = Object.entries(fieldParsers);
  return (value, path) => {
    const fields = parseFields(value, path);
    const parsed: Record<string, unknown> = {};
    for (const [key, parse] of entries) {
      if (fields[key] === undefined && "isOptional" in parse) {
        continue;
      }
      if (isStrict && !Object.hasOwn(fields, key)) {
        throw badMessage(`${path}.${key}`, "is missing");
      }
      parsed[key] = parse(fields[key], `${path}.${key}`);
    }
    const unknown = isStrict ? Object.keys(fields).find((key) => !Object.hasOwn(fieldParsers, key)) : undefined;
    if (unknown !== undefined) {
      throw badMessage(`${path}.${unknown.slice(0, 64)}`, "is unknown");
    }
    return parsed;
  };
}

/** A union of objects, discriminated by `tag`. Each key of `variants` is a tag, and its value has the other fields. */
export function aVariant<Variants extends Readonly<Record<string, FieldParsers>>>(
  variants: Variants,
  createParser: (fields: FieldParsers) => Parse<object> = anObject,
): Parse<ParsedVariants<Variants>> {
  const parsers = new Map<unknown, Parse<object>>();
  for (const [tag, fieldParsers] of Object.entries(variants)) {
    parsers.set(tag, createParser({ tag: aString, ...fieldParsers }));
  }
  return (value, path) => {
    const parse = parsers.get(parseFields(value, path)["tag"]);
    if (parse === undefined) {
      throw badMessage(`${path}.tag`, `is none of ${[...parsers.keys()].join(", ")}`);
    }
    return parse(value, path) as ParsedVariants<Variants>;
  };
}

/** A union of {@link aLenientObject}s. */
export const aLenientVariant = <Variants extends Readonly<Record<string, FieldParsers>>>(
  variants: Variants,
): Parse<ParsedVariants<Variants>> => aVariant(variants, aLenientObject);

export function parseFields(value: unknown, path: string): Readonly<Record<string, unknown>> {
  if (typeof value !== "object" || value === null || Array.isArray(value)) {
    throw badMessage(path, "is not an object");
  }
  return value as Readonly<Record<string, unknown>>;
}

function badMessage(field: string, problem: string, cause?: unknown): MessageFailure {
  const message = `the peer sent a message whose ${field} ${problem}: this is a bug, please report it`;
  return new MessageFailure({ code: "BadMessage", field, problem }, message, { cause });
}
