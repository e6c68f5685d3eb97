import { expect, test } from "@jest/globals";
import { SerialQueue } from "./serial-queue.ts";

test("a task starts when the one before has ended, also by a failure", async () => {
  const queue = new SerialQueue();
  const steps: string[] = [];
  const first = queue.run(async () => {
    await new Promise((resolve) => setTimeout(resolve, 5));
    steps.push("first");
    throw new RangeError();
  });
  const handled = first.catch(() => steps.push("handled"));
  const second = queue.run(() => steps.push("second"));
  await queue.settled;
  expect(steps).toEqual(["first", "handled", "second"]);
  await expect(first).rejects.toBeInstanceOf(RangeError);
  expect([await handled, await second]).toEqual([2, 3]);
});
