/**
 * Guests on their way into their first protection. No engine runs such a guest, so the agents of both sides tell that they stand by;
 * only the operator knows that an ordinary instance runs it.
 */
import { type ToldMigration, type WatchdogReport } from "../../api/watchdog-report.ts";
// With `import { type }` Node would load the module, and the watchdog would keep the schemas of custom resources in its memory.
import type { PairLike } from "../../../cluster/core/objects/pair-brief.ts";
import { type Notice } from "./problem.ts";
import { type WatchedNode } from "./watched-nodes.ts";

/** Undefined for a guest that no ordinary instance has: it is not being migrated, it has moved, or that instance has ended. */
export function findToldMigration({ metadata, spec, status }: PairLike): ToldMigration | undefined {
  const order = spec?.liveProtection;
  if (order === undefined) {
    return undefined;
  }
  const sides = status?.sides ?? [];
  const reports = sides.flatMap(({ node, liveProtection: report }) =>
    report?.attempt === order.attempt ? [{ ...report, node }] : [],
  );
  const isOver = reports.some(({ phase, reason }) => phase === "Moved" || reason === "SourceNotFound");
  if (isOver || sides.some(({ role }) => role === "primary")) {
    return undefined;
  }
  const hasStayed = reports.some(({ node, phase }) => node === order.sourceNode && phase === "Stayed");
  const isStill = !hasStayed && reports.some(({ phase }) => phase === "Switch");
  return { guest: metadata.name, node: order.sourceNode, isStill, maxPauseMs: order.maxPauseMs };
}

/** Counts each guest that its ordinary instance runs among those that run alone on that node. */
export function countMigrating(
  nodes: readonly WatchedNode[],
  operator: WatchdogReport | undefined,
): readonly WatchedNode[] {
  const running = operator?.migrations?.filter(({ isStill }) => !isStill) ?? [];
  return nodes.map((node) => {
    const { name, news } = node;
    const own = running.flatMap((each) => (each.node === name ? [each.guest] : []));
    if (news === undefined || own.length === 0) {
      return node;
    }
    const standsBy = news.standsBy.filter((guest) => !own.includes(guest));
    return { ...node, news: { ...news, standsBy, runsAlone: [...news.runsAlone, ...own] } };
  });
}

export const sayStill = ({ guest, node }: ToldMigration): Notice => ({
  users: "1 guest is down.",
  failed: `${guest} stands still on its way from ${node} into protection`,
  done: "it is kept as it was, until it is certain which of its two nodes may run it",
  remedy: "see what the switch waits for, and what you can do: kubectl twinrun describe",
  details: [],
});
