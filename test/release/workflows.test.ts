/** Workflows hold no logic, so all that they do also runs in a checkout. `make lint` runs actionlint on them. */
import { expect, test } from "@jest/globals";
import { parse } from "yaml";
import { expectNone, read, texts } from "../repository.ts";

type Job = { readonly with?: { readonly target: string }; readonly steps?: readonly { readonly run?: string }[] };

test("workflows only call make targets that exist", () => {
  const jobs = texts
    .filter(({ path }) => path.startsWith(".github/workflows/"))
    .flatMap(({ text }) => Object.values((parse(text) as { readonly jobs: Record<string, Job> }).jobs));
  const commands = jobs.flatMap(({ steps = [] }) => steps.flatMap(({ run }) => run ?? []));
  expectNone(commands.filter((command) => !/^make \S+( [A-Z_]+="[^"`(]*")*$/.test(command)));
  const targets = [
    ...commands.map((command) => command.split(" ")[1] ?? "").filter((target) => target !== '"$TARGET"'),
    ...jobs.flatMap((job) => job.with?.target ?? []),
  ];
  expect(targets).toEqual(expect.arrayContaining(["lint", "test", "shard", "release"]));
  const makefile = read("Makefile").text.replaceAll("\\\n", "");
  expectNone(targets.filter((target) => !new RegExp(`^${target}:|^SETUPS :=.* ${target}( |$)`, "m").test(makefile)));
});
