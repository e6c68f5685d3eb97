import { expect, test } from "@jest/globals";
import type { AgentMessage } from "../replication/core/assignment.ts";
import type { TrialPods } from "./core/trial-pods.ts";
import { TrialChecker } from "./trial-checker.ts";

const qemu = { pid: 7, startTime: "1", qmpPath: "", qemuRoot: "", sharedDirectory: "", startedAs: "standby" } as const;

function setUp() {
  const sent: AgentMessage[] = [];
  const createEngine = () => ({ send: (message: AgentMessage) => void sent.push(message) });
  const node = { pods: { namespace: "shop", uids: ["pod-1"] } as TrialPods | undefined, engine: createEngine() };
  const checker = new TrialChecker({
    readPods: () => node.pods,
    findQemu: ({ uids: [pod = ""] }) => Promise.resolve({ qemu, pod }),
    readEngine: () => node.engine,
    onChanged: () => undefined,
  });
  return { sent, node, checker, createEngine };
}

test("checks a trial once, and reports the result only for that trial's pod", async () => {
  const { sent, node, checker } = setUp();
  await checker.poll();
  await checker.poll();
  checker.onResponse({ pid: 7, outcome: "fits", message: "it loads" });
  await checker.poll();
  expect(sent).toEqual([{ tag: "checkCandidate", qemu }]);
  expect(checker.result).toEqual({ pod: "pod-1", outcome: "fits", message: "it loads" });
  node.pods = { namespace: "shop", uids: ["pod-2"] };
  expect(checker.result).toBeUndefined();
  await checker.poll();
  expect(sent).toHaveLength(2);
});

test("repeats a check that had no result, or whose engine was replaced", async () => {
  const { sent, node, checker, createEngine } = setUp();
  await checker.poll();
  checker.onResponse({ pid: 7, outcome: "unknown", message: "no session" });
  await checker.poll();
  node.engine = createEngine();
  await checker.poll();
  expect(sent).toHaveLength(3);
});

test("ignores a response about another QEMU", async () => {
  const { checker } = setUp();
  await checker.poll();
  checker.onResponse({ pid: 8, outcome: "fits", message: "it loads" });
  expect(checker.result).toBeUndefined();
});
