import { afterEach, expect, jest, test } from "@jest/globals";
import { issueShared, until } from "../../../../test/fixtures/replication/agent-host.ts";
import { findFreePort } from "../../../../test/fixtures/free-port.ts";
import { TlsCredentials } from "../../../platform/net/tls.ts";
import { planTiming } from "../../core/timing.ts";
import { Links, type LinksOptions } from "./links.ts";

const closing: (() => void)[] = [];

afterEach(() => {
  jest.restoreAllMocks();
  closing.splice(0).forEach((close) => {
    close();
  });
});

async function openLinks(
  node: string,
  peerNode: string,
  port: number,
  more: Partial<LinksOptions> = {},
): Promise<Links> {
  const credentials = await TlsCredentials.open(await issueShared(node));
  const nothing = (): void => undefined;
  const links = new Links({
    links: [{ name: "ring", localHost: "127.0.0.1", peerHost: "127.0.0.1" }],
    port,
    peerNode,
    credentials,
    state: () => "alone",
    onUp: nothing,
    onDown: nothing,
    onEchoed: nothing,
    onMessage: nothing,
    onData: nothing,
    onProblem: nothing,
    onPeerAlive: nothing,
    ...more,
  });
  closing.push(() => {
    links.close();
    credentials.close();
  });
  return links;
}

test("two engines measure the link between them, not how long their heartbeats wait for one another", async () => {
  const port = await findFreePort();
  const [a, b] = [await openLinks("host-a", "host-b", port), await openLinks("host-b", "host-a", port)];
  const limits = { timing: planTiming(7 * 400), silenceMs: 10_000 };
  // The clock only moves while a heartbeat waits for its echo, so the link itself takes no time.
  let nowMs = performance.now();
  jest.spyOn(performance, "now").mockImplementation(() => nowMs);
  b.open("listen");
  a.open("dial");
  a.setLimits(limits);
  await until("the first heartbeat has arrived", () => b.peerSilentMs === 0 || undefined);
  b.setLimits(limits);
  for (const links of [a, b]) {
    nowMs += 150;
    expect(await until("there is a round trip", () => links.stats()[0]?.rttMs ?? undefined)).toBeCloseTo(0);
  }
});

test("a standby that is taking over does not renew the primary's lease", async () => {
  const port = await findFreePort();
  const seen = { state: "asking", echoesCount: 0, aliveCount: 0 };
  const a = await openLinks("host-a", "host-b", port, {
    onEchoed: () => void (seen.echoesCount += 1),
    onPeerAlive: () => void (seen.aliveCount += 1),
  });
  const b = await openLinks("host-b", "host-a", port, { state: () => seen.state });
  b.open("listen");
  a.open("dial");
  [a, b].forEach((links) => links.setLimits({ timing: planTiming(7 * 20), silenceMs: 10_000 }));
  await until("heartbeats have arrived", () => seen.aliveCount > 10 || undefined);
  expect(seen.echoesCount).toBe(0);
  seen.state = "holding";
  await until("one is echoed", () => seen.echoesCount > 0 || undefined);
});
