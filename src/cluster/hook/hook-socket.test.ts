import { expect, test } from "@jest/globals";
import { planHookSocket } from "./hook-socket.ts";

test("[hook-socket-name] a hook behind other sidecars opens its socket after theirs, and under a name of its own", () => {
  expect(planHookSocket("hook-sidecar-0")).toEqual({ name: "twinrun-hook-sidecar-0.sock", opensAfterMs: 0 });
  const second = planHookSocket("hook-sidecar-1");
  expect(second.name).toBe("twinrun-hook-sidecar-1.sock");
  expect(second.opensAfterMs).toBeGreaterThanOrEqual(1_000);
});

test("a hook without a container name waits as if there were others", () => {
  const { opensAfterMs } = planHookSocket("hook-sidecar-1");
  expect(planHookSocket(undefined)).toEqual({ name: "twinrun.sock", opensAfterMs });
});
