/**
 * Replays traces of engines (trace.ts) through the production step function, line by line: traces of a long run do not
 * fit into memory.
 *
 * A file holds the processes of one engine after one another. A process that was killed ends anywhere, at worst in the middle
 * of a line; nothing else may be wrong with a file.
 */
import { step } from "../../src/replication/core/side.ts";
import type { Side, SideEvent, Step } from "../../src/replication/core/side-state.ts";
import { parseTraceLine, type TraceEvent } from "../../src/replication/core/trace.ts";

export type TraceStep = { readonly event: SideEvent; readonly before: Side } & Step;
export type StepFunction = (side: Side, event: SideEvent) => Step;

/** Observer of each engine process's trace; `where` is the file and line of its header. */
export type ReplayObserver = {
  readonly onStart: (first: Side, where: string) => void;
  readonly parseLine: (step: TraceStep, where: string) => void;
  readonly onEnd: (last: Side, where: string) => void;
  readonly report: (problem: string) => void;
};

type ProcessReplay = { readonly where: string; side: Side; events: number; differs: boolean };

const HEAD_START = '{"trace":';
const LINE_STARTS = [HEAD_START, '{"atMs":'];

export class FileReplay {
  readonly #name: string;
  readonly #observer: ReplayObserver;
  readonly #step: StepFunction;
  #current: ProcessReplay | undefined;
  #line = 0;

  constructor(name: string, observer: ReplayObserver, stepWith: StepFunction = step) {
    this.#name = name;
    this.#observer = observer;
    this.#step = stepWith;
  }

  /** Adds a terminated line. If a killed process left no line feed, the next header is on the same line. */
  addLine(row: string): void {
    this.#line += 1;
    const headAt = row.indexOf(HEAD_START, 1);
    if (headAt > 0 && !isCompleteJson(row)) {
      this.#parseLine(row.slice(0, headAt), true);
      this.#parseLine(row.slice(headAt), false);
    } else {
      this.#parseLine(row, false);
    }
  }

  /** `rest` is the text after the last line feed. */
  finish(rest: string): void {
    this.#line += 1;
    if (rest !== "") {
      this.#parseLine(rest, true);
    }
    this.#endProcess();
  }

  #parseLine(line: string, mayBeTruncated: boolean): void {
    try {
      const parsed = parseTraceLine(line);
      if (parsed.tag === "head") {
        this.#endProcess();
        this.#current = { where: `${this.#name}:${this.#line}`, side: parsed.side, events: 0, differs: false };
        this.#observer.onStart(parsed.side, this.#current.where);
      } else {
        this.#replay(parsed);
      }
    } catch (error) {
      if (!mayBeTruncated || !isStartOfLine(line)) {
        this.#report(error instanceof Error ? error.message : String(error));
      }
    }
  }

  #replay(recorded: TraceEvent): void {
    const current = this.#current;
    if (current === undefined) {
      this.#report("an event before the head of its process");
      return;
    }
    if (current.differs) {
      return; // What follows the first difference differs as well.
    }
    const before = current.side;
    const { event } = recorded;
    const stepped = this.#step(before, event);
    current.side = stepped.side;
    current.events += 1;
    const difference = compareStep(recorded, stepped);
    if (difference !== undefined) {
      current.differs = true;
      this.#report(`${event.tag} in ${before.state.tag}: ${difference}`);
    }
    this.#observer.parseLine({ event, before, ...stepped }, current.where);
  }

  #endProcess(): void {
    if (this.#current !== undefined) {
      this.#observer.onEnd(this.#current.side, this.#current.where);
      this.#current = undefined;
    }
  }

  #report(problem: string): void {
    this.#observer.report(`${this.#name}:${this.#line}: ${problem}`);
  }
}

function isCompleteJson(text: string): boolean {
  try {
    JSON.parse(text);
    return true;
  } catch {
    return false;
  }
}

/** Returns true if an unparsable line may be truncated: it is not JSON, but has a valid prefix. */
function isStartOfLine(line: string): boolean {
  return !isCompleteJson(line) && LINE_STARTS.some((start) => line.startsWith(start) || start.startsWith(line));
}

function compareStep(recorded: TraceEvent, { side, effects }: Step): string | undefined {
  const replayed = { state: side.state.tag, epoch: side.epoch, effects: effects.map(({ tag }) => tag).join(" ") };
  const wrote = { state: recorded.state, epoch: recorded.epoch, effects: recorded.effects.join(" ") };
  const key = (["state", "epoch", "effects"] as const).find((name) => replayed[name] !== wrote[name]);
  return key === undefined ? undefined : `the engine wrote ${key} "${wrote[key]}", replayed it is "${replayed[key]}"`;
}
