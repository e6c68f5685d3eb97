/** Fails when the product gains a KubeVirt or CDI route that routes.ts does not list. */
import { expect, test } from "@jest/globals";
import { globSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { kindOf } from "../../src/platform/kube/kube-object.ts";
import { repositoryRoot } from "./commands.ts";
import { calledRoutes } from "./routes.ts";

/** The lab's run fails if one of these is called. */
const onlyGranted = [
  "create cdi.kubevirt.io/datavolumes/source", // CDI checks this permission, which is not a route.
  "update cdi.kubevirt.io/datavolumes",
  "update kubevirt.io/virtualmachineinstances",
  "update kubevirt.io/virtualmachines",
];

const listMatches = (files: string, pattern: RegExp): readonly RegExpExecArray[] =>
  globSync(join(repositoryRoot, files))
    .filter((path) => !path.endsWith(".test.ts"))
    .flatMap((path) => [...readFileSync(path, "utf8").matchAll(pattern)]);

const listWords = (text = ""): readonly string[] => text.match(/[\w*][\w/-]*/g) ?? [];

test("the chart grants exactly the listed routes, to its programs and to users", () => {
  const rule = /apiGroups: \[(\S*kubevirt\.io)\]\s+resources:([^:]+)verbs: \[(.*)\]/g;
  const granted = listMatches("charts/twinrun/templates/**/*.yaml", rule).flatMap(([, group = "", resources, verbs]) =>
    listWords(resources).flatMap((resource) => listWords(verbs).map((verb) => `${verb} ${group}/${resource}`)),
  );
  expect(new Set(granted)).toEqual(new Set([...calledRoutes, ...onlyGranted]));
});

test("the source uses exactly the listed kinds, also where it has a user's permissions", () => {
  const used = listMatches("src/**/*.ts", /kindOf\("((\S*kubevirt\.io)\/\w+)", "(\w+)"\)/g).map(
    ([, apiVersion = "", group = "", kind = ""]) => `${group}/${kindOf(apiVersion, kind).plural}`,
  );
  const listed = calledRoutes
    .map((route) => route.replace(/^\w+ /, ""))
    .filter((each) => !each.startsWith("subresources."));
  expect(new Set(used)).toEqual(new Set(listed));
});
