/** Semantic terminal colors, disabled if the output is not a terminal. */

export type Palette = {
  readonly good: (text: string) => string;
  readonly bad: (text: string) => string;
  readonly doubtful: (text: string) => string;
  readonly faint: (text: string) => string;
  readonly strong: (text: string) => string;
};

const identity = (text: string): string => text;
export const plainPalette: Palette = {
  good: identity,
  bad: identity,
  doubtful: identity,
  faint: identity,
  strong: identity,
};

const ansiStyle =
  (code: number): ((text: string) => string) =>
  (text) =>
    `\u001b[${code}m${text}\u001b[0m`;
export const colorPalette: Palette = {
  good: ansiStyle(32),
  bad: ansiStyle(31),
  doubtful: ansiStyle(33),
  faint: ansiStyle(2),
  strong: ansiStyle(1),
};

/** Enables colors only on a terminal that supports them, unless NO_COLOR (no-color.org) is set. */
export function choosePalette(isTerminal: boolean, environment: Readonly<Record<string, string | undefined>>): Palette {
  const isDisabled = (environment["NO_COLOR"] ?? "") !== "" || environment["TERM"] === "dumb";
  return isTerminal && !isDisabled ? colorPalette : plainPalette;
}
