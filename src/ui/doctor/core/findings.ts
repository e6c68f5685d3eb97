/** The findings of doctor: one line for each check with its remedy, in groups, and how they are shown. */
import type { Known } from "../../../lib/known.ts";
import { oneLine } from "../../../lib/table.ts";
import type { Palette } from "../../../lib/colors.ts";

/**
 * ok: passed. note: informational. warning: works, but is degraded. failure: protection or failover does not work until
 * it is fixed. unknown: could not be checked.
 */
export type Level = "ok" | "note" | "warning" | "failure" | "unknown";

export type Finding = {
  readonly level: Level;
  /** The check's name, stable, for scripts. */
  readonly check: string;
  readonly message: string;
  readonly remedy?: string;
};

/** All findings about one thing: the cluster, a node, a ProtectedVM. */
export type FindingGroup = {
  readonly subject: string;
  readonly findings: readonly Finding[];
  /** Passed checks are listed too, in every output format. */
  readonly showsAll?: true;
};

export const ok = (check: string, message: string): Finding => ({ level: "ok", check, message });
export const note = (check: string, message: string): Finding => ({ level: "note", check, message });
export const warning = (check: string, message: string, remedy: string): Finding => ({
  level: "warning",
  check,
  message,
  remedy,
});
export const failure = (check: string, message: string, remedy: string): Finding => ({
  level: "failure",
  check,
  message,
  remedy,
});

/** Builds the finding for a fact that is absent or could not be read. */
export function unknownFinding(
  check: string,
  fact: Exclude<Known<unknown>, { tag: "known" }>,
  subject: string,
): Finding {
  return fact.tag === "absent"
    ? { level: "unknown", check, message: `there is no ${subject}` }
    : {
        level: "unknown",
        check,
        message: `${subject}: ${fact.why}`,
        ...(fact.isDenied === true && { remedy: "retry as a user with permission to read it" }),
      };
}

export type Counts = Readonly<Record<Level, number>>;

export function countFindings(groups: readonly FindingGroup[]): Counts {
  const findings = groups.flatMap((group) => group.findings);
  const count = (level: Level): number => findings.filter((finding) => finding.level === level).length;
  return {
    ok: count("ok"),
    note: count("note"),
    warning: count("warning"),
    failure: count("failure"),
    unknown: count("unknown"),
  };
}

export const hasFailure = (groups: readonly FindingGroup[]): boolean => countFindings(groups).failure > 0;

const WORST_FIRST: readonly Level[] = ["failure", "warning", "unknown", "note", "ok"];
const rank = ({ level }: Finding): number => WORST_FIRST.indexOf(level);

/** The worst first; equals keep their order. */
export const sortFindings = (findings: readonly Finding[]): readonly Finding[] =>
  findings.toSorted((one, other) => rank(one) - rank(other));

/** Sorts groups by the worst finding of each, the worst first. */
export function sortGroups(groups: readonly FindingGroup[]): readonly FindingGroup[] {
  const worst = ({ findings }: FindingGroup): number => Math.min(WORST_FIRST.length, ...findings.map(rank));
  return groups.toSorted((one, other) => worst(one) - worst(other));
}

const LEVEL_STYLES: Readonly<Record<Level, { readonly label: string; readonly paint: keyof Palette }>> = {
  ok: { label: "ok", paint: "good" },
  note: { label: "note", paint: "faint" },
  warning: { label: "WARN", paint: "doubtful" },
  failure: { label: "FAIL", paint: "bad" },
  unknown: { label: "?", paint: "doubtful" },
};

/** Formats the groups and the totals. Passed checks are only counted, unless `showsAll` is set. */
export function formatFindings(groups: readonly FindingGroup[], paint: Palette, showsAll: boolean): readonly string[] {
  return [
    ...groups.flatMap((group) => [...formatGroup(group, paint, group.showsAll ?? showsAll), ""]),
    formatFindingTotals(countFindings(groups), paint),
  ];
}

function formatGroup({ subject, findings }: FindingGroup, paint: Palette, showsAll: boolean): readonly string[] {
  const listed = showsAll ? findings : findings.filter(({ level }) => level !== "ok");
  const okCount = findings.length - listed.length;
  const rest =
    okCount === 0 ? [] : [`  ${paint.good("ok".padEnd(5))} ${okCount} ${okCount === 1 ? "check" : "checks"}`];
  return [paint.strong(subject), ...listed.flatMap((finding) => formatFinding(finding, paint)), ...rest];
}

/** The message, and below it what to do. */
export function formatFinding({ level, check, message, remedy }: Finding, paint: Palette): readonly string[] {
  const { label, paint: colour } = LEVEL_STYLES[level];
  const lines = [`  ${paint[colour](label.padEnd(5))} ${check}: ${oneLine(message)}`];
  return remedy === undefined ? lines : [...lines, `        -> ${oneLine(remedy)}`];
}

/** Formats the totals of the findings, such as `12 ok, 1 to fix`. */
export function formatFindingTotals(counts: Counts, paint: Palette): string {
  const parts = [
    `${counts.ok} ok`,
    ...(counts.note > 0 ? [`${counts.note} to note`] : []),
    ...(counts.warning > 0 ? [paint.doubtful(`${counts.warning} to review`)] : []),
    ...(counts.unknown > 0 ? [paint.doubtful(`${counts.unknown} unknown`)] : []),
    ...(counts.failure > 0 ? [paint.bad(`${counts.failure} to fix`)] : []),
  ];
  return parts.join(", ");
}

/** Stable, for scripts: `findings` is one list with the subject in each. */
export function encodeReport(groups: readonly FindingGroup[]): unknown {
  return {
    healthy: !hasFailure(groups),
    counts: countFindings(groups),
    findings: groups.flatMap(({ subject, findings }) => findings.map((finding) => ({ subject, ...finding }))),
  };
}
