/**
 * Terminal I/O: results go to standard output, everything else (prompts, progress, warnings) to standard error, so that a pipe
 * gets only results.
 *
 * On a terminal progress is one line that is overwritten; elsewhere each change is a line of its own.
 */
import { createInterface } from "node:readline/promises";
import { type Paint } from "../../../lib/colors.ts";
import { oneLine } from "../../../lib/table.ts";

export type Terminal = {
  readonly paint: Paint;
  /** Colours for text on standard error. */
  readonly saysPaint: Paint;
  readonly canAsk: boolean;
  print(lines: readonly string[]): void;
  /** Writes the content unchanged, for a file that is piped on. */
  write(content: string | Buffer): Promise<void>;
  say(line: string): void;
  /** Shows a progress line. Repeating the same text has no effect. */
  showProgress(line: string): void;
  /** Enters raw mode and passes on every key, including ^C. Returns a function that restores line mode. */
  takeKeys(take: (keys: Buffer) => void): () => void;
  /** Resolves with the trimmed response, or undefined at the end of input. */
  ask(question: string, signal: AbortSignal): Promise<string | undefined>;
};

export type Streams = {
  readonly input: NodeJS.ReadStream;
  readonly output: NodeJS.WriteStream;
  readonly errors: NodeJS.WriteStream;
};

export function openTerminal({ input, output, errors }: Streams, paints: readonly [Paint, Paint]): Terminal {
  const overwrites = errors.isTTY;
  let progress = "";
  const clearProgress = (): void => {
    if (progress !== "" && overwrites) {
      errors.write("\r\u001b[K");
    }
    progress = "";
  };
  return {
    paint: paints[0],
    saysPaint: paints[1],
    canAsk: input.isTTY,
    print: (lines) => {
      clearProgress();
      output.write(lines.map((line) => `${line}\n`).join(""));
    },
    write: (content) =>
      new Promise((resolve, reject) => {
        output.write(content, (error) => {
          if (error === undefined || error === null) {
            resolve();
          } else {
            reject(error);
          }
        });
      }),
    say: (line) => {
      clearProgress();
      errors.write(`${line}\n`);
    },
    showProgress: (line) => {
      const shown = overwrites ? oneLine(line).slice(0, Math.max(20, errors.columns - 1)) : oneLine(line);
      if (shown !== progress) {
        errors.write(overwrites ? `\r\u001b[K${shown}` : `${shown}\n`);
        progress = shown;
      }
    },
    takeKeys: (take) => {
      clearProgress();
      return takeKeysOf(input, take);
    },
    ask: async (question, signal) => {
      clearProgress();
      const lines = createInterface({ input, output: errors, terminal: false });
      try {
        errors.write(`${question} `);
        const answer = await Promise.race([
          lines.question("", { signal }),
          new Promise<undefined>((resolve) => {
            lines.once("close", () => {
              resolve(undefined);
            });
          }),
        ]);
        return answer?.trim();
      } finally {
        lines.close();
      }
    },
  };
}

function takeKeysOf(input: NodeJS.ReadStream, take: (keys: Buffer) => void): () => void {
  const setRaw = (isRaw: boolean): void => {
    if (input.isTTY) {
      input.setRawMode(isRaw);
    }
  };
  setRaw(true);
  input.on("data", take);
  return () => {
    input.off("data", take);
    input.pause();
    setRaw(false);
  };
}
