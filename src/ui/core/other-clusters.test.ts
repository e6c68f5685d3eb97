import { expect, test } from "@jest/globals";
import type { ConsoleClusters } from "../api/console-protocol.ts";
import { listOtherClusters } from "./other-clusters.ts";

const buildClusters = (signsInWith: ConsoleClusters["signsInWith"]): ConsoleClusters => ({
  signsInWith,
  clusters: Array.from({ length: 40 }, (_none, index) => ({ name: `c${index}`, isSignedIn: index !== 2 })),
  current: "c0",
  systemNamespace: "twinrun",
});

const listWatched = (signsInWith: ConsoleClusters["signsInWith"], opened: readonly string[]): string =>
  listOtherClusters(buildClusters(signsInWith), "c0", opened)
    .flatMap(({ name, tag }) => (tag === "watched" ? [name] : []))
    .join(" ");

test("of the contexts of a kubeconfig only those are watched that the user has opened", () => {
  expect(listWatched("address", [])).toBe("");
  expect(listWatched("address", ["c0", "c30", "gone"])).toBe("c30");
});

test("up to eight clusters with a session are watched automatically, and an opened one takes priority", () => {
  expect(listWatched("token", ["c2"])).toBe("c1 c3 c4 c5 c6 c7 c8 c9");
  expect(listWatched("token", ["c30"])).toBe("c1 c3 c4 c5 c6 c7 c8 c30");
  expect(listOtherClusters(buildClusters("token"), "c0", [])[1]).toEqual({ name: "c2", tag: "signedOut" });
});
