/** Tests that build on each other. After a failure the others fail at once, instead of waiting for their timeouts. */
import { test } from "@jest/globals";
import { assert } from "../../src/lib/assert.ts";
import { log } from "./witness.ts";

/** Returns a replacement for `test`. `onFailure` can collect what explains the failure. */
export function createSteps(onFailure: () => Promise<void>): (title: string, body: () => Promise<void>) => void {
  let hasPassed = true;
  return (title, body) => {
    test(title, async () => {
      log(title);
      assert(hasPassed, "the earlier steps have passed");
      hasPassed = false;
      await body().catch(async (cause: unknown) => {
        await onFailure();
        throw cause;
      });
      hasPassed = true;
    });
  };
}
