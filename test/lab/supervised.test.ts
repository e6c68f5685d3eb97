import { EventEmitter } from "node:events";
import { afterEach, expect, jest, test } from "@jest/globals";
import type { Lab } from "./hosts.ts";
import { Supervised } from "./supervised.ts";

afterEach(() => {
  jest.useRealTimers();
});

test("a process that is started while its restart is due runs once", () => {
  jest.useFakeTimers();
  const child = new EventEmitter();
  const lab = { isDestroyed: false, isPoweredOn: () => true, spawn: () => child } as unknown as Lab;
  const supervised = new Supervised({ lab, host: "q", command: [], logPath: "/dev/null" });
  supervised.start();
  child.emit("exit");
  supervised.start();
  jest.runAllTimers();
  expect(supervised.startsCount).toBe(2);
});
