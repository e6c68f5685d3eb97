/** Demo output: a headline for each step, and timestamped progress lines. */
import type { GuestView } from "../lab/cluster.ts";
import type { PairHost } from "../lab/placement.ts";

const isTerminal = process.stdout.isTTY;
const style = (code: string, text: string): string => (isTerminal ? `\u001b[${code}m${text}\u001b[0m` : text);

export class Narrator {
  readonly #startedAtMs = Date.now();
  readonly #steps: { readonly headline: string; readonly atMs: number }[] = [];

  /** The headline of the current step. */
  get step(): string {
    return this.#steps.at(-1)?.headline ?? "the start";
  }

  /** Starts a new step. */
  announce(text: string): void {
    this.#steps.push({ headline: text, atMs: Date.now() });
    this.#print(`\n${this.#clock()} ${style("1;36", `== ${text}`)}`);
  }

  log(text: string): void {
    this.#print(`${this.#clock()} ${text}`);
  }

  warn(text: string): void {
    this.#print(`${this.#clock()} ${style("1;31", text)}`);
  }

  /** Lists the duration of each step, including the current one. */
  listTimes(): readonly (readonly [string, string])[] {
    return this.#steps.map(({ headline, atMs }, index) => {
      const endMs = this.#steps[index + 1]?.atMs ?? Date.now();
      return [headline, `${((endMs - atMs) / 1000).toFixed(1)} s`];
    });
  }

  table(title: string, rows: readonly (readonly [string, string])[]): void {
    const width = Math.max(...rows.map(([name]) => name.length));
    this.#print(`\n${style("1", title)}`);
    for (const [name, value] of rows) {
      this.#print(`  ${name.padEnd(width)}  ${value}`);
    }
  }

  #clock(): string {
    return style("2", `[${((Date.now() - this.#startedAtMs) / 1000).toFixed(1).padStart(6)} s]`);
  }

  #print(line: string): void {
    process.stdout.write(`${line}\n`);
  }
}

export const hostLabel = (host: PairHost | undefined): string => (host === undefined ? "nobody" : host.toUpperCase());

/** Formats one status line: the primary host, sync progress and current overhead. */
export function formatGuestStatus(view: GuestView): string {
  const { name, primary, report } = view;
  const head = `${name.padEnd(8)} on ${hostLabel(primary)}`;
  if (report === undefined) {
    return `${head}: no primary`;
  }
  if (report.state !== "protected") {
    const copied = report.state === "alone" ? "" : `, ${report.syncPercent.toFixed(0)} % copied`;
    return `${head}: ${report.state}, term ${report.term}${copied}`;
  }
  const { checkpoint, addedLatency, lagMs, epoch, term } = report;
  const pause = checkpoint.phases.pause;
  return (
    `${head}: protected, term ${term}, epoch ${epoch}, ${checkpoint.perSecond.toFixed(0)} epochs/s, ` +
    `pause ${(pause?.p50Ms ?? 0).toFixed(1)}/${(pause?.p99Ms ?? 0).toFixed(1)} ms, ${checkpoint.dirtyPagesP50} pages, ` +
    `added ${addedLatency.p50Ms.toFixed(1)}/${addedLatency.p99Ms.toFixed(1)} ms, lag ${lagMs === null ? "-" : `${lagMs.toFixed(0)} ms`}`
  );
}
