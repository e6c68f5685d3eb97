import { expect, test } from "@jest/globals";
import { StepQueue, type Steps, runStepsSync, runCooperatively } from "./cooperative-yield.ts";

const calls: string[] = [];

function* count(name: string, steps: number): Steps {
  try {
    for (let step = 1; step <= steps; step += 1) {
      calls.push(`${name}${step}`);
      if (step < steps) {
        yield;
      }
    }
  } finally {
    calls.push(`${name} closed`);
  }
}

const turn = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));
const take = (): string => calls.splice(0).join(" ");

test("yields after each step, and closes cancelled work", async () => {
  const done = runCooperatively(count("a", 3));
  expect(take()).toBe("a1");
  await turn();
  expect(take()).toBe("a2");
  await done;
  expect(take()).toBe("a3 a closed");
  await runCooperatively(count("b", 3), () => true);
  expect(take()).toBe("b1 b closed");
  runStepsSync(count("c", 3));
  expect(take()).toBe("c1 c2 c3 c closed");
});

test("a queue preserves order, starts immediately, and can be drained synchronously", async () => {
  const queue = new StepQueue((error) => {
    throw error;
  });
  queue.add(count("a", 1));
  expect(queue.idle).toBeUndefined();
  queue.add(count("b", 3));
  queue.add(count("c", 1));
  expect(take()).toBe("a1 a closed b1");
  const idle = queue.idle;
  await turn();
  expect(take()).toBe("b2");
  queue.finish();
  expect(take()).toBe("b3 b closed c1 c closed");
  await idle;
  await turn();
  expect(take()).toBe("");
});

test("a failed or cleared queue stops and wakes its waiters", async () => {
  const failures: unknown[] = [];
  const queue = new StepQueue((error) => failures.push(error));
  function* fail(): Steps {
    yield;
    throw new Error("no");
  }
  queue.add(fail());
  queue.add(count("a", 1));
  await queue.idle;
  expect(failures).toEqual([new Error("no")]);
  expect(take()).toBe("");
  queue.add(count("b", 3));
  queue.add(count("c", 1));
  const idle = queue.idle;
  queue.clear();
  await idle;
  await turn();
  expect(take()).toBe("b1 b closed");
});
