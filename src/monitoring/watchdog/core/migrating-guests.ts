/**
 * Guests under live protection. No engine runs such a guest yet, so the agents of both sides report it as standing by.
 * Only the operator knows that its original VMI runs it.
 */
import type { ReportedMigration, WatchdogReport } from "../../api/watchdog-report.ts";
// With `import { type }` Node would load the module, and the watchdog would keep the schemas of custom resources in its memory.
import type { PairLike } from "../../../cluster/core/objects/pair-summary.ts";
import type { NotificationText } from "./problem.ts";
import type { WatchedNode } from "./watched-nodes.ts";

/** Undefined if no original VMI has the guest: it is not being migrated, it has moved, or that VMI has ended. */
export function findReportedMigration({ metadata, spec, status }: PairLike): ReportedMigration | undefined {
  const request = spec?.liveProtection;
  if (request === undefined) {
    return undefined;
  }
  const sides = status?.sides ?? [];
  const reports = sides.flatMap(({ node, liveProtection: report }) =>
    report?.attempt === request.attempt ? [{ ...report, node }] : [],
  );
  const isFinished = reports.some(({ phase, reason }) => phase === "Moved" || reason === "SourceNotFound");
  if (isFinished || sides.some(({ role }) => role === "primary")) {
    return undefined;
  }
  const hasStayed = reports.some(({ node, phase }) => node === request.sourceNode && phase === "Stayed");
  const isStill = !hasStayed && reports.some(({ phase }) => phase === "Switch"); // Paused for the cutover.
  return { guest: metadata.name, node: request.sourceNode, isStill, maxPauseMs: request.maxPauseMs };
}

/** Counts each guest that runs in its original VMI as unprotected on that node. */
export function countMigrating(
  nodes: readonly WatchedNode[],
  operator: WatchdogReport | undefined,
): readonly WatchedNode[] {
  const running = operator?.migrations?.filter(({ isStill }) => !isStill) ?? [];
  return nodes.map((node) => {
    const { name, news: report } = node;
    const own = running.flatMap((each) => (each.node === name ? [each.guest] : []));
    if (report === undefined || own.length === 0) {
      return node;
    }
    const standsBy = report.standsBy.filter((guest) => !own.includes(guest));
    return { ...node, news: { ...report, standsBy, runsAlone: [...report.runsAlone, ...own] } };
  });
}

export const buildPausedNotification = ({ guest, node }: ReportedMigration): NotificationText => ({
  users: "1 VM is down.",
  failed: `${guest} is paused in its live protection from ${node}`,
  done: "its state is preserved until it is certain which of its two nodes may run it",
  remedy: "check what the cutover is waiting for, and your options: kubectl twinrun describe",
  details: [],
});
