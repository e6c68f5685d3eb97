/**
 * Field schemas for the custom resources. Each has the size limits that the API server requires for strings, lists and
 * maps, and an error text that completes "must be ..." (see checked-input.ts).
 */
import { z } from "zod";
import { normalizeDateTime } from "./date-time.ts";

/** A name is also used for a directory and in a certificate, so it may only contain what a DNS name may contain. */
export const NAME_PATTERN = /^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$/;
export const NAME_LENGTH_MAX = 63;

/** Fields that are not listed are ignored: a newer version may have written them, and the API server prunes them anyway. */
export function struct<Shape extends z.core.$ZodLooseShape>(shape: Shape): z.ZodObject<Shape> {
  const message = `an object with ${Object.keys(shape).join(", ")}`;
  return z.object(shape, { error: (issue) => (issue.code === "unrecognized_keys" ? undefined : message) });
}

export function integerInRange(min: number, max: number): z.ZodNumber {
  const message = `a whole number from ${min} to ${max}`;
  return z.int(message).min(min, message).max(max, message);
}

/** A count without an upper bound: terms, epochs, bytes. The API server accepts 64 bits, which is more than `z.int` does. */
export function counter(): z.ZodNumber {
  return z
    .number("a whole number")
    .min(0, "a whole number from 0")
    .refine(Number.isInteger, "must be a whole number")
    .meta({ type: "integer" });
}

/** A measurement, possibly fractional. Status only: specs use integers. */
export function measurement(): z.ZodNumber {
  return z.number("a number").min(0, "a number from 0");
}

export function text(lengthMax: number, what = "a text"): z.ZodString {
  const message = `${what} of 1 to ${lengthMax} characters`;
  return z.string(message).min(1, message).max(lengthMax, message);
}

/** The name of a guest, a node or a link, as agents, engines and the quorum use it. */
export function shortName(): z.ZodString {
  return text(NAME_LENGTH_MAX, 'a name of lower-case letters, digits, "-" and "."').regex(
    NAME_PATTERN,
    'a name of lower-case letters, digits, "-" and "."',
  );
}

/** The name of a Kubernetes object (RFC 1123 subdomain). */
export function objectName(): z.ZodString {
  return text(253, "the name of an object").regex(
    NAME_PATTERN,
    'the name of an object: lower-case letters, digits, "-" and "."',
  );
}

export function oneOf<const Values extends readonly [string, ...string[]]>(
  values: Values,
): z.ZodEnum<z.util.ToEnum<Values[number]>> {
  return z.enum(values, values.join(" or "));
}

export function time(): z.ZodCustomStringFormat {
  return z
    .stringFormat("date-time", (given) => normalizeDateTime(given) !== undefined, "a time such as 2026-01-31T08:30:00Z")
    .overwrite((given) => normalizeDateTime(given) ?? given);
}

type Lengths = { readonly min?: number; readonly max: number };

/** An ordered list that server-side apply replaces as a whole. */
export function atomicList<Item extends z.ZodType>(item: Item, lengths: Lengths): z.ZodArray<Item> {
  return bounded(item, lengths).meta({ "x-kubernetes-list-type": "atomic" });
}

/** An object that may become empty. Otherwise a server-side apply that removes its last field leaves null, which is rejected. */
export function atomicStruct<Shape extends z.core.$ZodLooseShape>(shape: Shape): z.ZodObject<Shape> {
  return struct(shape).meta({ "x-kubernetes-map-type": "atomic" });
}

/** A list of scalars, each at most once. */
export function setOf<Item extends z.ZodType>(item: Item, lengths: Lengths): z.ZodArray<Item> {
  return bounded(item, lengths)
    .refine((items) => new Set(items).size === items.length, "must not hold a value twice")
    .meta({ "x-kubernetes-list-type": "set" });
}

/** A list with one item for each value of `key`, so that several writers can each apply their own items. */
export function listByKey<Item extends z.ZodObject>(
  item: Item,
  key: keyof Item["shape"] & string,
  lengths: Lengths,
): z.ZodArray<Item> {
  const keyOf = (value: unknown): unknown => (value as Record<string, unknown>)[key];
  return bounded(item, lengths)
    .refine((items) => new Set(items.map(keyOf)).size === items.length, `must not hold the same ${key} twice`)
    .meta({ "x-kubernetes-list-type": "map", "x-kubernetes-list-map-keys": [key] });
}

function bounded<Item extends z.ZodType>(item: Item, { min = 0, max }: Lengths): z.ZodArray<Item> {
  const message = min === max ? `a list of exactly ${max}` : `a list of ${min} to ${max}`;
  const list = z.array(item, message).max(max, message);
  return min === 0 ? list : list.min(min, message);
}

/** A string map, for labels, annotations and selectors. */
export function stringMap(entriesMax: number, lengthMax: number): z.ZodRecord<z.ZodString, z.ZodString> {
  const message = `at most ${entriesMax} texts by name`;
  return z
    .record(z.string(), z.string("a text").max(lengthMax, `a text of at most ${lengthMax} characters`), message)
    .refine((map) => Object.keys(map).length <= entriesMax, `must not hold more than ${entriesMax} entries`)
    .meta({ maxProperties: entriesMax });
}
