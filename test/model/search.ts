/**
 * Exhaustive breadth-first search of a state space.
 *
 * Worlds (states) are identified by a 64-bit hash: with a million worlds, the chance of any collision is below 1 in 30
 * million. Only hashes, labels, predecessors and fair moves are retained; a world exists only while it is queued.
 * Shortest paths are reconstructed from the predecessors.
 *
 * A backward search over the fair moves then finds worlds that cannot reach a goal without another fault.
 */
import type { Fingerprint } from "./fingerprint.ts";

/** An invariant violation. */
export class Violation extends Error {
  override readonly name = "Violation";
}

/** A fair move is one that happens sooner or later once it is possible. */
type AnyMove = { readonly description: string; readonly isFair: boolean };

export type StateSpace<World, Move extends AnyMove> = {
  readonly start: World;
  readonly worldsMax: number;
  readonly listMoves: (world: World) => Iterable<Move>;
  /** Does not modify `world`. Throws a Violation. */
  readonly applyMove: (world: World, move: Move) => World;
  readonly fingerprint: (world: World) => Fingerprint;
  /** One of a few labels, which identify goals afterwards. */
  readonly label: (world: World) => string;
  /** Formats a world as one line of a trace. */
  readonly describe: (world: World) => string;
};

export type Finding = { readonly message: string; readonly trace: readonly string[] };

export type SearchResult = {
  readonly worldsCount: number;
  readonly movesCount: number;
  readonly depth: number;
  readonly isComplete: boolean;
  readonly violation: Finding | undefined;
};

/** Growing arrays of numbers: plain ones cost eight times as much. */
class Int32List {
  #items = new Int32Array(1 << 16);
  length = 0;

  push(item: number): void {
    if (this.length === this.#items.length) {
      const grown = new Int32Array(this.#items.length * 2);
      grown.set(this.#items);
      this.#items = grown;
    }
    this.#items[this.length] = item;
    this.length += 1;
  }

  at(index: number): number {
    return this.#items[index] ?? -1;
  }
}

/** Number of a world by the 64-bit hash of its encoding. */
class WorldIndex {
  #slots = new Int32Array(1 << 18).fill(-1);
  #low = new Int32List();
  #high = new Int32List();

  get size(): number {
    return this.#low.length;
  }

  /** The number of the world, and whether it is new. */
  add({ low, high }: Fingerprint): { readonly number: number; readonly isNew: boolean } {
    let slot = (low ^ high) & (this.#slots.length - 1);
    for (;;) {
      const number = this.#slots[slot] ?? -1;
      if (number === -1) {
        return { number: this.#insert(slot, low, high), isNew: true };
      }
      if (this.#low.at(number) === low && this.#high.at(number) === high) {
        return { number, isNew: false };
      }
      slot = (slot + 1) & (this.#slots.length - 1);
    }
  }

  #insert(slot: number, low: number, high: number): number {
    const number = this.size;
    this.#low.push(low);
    this.#high.push(high);
    this.#slots[slot] = number;
    if (number * 2 > this.#slots.length) {
      this.#grow();
    }
    return number;
  }

  #grow(): void {
    const slots = new Int32Array(this.#slots.length * 2).fill(-1);
    for (let number = 0; number < this.size; number += 1) {
      let slot = (this.#low.at(number) ^ this.#high.at(number)) & (slots.length - 1);
      while (slots[slot] !== -1) {
        slot = (slot + 1) & (slots.length - 1);
      }
      slots[slot] = number;
    }
    this.#slots = slots;
  }
}

export class Search<World, Move extends AnyMove> {
  /** How many worlds have each label. */
  readonly labelCounts = new Map<string, number>();
  readonly #space: StateSpace<World, Move>;
  readonly #numbers = new WorldIndex();
  readonly #parents = new Int32List();
  readonly #fairFrom = new Int32List();
  readonly #fairTo = new Int32List();
  readonly #labels: string[] = [];
  #movesCount = 0;
  #depth = 0;

  constructor(space: StateSpace<World, Move>) {
    this.#space = space;
  }

  run(): SearchResult {
    const { start, worldsMax } = this.#space;
    this.#number(start, -1);
    let level: World[] = [start];
    let from = 0;
    let violation: Finding | undefined;
    let isTruncated = false;
    while (level.length > 0 && violation === undefined && !isTruncated) {
      const next: World[] = [];
      for (const world of level) {
        violation = this.#expand(world, from, next);
        from += 1;
        isTruncated = this.#numbers.size > worldsMax;
        if (violation !== undefined || isTruncated) {
          break;
        }
      }
      level = next;
      this.#depth += Number(level.length > 0);
    }
    return {
      worldsCount: this.#numbers.size,
      movesCount: this.#movesCount,
      depth: this.#depth,
      isComplete: violation === undefined && !isTruncated,
      violation,
    };
  }

  /** After a complete run, finds the nearest world from which no fair moves lead to a goal. */
  findDeadlock(isGoal: (label: string) => boolean, message: string): Finding | undefined {
    const count = this.#numbers.size;
    const edges = this.#fairFrom.length;
    // Predecessors over fair moves, grouped by target.
    const starts = new Int32Array(count + 1);
    for (let edge = 0; edge < edges; edge += 1) {
      const to = this.#fairTo.at(edge) + 1;
      starts[to] = (starts[to] ?? 0) + 1;
    }
    for (let number = 0; number < count; number += 1) {
      starts[number + 1] = (starts[number + 1] ?? 0) + (starts[number] ?? 0);
    }
    const filled = starts.slice();
    const before = new Int32Array(edges);
    for (let edge = 0; edge < edges; edge += 1) {
      const to = this.#fairTo.at(edge);
      const position = filled[to] ?? 0;
      before[position] = this.#fairFrom.at(edge);
      filled[to] = position + 1;
    }
    const reaches = new Uint8Array(count);
    const queue = new Int32List();
    this.#labels.forEach((label, number) => {
      if (isGoal(label)) {
        reaches[number] = 1;
        queue.push(number);
      }
    });
    for (let head = 0; head < queue.length; head += 1) {
      const number = queue.at(head);
      for (let edge = starts[number] ?? 0; edge < (starts[number + 1] ?? 0); edge += 1) {
        const parent = before[edge] ?? 0;
        if (reaches[parent] === 0) {
          reaches[parent] = 1;
          queue.push(parent);
        }
      }
    }
    const stuck = reaches.indexOf(0);
    return stuck === -1
      ? undefined
      : { message: `${message} (${count - queue.length} such worlds)`, trace: this.#trace(stuck) };
  }

  #expand(world: World, from: number, next: World[]): Finding | undefined {
    const { listMoves, applyMove } = this.#space;
    for (const move of listMoves(world)) {
      let after: World;
      try {
        after = applyMove(world, move);
      } catch (error) {
        if (error instanceof Violation) {
          return { message: error.message, trace: [...this.#trace(from), move.description] };
        }
        process.stderr.write([...this.#trace(from), move.description].join("\n"));
        throw error;
      }
      this.#movesCount += 1;
      const { number, isNew } = this.#number(after, from);
      if (move.isFair) {
        this.#fairFrom.push(from);
        this.#fairTo.push(number);
      }
      if (isNew) {
        next.push(after);
      }
    }
    return undefined;
  }

  #number(world: World, parent: number): { readonly number: number; readonly isNew: boolean } {
    const result = this.#numbers.add(this.#space.fingerprint(world));
    if (result.isNew) {
      const label = this.#space.label(world);
      this.#parents.push(parent);
      this.#labels.push(label);
      this.labelCounts.set(label, (this.labelCounts.get(label) ?? 0) + 1);
    }
    return result;
  }

  /** Replays the shortest path to a world, of which only the numbers were retained. */
  #trace(to: number): string[] {
    const path: number[] = [];
    for (let number = to; number > 0; number = this.#parents.at(number)) {
      path.unshift(number);
    }
    const { listMoves, applyMove, fingerprint, describe } = this.#space;
    let world = this.#space.start;
    return path.map((target) => {
      for (const move of listMoves(world)) {
        const after = applyMove(world, move);
        if (this.#numbers.add(fingerprint(after)).number === target) {
          world = after;
          return `${move.description}   [${describe(after)}]`;
        }
      }
      throw new Error("a path cannot be replayed: the model is not deterministic");
    });
  }
}
