/**
 * Assignment source for the GuestPairs (api/guest-pair.ts) that have a side on this node.
 *
 * The last valid version of each is cached in the run directory (.pairs.json, {version: 1, pairs}) for an agent that
 * starts while the API server is down. The agent first waits for a list, because the cache may be stale, and an engine
 * for a deleted pair would buffer the output of a guest that is no longer protected.
 *
 * An invalid pair is reported and affects no other. Its last valid version, if any, stays in effect.
 */
import { join } from "node:path";
import { parseGuestPair } from "../../api/guest-pair.ts";
import { listAssignmentProblems } from "../core/assignment-change.ts";
import { type RoleRequest, type PlannedGuest, planPair } from "../core/pair-assignment.ts";
import { messageOf } from "../../lib/failure.ts";
import type { Log } from "../../platform/telemetry/log.ts";
import type { AssignmentListener, AssignmentSource } from "./assignment-source.ts";
import { tryWriteStateFile, readStateFile } from "../../platform/linux/state-file.ts";

/** A watch on the GuestPairs in the operator's namespace. */
export interface PairWatch {
  /** Calls back after the initial list and after every later change. */
  start(onChanged: () => void): void;
  /** The raw objects; undefined until the initial list is complete. */
  list(): readonly unknown[] | undefined;
  close(): void;
}

export type PairAssignmentSourceOptions = {
  readonly watch: PairWatch;
  readonly node: string;
  readonly runDirectory: string;
  /** A directory on a disk, for data of guests that has not reached a vault yet. */
  readonly recoveryDirectory: string;
  readonly log: Log;
};

const CACHE_VERSION = 1;
const WAIT_FOR_LIST_MS = 3_000;

type PairMetadata = {
  readonly namespace?: string;
  readonly name?: string;
  readonly generation?: number;
  readonly annotations?: Readonly<Record<string, string>>;
};
type RawPair = {
  readonly metadata?: PairMetadata;
  readonly status?: { readonly sides?: readonly { readonly term?: number }[] };
};
/** The effective version of a pair; `raw` is its source object. */
type ValidPair = PlannedGuest & { readonly key: string; readonly raw: unknown };

export class PairAssignmentSource implements AssignmentSource {
  /** Called with the role requests of all guests, just before each set of assignments is emitted. */
  onRoleRequests: (requests: readonly RoleRequest[]) => void = () => undefined;

  readonly #options: PairAssignmentSourceOptions;
  readonly #cachePath: string;
  #listener: AssignmentListener | undefined;
  #timer: NodeJS.Timeout | undefined;
  #valid = new Map<string, ValidPair>();
  #problem: string | undefined;
  #hasList = false;
  /** The last emitted set, used to ignore status-only updates. */
  #lastEmitted: string | undefined;

  constructor(options: PairAssignmentSourceOptions) {
    this.#options = options;
    this.#cachePath = join(options.runDirectory, ".pairs.json");
  }

  get recoveryDirectory(): string {
    return this.#options.recoveryDirectory;
  }

  watch(listener: AssignmentListener): void {
    this.#listener = listener;
    const cached = readStateFile(this.#cachePath) as { version?: unknown; pairs?: unknown } | undefined;
    const pairs =
      cached?.version === CACHE_VERSION && Array.isArray(cached.pairs) ? (cached.pairs as unknown[]) : undefined;
    if (pairs !== undefined) {
      this.#read(pairs); // A fallback for listed pairs that are invalid; not emitted yet.
      this.#timer = setTimeout(() => {
        if (!this.#hasList) {
          this.#options.log.warn({}, "the API server is not responding; using the cached GuestPairs");
          this.#emit();
        }
      }, WAIT_FOR_LIST_MS);
    }
    this.#options.watch.start(() => this.#applyList());
  }

  close(): void {
    clearTimeout(this.#timer);
    this.#listener = undefined;
    this.#options.watch.close();
  }

  #applyList(): void {
    const list = this.#options.watch.list();
    if (list === undefined || this.#listener === undefined) {
      return;
    }
    this.#hasList = true;
    clearTimeout(this.#timer);
    const problems = this.#read(list);
    const problem = problems.length === 0 ? undefined : problems.join("\n");
    if (problem !== this.#problem) {
      this.#problem = problem;
      this.#listener.onProblem(problem);
    }
    const valid = [...this.#valid.values()];
    const serialized = JSON.stringify(valid);
    if (serialized !== this.#lastEmitted) {
      this.#lastEmitted = serialized;
      tryWriteStateFile(
        this.#cachePath,
        { version: CACHE_VERSION, pairs: valid.map(({ raw }) => raw) },
        this.#options.log,
      );
      this.#emit();
    }
  }

  #emit(): void {
    const planned = [...this.#valid.values()];
    this.onRoleRequests(planned.map(({ request }) => request));
    this.#listener?.onAssignments(planned.map(({ assignment }) => assignment));
  }

  /** Stores the valid pairs and returns the errors of the others. */
  #read(list: readonly unknown[]): readonly string[] {
    const problems: string[] = [];
    const next = new Map<string, ValidPair>();
    for (const raw of list) {
      const key = keyOf(raw);
      const known = this.#valid.get(key);
      try {
        const pair = known !== undefined && isUnchanged(known.raw, raw) ? known : this.#plan(key, raw);
        if (pair !== undefined) {
          rejectConflict(pair, next);
          next.set(key, pair);
        }
      } catch (error) {
        const before = this.#valid.get(key);
        const fallbackHint = before === undefined ? "" : "; until then its last valid version applies";
        problems.push(`${messageOf(error)}${fallbackHint}`);
        if (known !== undefined) {
          next.set(key, known);
        }
      }
    }
    this.#valid = next;
    return problems;
  }

  #plan(key: string, raw: unknown): ValidPair | undefined {
    const { node, recoveryDirectory } = this.#options;
    const pair = parseGuestPair(raw, `GuestPair ${key}`);
    const { namespace = "", name = "", generation = 0, annotations = {} } = (raw as RawPair).metadata ?? {};
    const object = { namespace, name, generation };
    const planned = planPair(pair, { object, annotations, recoveryDirectory }, node);
    if (planned === undefined) {
      return undefined;
    }
    const problems = listAssignmentProblems([planned.assignment], node);
    if (problems.length > 0) {
      throw new Error(`GuestPair ${key} is not valid on this node: ${problems.join("; ")}`);
    }
    return {
      ...planned,
      key,
      raw: {
        ...(raw as object),
        metadata: { namespace, name, generation, annotations },
      },
    };
  }
}

function keyOf(raw: unknown): string {
  const { namespace = "", name = "" } = (raw as RawPair | null)?.metadata ?? {};
  return `${namespace}/${name}`;
}

/** The generation covers only the spec, so annotations and the existence of a quorum record are compared separately. */
function isUnchanged(known: unknown, raw: unknown): boolean {
  const [previous, current] = [known, raw].map((pair) => (pair as RawPair).metadata ?? {});
  return (
    previous?.generation !== undefined &&
    previous.generation === current?.generation &&
    JSON.stringify(previous.annotations ?? {}) === JSON.stringify(current.annotations ?? {}) &&
    hasTerm(known) === hasTerm(raw)
  );
}

const hasTerm = (pair: unknown): boolean => (pair as RawPair).status?.sides?.some(({ term = 0 }) => term > 0) === true;

/** If two pairs want the same port or name, the first keeps it: the second would take its connections or its quorum record. */
function rejectConflict({ key, assignment }: ValidPair, taken: ReadonlyMap<string, ValidPair>): void {
  for (const other of taken.values()) {
    if (other.assignment.guest === assignment.guest || other.assignment.port === assignment.port) {
      const field = other.assignment.guest === assignment.guest ? "guest" : "port";
      throw new Error(`GuestPair ${key} has the ${field} of ${other.key}: give it another one`);
    }
  }
}
