/**
 * A corpus of the planner's inputs. With TWINRUN_CORPUS=DIRECTORY, every scenario adds the inputs that show a new situation.
 *
 * Each process writes one file of JSON lines. A line is a value, in which `{"$": N}` stands for the value on line N, so that an
 * object is stored once. A function is stored as the results of its calls. An input also has its origin.
 */
import { hash, randomUUID } from "node:crypto";
import { appendFileSync, globSync, readFileSync } from "node:fs";
import { join } from "node:path";
import type { Observed, Plan } from "../../../src/cluster/core/guest/plan-types.ts";

type Planner = (observed: Observed) => Plan;
type Fields = Readonly<Record<string, unknown>>;
export type Sample = { readonly origin: string; readonly situation: string; readonly observed: Observed };

/** The fields of an input that have functions in them. */
const NESTED = ["scheduling", "recovery", "copy"];
const isFields = (value: unknown): value is Fields => typeof value === "object" && value !== null;

/** Returns a copy whose functions retain their results in the property `calls`. */
function recordCalls(fields: Fields): Fields {
  const record = ([name, value]: [string, unknown]): [string, unknown] => {
    if (typeof value !== "function") {
      return [name, NESTED.includes(name) && isFields(value) ? recordCalls(value) : value];
    }
    const calls = new Map<string, unknown>();
    const call = (...args: unknown[]): unknown => {
      const result = (value as (...args: unknown[]) => unknown)(...args);
      calls.set(JSON.stringify(args), result);
      return result;
    };
    return [name, Object.assign(call, { calls })];
  };
  return Object.fromEntries(Object.entries(fields).map(record));
}

/** Inputs that differ only in numbers, such as times and versions, are the same situation. */
function identifySituation({ protectedVm, pair, vmis, claims, refusal }: Observed, plan: Plan): string {
  const { status, actions, events, recheckAfterMs } = plan;
  const parts = [
    ...[protectedVm.metadata.annotations, protectedVm.spec, pair?.metadata.annotations, pair?.spec.power, refusal],
    pair?.status?.sides?.map(({ role, state, wantedShape }) => [role, state, wantedShape]),
    vmis.map((vmi) => [vmi.status?.phase, vmi.metadata.deletionTimestamp]),
    ...[claims.length, status.conditions, status.hardware, actions, events, recheckAfterMs],
  ];
  return hash("sha1", JSON.stringify(parts).replaceAll(/[a-f]*\d[\da-f]*/g, ""), "base64");
}

const situations = new Set<string>();
const lineNumbers = new Map<string, number>();
const fileName = `${randomUUID()}.jsonl`;

function store(value: unknown, lines: string[]): unknown {
  if (typeof value === "function") {
    return { $calls: store([...(value as unknown as { calls: Map<string, unknown> }).calls], lines) };
  }
  if (value instanceof Map || value instanceof Set) {
    return { [value instanceof Map ? "$map" : "$set"]: store([...value], lines) };
  }
  if (!isFields(value)) {
    return value;
  }
  const part = (each: unknown): unknown => store(each, lines);
  const parts = Array.isArray(value)
    ? value.map(part)
    : Object.fromEntries(Object.entries(value).map(([name, each]) => [name, part(each)]));
  const line = JSON.stringify(parts);
  if (line.length < 80) {
    return parts;
  }
  if (!lineNumbers.has(line)) {
    lineNumbers.set(line, lineNumbers.size);
    lines.push(line);
  }
  return { $: lineNumbers.get(line) };
}

/** Returns `planner`, which also records its inputs if a corpus is requested. */
export function recordInputs(planner: Planner): Planner {
  const directory = process.env["TWINRUN_CORPUS"];
  if (directory === undefined) {
    return planner;
  }
  return (given) => {
    const observed = recordCalls(given) as Observed;
    const plan = planner(observed);
    const situation = identifySituation(observed, plan);
    if (!situations.has(situation)) {
      situations.add(situation);
      const lines: string[] = [];
      store({ origin: `${observed.guest} at ${new Date(observed.nowMs).toISOString()}`, situation, observed }, lines);
      appendFileSync(join(directory, fileName), `${lines.join("\n")}\n`);
    }
    return plan;
  };
}

function revive(name: string, value: unknown, values: readonly unknown[]): unknown {
  if (!isFields(value)) {
    return value;
  }
  const { $: line, $calls: calls, $map: map, $set: set } = value as Readonly<Record<string, never>>;
  if ("$calls" in value) {
    // Another planner may look up other objects. Both of a comparison then find nothing.
    const results = new Map<string, unknown>(calls);
    return (...args: unknown[]) => results.get(JSON.stringify(args)) ?? (name.startsWith("list") ? [] : undefined);
  }
  if ("$map" in value || "$set" in value) {
    return "$map" in value ? new Map(map) : new Set(set);
  }
  return "$" in value ? values[Number(line)] : value;
}

/** Yields one input for each situation. */
export function* readCorpus(directory: string): Generator<Sample> {
  const seen = new Set<string>();
  for (const name of globSync("*.jsonl", { cwd: directory }).toSorted()) {
    const values: unknown[] = [];
    for (const line of readFileSync(join(directory, name), "utf8").split("\n").slice(0, -1)) {
      const value = JSON.parse(line, (key, each: unknown) => revive(key, each, values)) as Partial<Sample>;
      values.push(value);
      if (value.situation !== undefined && !seen.has(value.situation)) {
        seen.add(value.situation);
        yield value as Sample;
      }
    }
  }
}
