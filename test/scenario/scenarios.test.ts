/**
 * Operator scenarios: directories with commands and the expected timeline. UPDATE=1 regenerates the timelines; review
 * their diff like code.
 *
 * Each scenario runs twice. The second time, the operator crashes after every action, and the final state must be the same.
 */
import { existsSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, test } from "@jest/globals";
import { OperatorScenario } from "./scenario.ts";

const directory = import.meta.dirname;
const names = readdirSync(directory).filter((name) => existsSync(join(directory, name, "commands")));

async function runScenario(scenario: OperatorScenario, commands: string): Promise<OperatorScenario> {
  await scenario.run(commands);
  return scenario;
}

describe.each(names)("%s", (name) => {
  const commands = readFileSync(join(directory, name, "commands"), "utf8");
  const expectedPath = join(directory, name, "timeline.txt");
  let baseline: Promise<OperatorScenario> | undefined;
  /** Both tests share one run without crashes. */
  const runWithoutCrashes = (): Promise<OperatorScenario> =>
    (baseline ??= runScenario(new OperatorScenario(), commands));

  test("matches its timeline", async () => {
    const scenario = await runWithoutCrashes();
    const timeline = `${scenario.lines.join("\n")}\n`;
    if (process.env["UPDATE"] === "1") {
      writeFileSync(expectedPath, timeline);
    }
    expect(timeline).toBe(readFileSync(expectedPath, "utf8"));
  });

  test("ends the same with an operator that dies after every action", async () => {
    const withoutCrashes = await runWithoutCrashes();
    const withCrashes = await runScenario(new OperatorScenario(true), commands);
    expect(withCrashes.names()).toEqual(withoutCrashes.names());
    expect(withCrashes.finalStates()).toEqual(withoutCrashes.finalStates());
  });
});
