/** Workflows hold no logic, so all that they do also runs in a checkout. `make lint` runs actionlint on them. */
import { expect, test } from "@jest/globals";
import { parse } from "yaml";
import { expectNone, read, texts } from "../repository.ts";
import { shards } from "../shards.ts";

type Job = {
  readonly with?: { readonly target: string; readonly shard?: string };
  readonly strategy?: { readonly matrix: { readonly shard?: string | readonly string[] } };
  readonly steps?: readonly { readonly run?: string }[];
};
type Workflow = { readonly on: Record<string, unknown>; readonly jobs: Record<string, Job> };

const readWorkflow = (name: string): Workflow => parse(read(`.github/workflows/${name}.yml`).text) as Workflow;
const jobs = texts
  .filter(({ path }) => path.startsWith(".github/workflows/"))
  .flatMap(({ text }) => Object.values((parse(text) as Workflow).jobs));

test("workflows only call make targets that exist", () => {
  const commands = jobs.flatMap(({ steps = [] }) => steps.flatMap(({ run }) => run ?? []));
  expectNone(commands.filter((command) => !/^make \S+( [A-Z_]+="[^"`(]*")*$/.test(command)));
  const targets = [
    ...commands.map((command) => command.split(" ")[1] ?? "").filter((target) => target !== '"$TARGET"'),
    ...jobs.flatMap((job) => job.with?.target ?? []),
  ];
  expect(targets).toEqual(expect.arrayContaining(["lint", "test", "shard", "kind", "release"]));
  const makefile = read("Makefile").text.replaceAll("\\\n", "");
  expectNone(targets.filter((target) => !new RegExp(`^${target}:|^SETUPS :=.* ${target}( |$)`, "m").test(makefile)));
});

test("workflows only name shards that exist", () => {
  const named = jobs
    .flatMap((job) => job.strategy?.matrix.shard ?? job.with?.shard ?? [])
    .filter((name) => !name.startsWith("${{"));
  expect(named).toContain("hosts");
  expectNone(named.filter((name) => !shards.some((shard) => shard.name === name)));
});

test("a pull request runs the shards of .ci/run", () => {
  const { list, shard } = readWorkflow("pull-request").jobs;
  expect(list?.steps).toMatchObject([{ with: { "fetch-depth": 0 } }, { run: 'make github-shards FOR="ci"' }]);
  expect(shard?.strategy?.matrix.shard).toBe("${{ fromJSON(needs.list.outputs.shards) }}");
});

test("no pull request or release can wait for the platform tests", () => {
  expect(Object.keys(readWorkflow("platforms").on)).toEqual(["schedule", "workflow_dispatch"]);
});
