/**
 * Layout of the service map, in pixels. Callers are placed above their dependencies.
 *
 * Rows of boxes alternate with rows of labels. A line has a place of its own in every row that it passes, so that it crosses no box
 * and no label hides another. The edge that closes a cycle is laid out like any other, and points upwards.
 */
import { listMapRows, type MapNode, type ServiceMap } from "./service-map.ts";

export const MAP_BOX = { width: 156, height: 60 } as const;
const LABEL = { width: 68, height: 22 } as const;
const PASSING_WIDTH = 8;
const GAP = { x: 12, y: 26 } as const;
/** Minimum distance between a line's end and a box's corner. */
const INSET = 18;
/** Larger maps are unreadable. */
const BOXES_MAX = 40;

export type MapPoint = { readonly x: number; readonly y: number };

export type MapLine = {
  readonly from: MapNode;
  readonly to: MapNode;
  readonly latencyMs: number | undefined;
  /** From the caller to its dependency. */
  readonly points: readonly MapPoint[];
  /** The middle of the label. */
  readonly label: MapPoint;
};

export type MapDrawing = {
  readonly width: number;
  readonly height: number;
  /** Row by row, each with its upper left corner. */
  readonly boxes: readonly (MapPoint & { readonly node: MapNode })[];
  readonly lines: readonly MapLine[];
};

/** Splits the map into connected components, worst first. */
export function splitMap(map: ServiceMap): readonly ServiceMap[] {
  const parts = new Map([...map.keys()].map((key) => [key, [key]]));
  for (const { key, edges } of map.values()) {
    for (const { to } of edges) {
      const [smaller = [], larger = []] = [parts.get(key), parts.get(to)].sort(
        (one = [], other = []) => one.length - other.length,
      );
      for (const each of smaller === larger ? [] : smaller) {
        larger.push(each);
        parts.set(each, larger);
      }
    }
  }
  return [...Map.groupBy(map, ([key]) => parts.get(key)).values()].map((entries) => new Map(entries));
}

/** A box, a label, or space for a passing line. `x` is its centre. */
type Slot = { readonly row: number; readonly width: number; readonly above: Slot[]; x: number };
type Edge = Pick<MapLine, "from" | "to" | "latencyMs"> & { readonly isBack: boolean };

/** Undefined if the map is too large to be drawn. */
export function layOutMap(map: ServiceMap): MapDrawing | undefined {
  if (map.size > BOXES_MAX) {
    return undefined;
  }
  const edges = listMapRows(map).flatMap(({ node, from, repeats }): Edge[] =>
    from === undefined ? [] : [{ from: from.node, to: node, latencyMs: from.latencyMs, isBack: repeats === "cycle" }],
  );
  const boxes = new Map<MapNode, Slot>();
  const findBox = (node: MapNode): Slot => {
    const callers = boxes.has(node) ? [] : edges.filter(({ to, isBack }) => to === node && !isBack);
    const row = Math.max(0, ...callers.map(({ from }) => findBox(from).row + 2));
    const box = boxes.get(node) ?? { row, width: MAP_BOX.width, above: [], x: 0 };
    boxes.set(node, box);
    return box;
  };
  const routes = edges.map((edge) => {
    const [upper, lower] = edge.isBack
      ? [findBox(edge.to), findBox(edge.from)]
      : [findBox(edge.from), findBox(edge.to)];
    return { edge, upper, lower, waypoints: reserveRoute(upper, lower) };
  });
  const slots = [...boxes.values(), ...routes.flatMap(({ waypoints }) => waypoints)];
  const width = placeSlots(slots);
  return {
    width,
    height: Math.max(...slots.map(bottomOf)),
    boxes: [...boxes]
      .map(([node, box]) => ({ node, x: box.x - box.width / 2, y: topOf(box) }))
      .sort((one, other) => one.y - other.y || one.x - other.x),
    lines: routes.map(traceLine),
  };
}

/** The slots between two boxes, the label first. A box that depends on itself has only the label. */
function reserveRoute(upper: Slot, lower: Slot): readonly [Slot, ...Slot[]] {
  let last: Slot = { row: upper.row + 1, width: LABEL.width, above: [upper], x: 0 };
  const route: [Slot, ...Slot[]] = [last];
  while (last.row + 1 < lower.row) {
    last = { row: last.row + 1, width: PASSING_WIDTH, above: [last], x: 0 };
    route.push(last);
  }
  if (lower !== upper) {
    lower.above.push(last);
  }
  return route;
}

const meanOf = (values: readonly number[]): number =>
  values.reduce((sum, value) => sum + value, 0) / Math.max(1, values.length);

/** Puts each slot of a row as near to its target position as its neighbours allow. */
function placeRow(row: readonly Slot[], targetOf: (slot: Slot) => number): void {
  const targets = row
    .map((slot) => ({ slot, targetX: targetOf(slot) }))
    .sort((one, other) => one.targetX - other.targetX);
  let end = -Infinity;
  for (const { slot, targetX } of targets) {
    slot.x = Math.max(targetX, end + GAP.x + slot.width / 2);
    end = slot.x + slot.width / 2;
  }
  const pushed = Math.round(meanOf(targets.map(({ slot, targetX }) => slot.x - targetX)));
  row.forEach((slot) => (slot.x -= pushed));
}

/**
 * Places slots below their parents, then moves labels above their targets so that a line bends once. Returns the total width.
 */
function placeSlots(slots: readonly Slot[]): number {
  const rows = [...Map.groupBy(slots, (slot) => slot.row)].sort(([one], [other]) => one - other);
  for (const [, row] of rows) {
    placeRow(row, ({ above }) => meanOf(above.map(({ x }) => x)));
  }
  for (const [, row] of rows.filter(([index]) => index % 2 === 1)) {
    placeRow(row, (slot) => (slots.find(({ above }) => above.includes(slot)) ?? slot).x);
  }
  const left = Math.min(...slots.map(({ x, width }) => x - width / 2));
  slots.forEach((slot) => (slot.x -= left));
  return Math.max(...slots.map(({ x, width }) => x + width / 2));
}

const topOf = ({ row }: Slot): number =>
  row * GAP.y + Math.ceil(row / 2) * MAP_BOX.height + Math.floor(row / 2) * LABEL.height;
const bottomOf = (slot: Slot): number => topOf(slot) + (slot.row % 2 === 0 ? MAP_BOX.height : LABEL.height);

type Route = {
  readonly edge: Edge;
  readonly upper: Slot;
  readonly lower: Slot;
  readonly waypoints: readonly [Slot, ...Slot[]];
};

function traceLine({ edge: { isBack, ...edge }, upper, lower, waypoints }: Route): MapLine {
  const [first] = waypoints;
  const label = { x: first.x, y: topOf(first) + LABEL.height / 2 };
  const reach = MAP_BOX.width / 2 - INSET;
  const onBox = (box: Slot, x: number): number => Math.max(box.x - reach, Math.min(box.x + reach, x));
  const leave = (x: number): MapPoint => ({ x: onBox(upper, x), y: bottomOf(upper) });
  if (upper === lower) {
    const [left, right] = [label.x - LABEL.width / 2 + 2, label.x + LABEL.width / 2 - 2];
    return { ...edge, label, points: [leave(left), { x: left, y: label.y }, { x: right, y: label.y }, leave(right)] };
  }
  const points = [
    leave(first.x),
    ...waypoints.flatMap((slot) => [topOf(slot), bottomOf(slot)].map((y) => ({ x: slot.x, y }))),
    { x: onBox(lower, (waypoints.at(-1) ?? first).x), y: topOf(lower) },
  ];
  return { ...edge, label, points: isBack ? points.reverse() : points };
}
