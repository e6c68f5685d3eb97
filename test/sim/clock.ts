/** Virtual clock: an event queue ordered by time, and then by order of scheduling. */

export type ScheduledTask = {
  readonly atMs: number;
  readonly order: number;
  readonly run: () => void;
  isCancelled: boolean;
};

export class Clock {
  #nowMs = 0;
  #order = 0;
  readonly #heap: ScheduledTask[] = [];

  get nowMs(): number {
    return this.#nowMs;
  }

  after(delayMs: number, run: () => void): ScheduledTask {
    this.#order += 1;
    const task = { atMs: this.#nowMs + Math.max(0, delayMs), order: this.#order, run, isCancelled: false };
    this.#push(task);
    return task;
  }

  /** Runs the next task; returns false if there is none. */
  step(): boolean {
    for (let next = this.#pop(); next !== undefined; next = this.#pop()) {
      if (!next.isCancelled) {
        this.#nowMs = next.atMs;
        next.run();
        return true;
      }
    }
    return false;
  }

  #push(task: ScheduledTask): void {
    const heap = this.#heap;
    let index = heap.length;
    heap.push(task);
    while (index > 0) {
      const parentIndex = (index - 1) >> 1;
      const parent = heap[parentIndex] as ScheduledTask;
      if (isBefore(parent, task)) {
        break;
      }
      heap[index] = parent;
      index = parentIndex;
    }
    heap[index] = task;
  }

  #pop(): ScheduledTask | undefined {
    const heap = this.#heap;
    const first = heap[0];
    const last = heap.pop();
    if (first === undefined || last === undefined || heap.length === 0) {
      return first;
    }
    let index = 0;
    for (;;) {
      let childIndex = 2 * index + 1;
      if (childIndex >= heap.length) {
        break;
      }
      if (
        childIndex + 1 < heap.length &&
        isBefore(heap[childIndex + 1] as ScheduledTask, heap[childIndex] as ScheduledTask)
      ) {
        childIndex += 1;
      }
      const child = heap[childIndex] as ScheduledTask;
      if (isBefore(last, child)) {
        break;
      }
      heap[index] = child;
      index = childIndex;
    }
    heap[index] = last;
    return first;
  }
}

function isBefore(one: ScheduledTask, other: ScheduledTask): boolean {
  return one.atMs < other.atMs || (one.atMs === other.atMs && one.order < other.order);
}
