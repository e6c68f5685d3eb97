/** Layers are written as in "1:3<2", which is layer 3 of disk 1 over layer 2. */
import { describe, expect, test } from "@jest/globals";
import { failureWith } from "../../../../test/fixtures/messages.ts";
import { arrangeLayers, planMerge } from "./layer-chains.ts";
import { layerFile } from "./layer-file.ts";

const file = (name: string): string => {
  const [chain, number] = name.split(":").map(Number);
  return layerFile(chain ?? 0, number ?? 0);
};
const layersOf = (...names: string[]): ReadonlyMap<string, string | null> =>
  new Map(
    names.map((name) => {
      const [own = "", below] = name.split("<");
      return [file(own), below === undefined ? null : file(`${own.split(":")[0] ?? ""}:${below}`)];
    }),
  );
const pointsOf = (...points: string[][]): string[][] => points.map((names) => names.map(file));

describe("after a kill the layers are found as", () => {
  const chainsOf = (...found: Parameters<typeof arrangeLayers>): unknown => {
    const { chains, moved, garbage } = arrangeLayers(...found);
    return { chains, moved: Object.fromEntries(moved), garbage };
  };

  test("they were left", () => {
    const layers = layersOf("1:1", "1:2<1", "1:3<2", "2:2", "2:3<2");
    expect(chainsOf({ layers, points: pointsOf(["1:1"], ["1:2", "2:2"]), currentChains: [1, 2] })).toEqual({
      chains: [
        { chain: 1, sealed: [file("1:1"), file("1:2")], open: file("1:3") },
        { chain: 2, sealed: [file("2:2")], open: file("2:3") },
      ],
      moved: {},
      garbage: [],
    });
  });

  test("they were before the first point", () => {
    expect(chainsOf({ layers: layersOf("1:1"), points: [], currentChains: [1] })).toMatchObject({
      chains: [{ sealed: [], open: file("1:1") }],
    });
    expect(chainsOf({ layers: layersOf(), points: [], currentChains: [1] })).toMatchObject({
      chains: [{ sealed: [], open: undefined }],
    });
  });

  test("they were before a snapshot that committed no point", () => {
    const layers = layersOf("1:1", "1:2<1", "1:3<2");
    expect(chainsOf({ layers, points: pointsOf(["1:1"]), currentChains: [1] })).toEqual({
      chains: [{ chain: 1, sealed: [file("1:1")], open: file("1:2") }],
      moved: {},
      garbage: [file("1:3")],
    });
  });

  test("a merge left them, whether or not it completed", () => {
    const points = pointsOf(["1:1"], ["1:4"], ["1:5"]);
    const unfinished = layersOf("1:1", "1:2<1", "1:3<2", "1:4<3", "1:5<4", "1:6<5");
    expect(chainsOf({ layers: unfinished, points, currentChains: [1] })).toMatchObject({
      chains: [{ sealed: ["1:1", "1:2", "1:3", "1:4", "1:5"].map(file) }],
      moved: {},
      garbage: [],
    });
    const renamed = layersOf("1:1", "1:2<1", "1:3<2", "1:4<3", "1:5<2", "1:6<5");
    expect(chainsOf({ layers: renamed, points, currentChains: [1] })).toEqual({
      chains: [{ chain: 1, sealed: ["1:1", "1:2", "1:5"].map(file), open: file("1:6") }],
      moved: { [file("1:4")]: file("1:2") },
      garbage: [file("1:3"), file("1:4")],
    });
  });

  test("a removed disk left them: without an open one, and gone with its last point", () => {
    const layers = layersOf("1:1", "1:2<1", "2:2");
    expect(chainsOf({ layers, points: pointsOf(["1:1"]), currentChains: [2] })).toMatchObject({
      chains: [
        { chain: 2, open: file("2:2") },
        { chain: 1, sealed: [file("1:1")], open: undefined },
      ],
      garbage: [file("1:2")],
    });
    expect(chainsOf({ layers, points: [], currentChains: [2] })).toMatchObject({
      garbage: [file("1:1"), file("1:2")],
    });
  });

  test("a missing layer is reported with a remedy", () => {
    const layers = layersOf("1:2<1", "1:3<2");
    expect(() => arrangeLayers({ layers, points: pointsOf(["1:2"]), currentChains: [1] })).toThrow(
      failureWith("StoreUnreadable", "layers/0001-0000000001.qcow2"),
    );
  });
});

describe("layers that no point needs", () => {
  const sealed = ["1:1", "1:2", "1:3", "1:4", "1:5"].map(file);
  const planned = (needed: string[], floor?: string, open: string | undefined = file("1:6")): unknown =>
    planMerge(
      { chain: 1, sealed, open },
      { needed: new Set(needed.map(file)), floor: floor === undefined ? undefined : file(floor) },
    );

  test("are merged into the next point, which is not the newest", () => {
    expect(planned(["1:1", "1:4", "1:5"])).toEqual({
      tag: "merge",
      base: file("1:2"),
      below: file("1:1"),
      merged: [file("1:3"), file("1:4")],
      top: file("1:4"),
      above: file("1:5"),
    });
    expect(planned(["1:1", "1:5"])).toBeUndefined();
    expect(planned(["1:1", "1:2", "1:3", "1:4", "1:5"])).toBeUndefined();
  });

  test("stay below a layer that is being read", () => {
    expect(planned(["1:3", "1:5"], "1:3")).toBeUndefined();
    expect(planned(["1:2", "1:4", "1:5"], "1:2")).toMatchObject({ base: file("1:3"), top: file("1:4") });
  });

  test("are removed when they are the newest of a disk that is gone", () => {
    const plan = planMerge({ chain: 1, sealed, open: undefined }, { needed: new Set([file("1:1")]), floor: undefined });
    expect(plan).toEqual({ tag: "drop", files: sealed.slice(1) });
  });
});
