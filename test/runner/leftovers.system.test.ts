import { expect, test } from "@jest/globals";
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { listCurrentLeftovers } from "./leftovers.ts";

test.each(["", "_second"])(
  "a namespace of the lab with suffix '%s' is a leftover once its creator is gone",
  async (suffix) => {
    const creator = spawn("sleep", ["60"]);
    const name = `tr${creator.pid?.toString(36)}${suffix}-a`;
    try {
      execFileSync("ip", ["netns", "add", name]);
      expect(listCurrentLeftovers("none")).not.toContain(`network namespace ${name}`);
      creator.kill();
      await once(creator, "exit");
      expect(listCurrentLeftovers("none")).toContain(`network namespace ${name}`);
    } finally {
      creator.kill();
      execFileSync("ip", ["netns", "delete", name]);
    }
  },
);
