/** Streams of a KubeVirt that is slow, or one of whose virt-api pods is on a lost node. */
import { EventEmitter } from "node:events";
import { afterEach, beforeEach, describe, expect, jest, test } from "@jest/globals";
import type { WebSocket } from "ws";
import type { Cluster } from "../../platform/kube/cluster.ts";
import { parseRefusal, timedOut } from "../../platform/kube/kube-failure.ts";
import { silentLog } from "../../platform/telemetry/log.ts";
import type { StreamSide } from "./core/stream-state.ts";
import { GuestStream } from "./guest-stream.ts";
import { openSideStream } from "./side-stream.ts";

class FakeSocket extends EventEmitter {
  sent = "";
  isClosed = false;
  readonly socket = this as unknown as WebSocket;

  send(data: Buffer | string): void {
    this.sent += typeof data === "string" ? "" : data.toString();
  }
  terminate(): void {
    this.isClosed = true;
    this.emit("close");
  }
  resume(): void {}
  ping(): void {}
}

const sideOn = (node: string): StreamSide => ({ node, vmi: { namespace: "shop", name: `web-${node}` }, uid: node });

beforeEach(() => void jest.useFakeTimers());
afterEach(() => void jest.useRealTimers());

describe("a serial console that takes a second to open", () => {
  function start(refusalsCount = 0) {
    const [client, first] = [new FakeSocket(), new FakeSocket()];
    const opened: FakeSocket[] = [];
    let node = "a";
    let notify = (): void => undefined;
    let refusalsLeft = refusalsCount;
    new GuestStream({
      kind: "serial",
      client: client.socket,
      first: { upstream: sideOn(node), socket: first.socket },
      openSide: async () => {
        await new Promise((resolve) => setTimeout(resolve, 1_000));
        refusalsLeft -= 1;
        if (refusalsLeft >= 0) {
          throw new Error("VMI is not running");
        }
        const next = new FakeSocket();
        opened.push(next);
        return next.socket;
      },
      findSide: () => sideOn(node),
      onSideChange: (listener) => {
        notify = listener;
        return () => undefined;
      },
      renewClaim: async () => ({ tag: "ours", hadSession: false }),
      releaseClaim: async () => {},
      isAuthorized: async () => true,
      log: silentLog,
    });
    const reportOn = (next: string): void => {
      node = next;
      notify();
    };
    return { client, first, opened, reportOn };
  }

  test.each([0, 2])(
    "[slow-serial] follows a failover although reports arrive meanwhile, after %i refusals",
    async (count) => {
      const { client, opened, reportOn } = start(count);
      reportOn("b");
      reportOn("b");
      client.emit("message", Buffer.from("uptime"), true);
      await jest.advanceTimersByTimeAsync(6_000);
      opened[0]?.emit("message", Buffer.from("up 3 days"));
      expect([opened[0]?.sent, client.sent]).toEqual(["uptime", "up 3 days"]);
    },
  );

  // KubeVirt would give the console to the second request, and close the first.
  test("is not opened twice when the wait for a failover expires meanwhile", async () => {
    const { first, opened, reportOn } = start();
    first.terminate();
    await jest.advanceTimersByTimeAsync(9_500);
    reportOn("b");
    await jest.advanceTimersByTimeAsync(3_000);
    expect(opened.map(({ isClosed }) => isClosed)).toEqual([false]);
  });

  test("keeps only the last connection when the VM moves again meanwhile", async () => {
    const { opened, reportOn } = start();
    ["b", "a", "b"].forEach(reportOn);
    await jest.advanceTimersByTimeAsync(1_000);
    expect(opened.map(({ isClosed }) => isClosed)).toEqual([true, true, false]);
  });
});

describe("a VNC console", () => {
  /** Each request takes the next of `responses`, which is a delay in ms or a refusal. The last one repeats. */
  async function open(...responses: readonly (number | "inUse")[]): Promise<{ result: string; waitedMs: number }> {
    let [count, waitedMs] = [0, 0];
    const openStream: Cluster["openStream"] = async (_ref, _kind, _request, options) => {
      const timeoutMs = options?.timeoutMs ?? 0;
      const response = responses[count] ?? responses.at(-1) ?? 0;
      count += 1;
      if (response === "inUse") {
        throw parseRefusal({ request: "GET", status: 500, body: "Active VNC connection. Request denied." });
      }
      waitedMs += Math.min(response, timeoutMs);
      if (response > timeoutMs) {
        throw timedOut("GET", timeoutMs);
      }
      return new FakeSocket().socket;
    };
    const result = openSideStream({ openStream }, "screen", sideOn("b"), {
      preservesSession: true,
      signal: new AbortController().signal,
    }).then(
      () => "open",
      (error: unknown) => (error as Error).name,
    );
    await jest.runAllTimersAsync();
    return { result: await result, waitedMs };
  }

  test("[lost-virt-api] opens soon although three requests go to a lost virt-api", async () => {
    expect(await open(Infinity, Infinity, Infinity, 100)).toEqual({ result: "open", waitedMs: 4_600 });
  });

  test.each([
    ["opens where KubeVirt is only slow", [8_000], "open"],
    ["times out where KubeVirt never responds", [Infinity], "TimedOut"],
    ["opens once an abandoned request has released it", [3_000, "inUse", 3_000], "open"],
    ["is not reported as another user's while an abandoned request may hold it", [3_000, "inUse"], "TimedOut"],
    ["is refused while another user has it", ["inUse"], "ServerTrouble"],
  ] as const)("%s", async (_title, responses, result) => {
    expect(await open(...responses)).toMatchObject({ result });
  });
});
