/** Flag tables: each program declares its flags and commands once. Validation, usage and the reference pages derive from that. */
import { parseCount } from "./count.ts";
import { FlagFailure } from "./flag-failure.ts";
import { type HostPort, parseHostPort } from "./host-port.ts";

export type FlagType<Value> = {
  readonly placeholder: string;
  /** Completes the error message "expected ...". */
  readonly expected: string;
  /** Returns undefined for invalid text. */
  readonly parse: (text: string) => Value | undefined;
};

export type FlagSpec = {
  /** A string is the placeholder of free text. A flag without a value is a switch. */
  readonly value?: string | FlagType<unknown>;
  readonly short?: string;
  readonly default?: string;
  readonly required?: true;
  readonly multiple?: true;
  readonly help: string;
};
export type FlagTable = Readonly<Record<string, FlagSpec>>;

export type SubcommandSpec = {
  /** One placeholder per positional argument, in brackets if the argument is optional. */
  readonly args?: readonly string[];
  readonly ignoresExtraArgs?: true;
  /** Flags that no command lists here are accepted by every command. */
  readonly flags?: readonly string[];
  readonly required?: readonly string[];
  readonly help: string;
};

export type ProgramSpec = {
  readonly name: string;
  readonly summary: string;
  readonly flags: FlagTable;
  /** The command "" runs when none is given. */
  readonly commands?: Readonly<Record<string, SubcommandSpec>>;
};

type ValueOf<Spec> = Spec extends { value: infer Type } ? (Type extends FlagType<infer Value> ? Value : string) : true;

export type FlagValues<Table extends FlagTable> = {
  readonly [Name in keyof Table]: Table[Name] extends { multiple: true }
    ? readonly ValueOf<Table[Name]>[]
    : ValueOf<Table[Name]> | (Table[Name] extends { required: true } | { default: string } ? never : undefined);
};

export const HOST_PORT_VALUE: FlagType<HostPort> = {
  placeholder: "HOST:PORT",
  expected: "HOST:PORT, or [ADDRESS]:PORT for IPv6",
  parse: parseHostPort,
};

export const enumValue = <const Choice extends string>(choices: readonly Choice[]): FlagType<Choice> => ({
  placeholder: choices.join("|"),
  expected: `one of ${choices.join(", ")}`,
  parse: (text) => choices.find((choice) => choice === text),
});

export const integerValue = (min = 0, max = Number.MAX_SAFE_INTEGER): FlagType<number> => ({
  placeholder: "NUMBER",
  expected: `an integer ${max === Number.MAX_SAFE_INTEGER ? `of at least ${min}` : `from ${min} to ${max}`}`,
  parse: (text) => {
    const value = parseCount(text);
    return value !== undefined && value >= min && value <= max ? value : undefined;
  },
});

export const TLS_FLAGS = {
  cert: { value: "FILE", help: "the certificate for mutual TLS (PEM)" },
  key: { value: "FILE", help: "the private key of that certificate (PEM)" },
  ca: { value: "FILE", help: "the CA certificate that peers are verified against (PEM)" },
} as const;

export const REQUIRED_TLS_FLAGS = {
  cert: { ...TLS_FLAGS.cert, required: true },
  key: { ...TLS_FLAGS.key, required: true },
  ca: { ...TLS_FLAGS.ca, required: true },
} as const;

/** Throws a {@link FlagFailure}. */
export function parseFlagValue<Value>(name: string, type: FlagType<Value>, text: string): Value {
  const value = type.parse(text);
  if (value === undefined) {
    throw new FlagFailure(`--${name} ${text} is invalid: expected ${type.expected}`);
  }
  return value;
}

/** The commands that a flag is limited to; empty if every command accepts it. */
export const listCommandsWithFlag = ({ commands = {} }: ProgramSpec, flag: string): readonly string[] =>
  Object.keys(commands).filter((name) => commands[name]?.flags?.includes(flag) === true);
