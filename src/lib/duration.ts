/** Parser for durations such as `24h`. */

const UNITS_MS: Readonly<Record<string, number>> = { ms: 1, s: 1_000, m: 60_000, h: 3_600_000, d: 86_400_000 };

/** Milliseconds of `1m30s`, `500ms`, `2h` or a number of seconds; undefined when it is none of these. */
export function parseDuration(text: string): number | undefined {
  if (/^[0-9]+$/.test(text)) {
    return Number(text) * 1_000;
  }
  if (!/^([0-9]+(ms|s|m|h|d))+$/.test(text)) {
    return undefined;
  }
  const parts = [...text.matchAll(/([0-9]+)(ms|s|m|h|d)/g)];
  return parts.reduce((sum, [, count, unit]) => sum + Number(count) * (UNITS_MS[unit ?? ""] ?? 0), 0);
}
