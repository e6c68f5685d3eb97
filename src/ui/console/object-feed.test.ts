import { afterEach, expect, jest, test } from "@jest/globals";
import type { Cluster } from "../../platform/kube/cluster.ts";
import { timedOut } from "../../platform/kube/kube-failure.ts";
import { kindOf } from "../../platform/kube/kube-object.ts";
import { ListLimiter } from "./list-limiter.ts";
import { feedObjects } from "./object-feed.ts";

afterEach(() => {
  jest.restoreAllMocks();
});

test("an idle watch is not reported as an outage, and is restarted without delay", async () => {
  let nowMs = 0;
  jest.spyOn(performance, "now").mockImplementation(() => nowMs);
  const stopping = new AbortController();
  const tags: string[] = [];
  const watch: Cluster["watch"] = async (_kind, { timeoutSeconds, idleTimeoutMs }) => {
    nowMs += Math.min(1_000 * timeoutSeconds, idleTimeoutMs);
    if (nowMs > 3_600_000) {
      stopping.abort();
    }
    if (idleTimeoutMs < 1_000 * timeoutSeconds) {
      stopping.abort();
      throw timedOut("the watch", idleTimeoutMs);
    }
  };
  await feedObjects({
    cluster: { listPages: async () => "1", watch },
    kind: kindOf("events.k8s.io/v1", "Event"),
    scope: {},
    id: 1,
    signal: stopping.signal,
    send: ({ tag }) => tags.push(tag),
    backlog: { isBehind: false, whenCaughtUp: async () => undefined },
    limiter: new ListLimiter(),
  });
  expect([tags, nowMs > 3_600_000]).toEqual([["listed"], true]);
});
