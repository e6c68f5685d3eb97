import { afterEach, expect, jest, test } from "@jest/globals";
import { plainPalette } from "../../../lib/colors.ts";
import type { PodScope } from "../../doctor/pod-facts.ts";
import { PodWatch } from "./pod-watch.ts";
import type { Session } from "./session.ts";

afterEach(() => {
  jest.restoreAllMocks();
});

const STATES = {
  creating: { state: { waiting: { reason: "ContainerCreating" } } },
  crashing: { restartCount: 3, state: { terminated: { exitCode: 1 } } },
  starting: { restartCount: 3, state: { running: {} } },
};

/** Takes the state of one pod by second, and returns what the command prints. */
async function watchPod(timeline: Readonly<Record<number, keyof typeof STATES>>): Promise<readonly string[]> {
  const lines: string[] = [];
  const session = {
    invocation: { numbers: new Map([["timeout", 600_000]]) },
    cluster: { list: () => Promise.resolve({ items: [] }), readText: () => Promise.resolve("last line\n") },
    terminal: { stderrPaint: plainPalette, log: (line: string) => lines.push(`${performance.now() / 1_000}:${line}`) },
  };
  const watch = new PodWatch(session as unknown as Session, "Fix it.");
  for (const [second, state] of Object.entries(timeline)) {
    jest.spyOn(performance, "now").mockReturnValue(Number(second) * 1_000);
    const status = { phase: "Pending", containerStatuses: [{ name: "etcd", ...STATES[state] }] };
    const pod = { kind: "Pod", metadata: { namespace: "a", name: "b" }, spec: { nodeName: "c" }, status };
    await watch
      .check({ namespace: "a", controllers: [], pods: [pod] } as unknown as PodScope)
      .catch((error: unknown) => lines.push(`${second}: ${String(error)}`));
  }
  return lines;
}

test("a crash loop ends the wait, although its container runs in between", async () => {
  expect(await watchPod({ 0: "crashing", 40: "starting", 74: "crashing", 76: "crashing" })).toEqual([
    expect.stringMatching(/^76: +WARN +Pods: Pod a\/b on c fails/),
    expect.stringMatching(/^76: .*Pod a\/b on c fails .*: last line\nFix it[.]$/),
  ]);
});

test("a slow pod is named once, and its time does not count against its early restarts", async () => {
  expect(await watchPod({ 0: "creating", 80: "creating", 300: "creating", 301: "crashing", 400: "starting" })).toEqual([
    expect.stringMatching(/^80: +note +Pods: Pod a\/b on c has not started/),
    expect.stringMatching(/^400: +note .* is not ready: last line/),
  ]);
});
