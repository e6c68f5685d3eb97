/**
 * Terminal I/O: results go to standard output, everything else (prompts, progress, warnings) to standard error, so that a pipe
 * gets only results.
 *
 * On a terminal progress is one line that is overwritten; elsewhere each change is a line of its own.
 */
import { createInterface } from "node:readline/promises";
import type { Palette } from "../../../lib/colors.ts";
import { oneLine } from "../../../lib/table.ts";

export type Terminal = {
  readonly paint: Palette;
  /** Colours for text on standard error. */
  readonly stderrPaint: Palette;
  readonly isInteractive: boolean;
  print(lines: readonly string[]): void;
  /** Writes the content unchanged, for a file that is piped on. */
  write(content: string | Buffer): Promise<void>;
  log(line: string): void;
  /** Shows a progress line. Repeating the same text has no effect. */
  showProgress(line: string): void;
  /** Enters raw mode and passes on every key, including ^C. Returns a function that restores line mode. */
  captureKeys(onKeys: (keys: Buffer) => void): () => void;
  /** Resolves with the trimmed response, or undefined at the end of input. */
  prompt(text: string, signal: AbortSignal): Promise<string | undefined>;
};

export type Streams = {
  readonly input: NodeJS.ReadStream;
  readonly output: NodeJS.WriteStream;
  readonly errors: NodeJS.WriteStream;
};

export function openTerminal({ input, output, errors }: Streams, paints: readonly [Palette, Palette]): Terminal {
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
    stderrPaint: paints[1],
    isInteractive: input.isTTY,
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
    log: (line) => {
      clearProgress();
      errors.write(`${line}\n`);
    },
    showProgress: (line) => {
      const text = overwrites ? oneLine(line).slice(0, Math.max(20, errors.columns - 1)) : oneLine(line);
      if (text !== progress) {
        errors.write(overwrites ? `\r\u001b[K${text}` : `${text}\n`);
        progress = text;
      }
    },
    captureKeys: (onKeys) => {
      clearProgress();
      return captureRawInput(input, onKeys);
    },
    prompt: async (text, signal) => {
      clearProgress();
      const lines = createInterface({ input, output: errors, terminal: false });
      try {
        errors.write(`${text} `);
        const response = await Promise.race([
          lines.question("", { signal }),
          new Promise<undefined>((resolve) => {
            lines.once("close", () => resolve(undefined));
          }),
        ]);
        return response?.trim();
      } finally {
        lines.close();
      }
    },
  };
}

function captureRawInput(input: NodeJS.ReadStream, onKeys: (keys: Buffer) => void): () => void {
  const setRaw = (isRaw: boolean): void => {
    if (input.isTTY) {
      input.setRawMode(isRaw);
    }
  };
  setRaw(true);
  input.on("data", onKeys);
  return () => {
    input.off("data", onKeys);
    input.pause();
    setRaw(false);
  };
}
