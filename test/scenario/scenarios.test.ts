/**
 * Operator scenarios: directories with commands and the expected timeline. UPDATE=1 regenerates the timelines; review
 * their diff like code.
 *
 * Each scenario runs twice. The second time, the operator crashes after every action, and the final state must be the same.
 */
import { existsSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, test } from "@jest/globals";
import { Story } from "./story.ts";

const directory = import.meta.dirname;
const names = readdirSync(directory).filter((name) => existsSync(join(directory, name, "commands")));

async function tell(story: Story, commands: string): Promise<Story> {
  await story.run(commands);
  return story;
}

describe.each(names)("%s", (name) => {
  const commands = readFileSync(join(directory, name, "commands"), "utf8");
  const expectedPath = join(directory, name, "timeline.txt");
  let told: Promise<Story> | undefined;
  /** Both tests share one run without crashes. */
  const tellCalmly = (): Promise<Story> => (told ??= tell(new Story(), commands));

  test("matches its timeline", async () => {
    const story = await tellCalmly();
    const timeline = `${story.lines.join("\n")}\n`;
    if (process.env["UPDATE"] === "1") {
      writeFileSync(expectedPath, timeline);
    }
    expect(timeline).toBe(readFileSync(expectedPath, "utf8"));
  });

  test("ends the same with an operator that dies after every action", async () => {
    const calm = await tellCalmly();
    const deadly = await tell(new Story(true), commands);
    expect(deadly.names()).toEqual(calm.names());
    expect(deadly.ends()).toEqual(calm.ends());
  });
});
