import { expect, test } from "@jest/globals";
import { parsePath, type Route, formatRoutePath } from "../../src/ui/web/route.ts";

test("every route survives a round trip through its URL, with any cluster name", () => {
  const cluster = "arn:aws:eks:eu-central-1:1:cluster/shop & co";
  const routes: readonly Route[] = [
    ...(
      [
        "machines",
        "services",
        "nodes",
        "overview",
        "alerts",
        "activity",
        "protect",
        "sites",
        "recovery",
        "recover",
        "create",
        "doctor",
        "vault",
      ] as const
    ).map((tag) => ({ cluster, page: { tag } })),
    ...(["machine", "yaml", "screen", "serial", "points", "change", "check"] as const).map((tag) => ({
      cluster,
      page: { tag, namespace: "shop", name: "web.db" },
    })),
  ];
  expect(routes.map(formatRoutePath).map(parsePath)).toEqual(routes);
  expect(parsePath("/berlin")?.page.tag).toBe("overview");
  expect(parsePath("/")).toBeUndefined();
  expect(parsePath("/berlin/nothing/%zz")).toEqual({ cluster: "berlin", page: { tag: "machines" } });
});
