import { expect, test } from "@jest/globals";
import * as fc from "fast-check";
import { buildVmView } from "../../../test/fixtures/ui/vm-views.ts";
import { present } from "../../lib/assert.ts";
import { layOutMap, MAP_BOX, type MapDrawing, type MapPoint, splitMap } from "./map-layout.ts";
import { buildServiceMap, type ServiceMap } from "./service-map.ts";

/** Guest N depends on the guests that the Nth list names; those beyond the last list are missing. */
function buildMap(lists: readonly (readonly number[])[]): ServiceMap {
  const vms = lists.map((list, index) =>
    buildVmView({
      name: `g${index}`,
      spec: { monitoring: { dependsOn: list.map((to) => ({ protectedVm: `g${to}` })) } },
    }),
  );
  return buildServiceMap(vms, { nowMs: 0, isComplete: true });
}

const isOn = ({ x, y }: MapPoint, box: MapPoint, margin: number): boolean =>
  x >= box.x - margin &&
  x <= box.x + MAP_BOX.width + margin &&
  y >= box.y - margin &&
  y <= box.y + MAP_BOX.height + margin;

function expectLegible({ boxes, lines, width, height }: MapDrawing): void {
  const countCovered = (places: readonly MapPoint[], apart: number): number =>
    places.filter((one, index) => places.slice(0, index).some(({ x, y }) => y === one.y && Math.abs(x - one.x) < apart))
      .length;
  const touches = (point: MapPoint | undefined, key: string): boolean =>
    boxes.some((box) => box.node.key === key && isOn(present(point, "an end"), box, 0.01));
  const points = lines.flatMap((line) => line.points);
  expect({
    covered:
      countCovered(boxes, MAP_BOX.width) +
      countCovered(
        lines.map(({ label }) => label),
        68,
      ),
    loose: lines.filter((line) => !touches(line.points[0], line.from.key) || !touches(line.points.at(-1), line.to.key)),
    inBoxes: points.filter((point) => boxes.some((box) => isOn(point, box, -1))),
    outside: [...points, ...boxes].filter(({ x, y }) => x < -0.01 || x > width || y < 0 || y > height),
  }).toEqual({ covered: 0, loose: [], inBoxes: [], outside: [] });
}

test("for any graph, each edge is one line between its boxes, and nothing overlaps", async () => {
  await fc.assert(
    fc.property(fc.array(fc.uniqueArray(fc.nat(9), { maxLength: 3 }), { maxLength: 8 }), (lists) => {
      const drawings = splitMap(buildMap(lists)).map((part) => present(layOutMap(part), "a drawing"));
      const drawn = drawings.flatMap(({ lines }) => lines.map(({ from, to }) => `${from.name} ${to.name}`));
      expect(drawn.sort()).toEqual(lists.flatMap((list, from) => list.map((to) => `g${from} g${to}`)).sort());
      drawings.forEach(expectLegible);
    }),
    { seed: 1 },
  );
});

test("guests that have nothing to do with one another are drawn apart, and a huge map is not drawn", () => {
  expect(splitMap(buildMap([[1], [], [3], [4], []])).map(({ size }) => size)).toEqual([2, 3]);
  const chain = buildMap(Array.from({ length: 200 }, (_none, index) => [index + 1]));
  expect(splitMap(chain).map(layOutMap)).toEqual([undefined]);
});
