import { afterAll, beforeAll, describe, expect, test } from "@jest/globals";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { textWith } from "../../../test/fixtures/messages.ts";
import {
  hasAlertmanager,
  planAlertmanager,
  STRICT_ROUTE,
} from "../../../test/fixtures/monitoring/real-alertmanager.ts";
import type { ServerProcess } from "../../../test/fixtures/server-process.ts";
import { waitToSee, WebReceiver } from "../../../test/fixtures/monitoring/web-receiver.ts";
import { parseWatchdogConfig, type WatchdogConfig } from "../api/watchdog-config.ts";
import { WATCHDOG_REPORT_BYTES_MAX, parseWatchdogReport } from "../api/watchdog-report.ts";
import type { Alert } from "./core/alerts.ts";
import { present } from "../../lib/assert.ts";
import { ensureCaDirectory, issueCertificate } from "../../platform/net/pki.ts";
import { TlsCredentials } from "../../platform/net/tls.ts";
import { WatchdogClient } from "./watchdog-client.ts";
import { silentLog } from "../../platform/telemetry/log.ts";
import { openWatchdogServer } from "./watchdog-server.ts";
import { Watchdog } from "./watchdog.ts";

const WAIT_MS = 180_000;
const directory = mkdtempSync(join(tmpdir(), "twinrun-watchdog-"));
afterAll(() => {
  rmSync(directory, { recursive: true });
});

const paths = { certPath: "/none", keyPath: "/none", caPath: "/none" };
let count = 0;
const configure = (more: object): WatchdogConfig =>
  parseWatchdogConfig(
    { listen: { host: "127.0.0.1" }, tls: paths, stateDirectory: join(directory, `state-${(count += 1)}`), ...more },
    "the test",
  );

/** Runs ten times as fast as real time, but behind it, so that an Alertmanager also sees resolved alerts as resolved. */
const SPEED = 10;
function startFastClock(): () => number {
  const [startMs, zeroMs] = [Date.now() - 3_600_000, performance.now()];
  return () => Math.round(startMs + SPEED * (performance.now() - zeroMs));
}
const fast = () => ({
  stepMs: 1_000 / SPEED,
  resendMs: 30_000 / SPEED,
  failedMs: 120_000 / SPEED,
  nowMs: startFastClock(),
});

/** Reports for nodes as agents do, while they are up. */
class FakeNodes {
  readonly #watchdog: Watchdog;
  readonly #timer: NodeJS.Timeout;
  readonly lost = new Set<string>();

  constructor(watchdog: Watchdog, pairs: Readonly<Record<string, number>>) {
    this.#watchdog = watchdog;
    const reportAll = (): void => {
      for (const [node, guestsCount] of Object.entries(pairs)) {
        const guests = Array.from({ length: guestsCount }, (_, index) => `${node}-${index}`);
        const isLost = this.lost.has(node);
        const standby = isLost ? { runsAlone: guests, peersSilent: [node] } : { standsBy: guests, peersHeard: [node] };
        this.#report(`${node}-peer`, standby);
        if (!isLost) {
          this.#report(node, { runs: guests, peersHeard: [`${node}-peer`] });
        }
      }
    };
    reportAll();
    this.#timer = setInterval(reportAll, 5_000 / SPEED);
  }

  #report(node: string, report: object): void {
    this.#watchdog.receiveReport(
      `node/${node}`,
      present(parseWatchdogReport(JSON.stringify(report)), "the report is valid"),
    );
  }

  close(): void {
    clearInterval(this.#timer);
  }
}

if (!hasAlertmanager()) {
  process.stderr.write(
    "SKIPPED in watchdog.system.test.ts: there is no prometheus-alertmanager (make for-prometheus)\n",
  );
}

(hasAlertmanager() ? describe : describe.skip)("with a real Alertmanager", () => {
  let recipient: WebReceiver;
  let alertmanager: ServerProcess;

  beforeAll(async () => {
    recipient = await WebReceiver.open();
    const receivers = [{ name: "person", webhook_configs: [{ url: recipient.url }] }];
    alertmanager = await planAlertmanager(directory, { route: STRICT_ROUTE, receivers });
    await alertmanager.start();
  }, WAIT_MS);
  afterAll(async () => {
    await alertmanager.kill();
    recipient.close();
  });

  test(
    "a lost node is one notification with 10 and with 100 guests, and one more when it is back",
    async () => {
      const config = configure({ alertmanagers: [{ url: `http://127.0.0.1:${alertmanager.port}` }] });
      const watchdog = new Watchdog(config, silentLog, fast());
      await watchdog.start();
      const nodes = new FakeNodes(watchdog, { small: 10, large: 100 });
      type Notification = { readonly status: string; readonly alerts: readonly Alert[] };
      const listNotifications = (): readonly string[] =>
        recipient.posts.map(({ body }) => {
          const { status, alerts } = JSON.parse(body) as Notification;
          return `${status} ${alerts.map(({ labels }) => labels["incident"] ?? "").join()}`;
        });
      const expected: string[] = [];
      for (const node of ["small", "large"]) {
        nodes.lost.add(node);
        expected.push(`firing node/${node}`);
        await waitToSee(`people are notified that ${node} is lost`, () => listNotifications()[expected.length - 1]);
        nodes.lost.delete(node);
        expected.push(`resolved node/${node}`);
        await waitToSee(`people are notified that ${node} is back`, () => listNotifications()[expected.length - 1]);
      }
      nodes.close();
      await watchdog.close();
      expect(listNotifications()).toEqual(expected);
      const [first] = (JSON.parse(recipient.posts[0]?.body ?? "") as Notification).alerts;
      expect(first?.annotations["summary"]).toEqual(textWith("10", "small"));
    },
    2 * WAIT_MS,
  );
});

test(
  "a webhook gets each change once, even after an outage, which is reported to the external service",
  async () => {
    const [hook, outside] = await Promise.all([WebReceiver.open(), WebReceiver.open()]);
    hook.status = 503;
    const config = configure({
      webhook: { url: `${hook.url}/hook` },
      outside: { url: `${outside.url}/beat`, everySeconds: 10 },
    });
    const quick = { ...config, outside: { ...present(config.outside, "it is configured"), everySeconds: 0.2 } };
    const watchdog = new Watchdog(quick, silentLog, fast());
    await watchdog.start();
    const nodes = new FakeNodes(watchdog, { web: 1 });
    nodes.lost.add("web");
    await waitToSee("a heartbeat arrives", () => outside.posts.find(({ path }) => path === "/beat"));
    await waitToSee("the heartbeat becomes a failure", () => outside.posts.find(({ path }) => path === "/beat/fail"));
    hook.status = 200;
    await waitToSee("the webhook was notified", () => hook.posts[0]);
    nodes.lost.delete("web");
    await waitToSee("the webhook received the resolution", () => hook.posts[1]);
    nodes.close();
    await watchdog.close();
    [hook, outside].forEach((receiver) => {
      receiver.close();
    });
    const reported = hook.posts.flatMap(({ body }) => JSON.parse(body) as readonly Alert[]);
    expect(
      reported.map(({ labels, annotations }) => [labels["incident"], annotations["summary"]?.split(" ")[0]]),
    ).toEqual([
      ["node/web", "Its"],
      ["node/web", "Resolved"],
    ]);
  },
  2 * WAIT_MS,
);

test(
  "agents and the operator are identified by their certificates, and others are rejected",
  async () => {
    const pki = join(directory, "pki");
    await ensureCaDirectory(pki);
    const open = async (service: "node" | "watchdog" | "site" | "monitor", name: string): Promise<TlsCredentials> =>
      TlsCredentials.open(await issueCertificate(pki, { identity: { service, name } }));
    const [own, agent, site, monitor] = await Promise.all([
      open("watchdog", "w"),
      open("node", "node-a"),
      open("site", "hamburg"),
      open("monitor", "m"),
    ]);
    const received: string[] = [];
    const watchdog = {
      receiveReport: (source: string) => void received.push(source),
      receiveMonitoringHeartbeat: () => void received.push("monitoring"),
    };
    const listen = { host: "127.0.0.1", port: 0 };
    const server = await openWatchdogServer({ listen, credentials: own, watchdog, log: silentLog });
    const endpoints = [{ host: "127.0.0.1", port: server.port }];
    const isReached = async (credentials: TlsCredentials, report: string): Promise<boolean> => {
      const client = new WatchdogClient({ endpoints, credentials, encodeReport: () => report, log: silentLog });
      const [reached] = await waitToSee("it was tried", () =>
        client.listReached().length > 0 ? client.listReached() : undefined,
      );
      await client.close();
      return reached?.isReached === true;
    };
    expect(await isReached(agent, '{"runs":["web"]}')).toBe(true);
    expect(new Set(received)).toEqual(new Set(["node/node-a"]));
    received.length = 0;
    expect(await isReached(agent, '{"runs":[7]}')).toBe(false);
    expect(await isReached(agent, JSON.stringify({ pad: "x".repeat(WATCHDOG_REPORT_BYTES_MAX) }))).toBe(false);
    expect(await isReached(site, "{}")).toBe(false);
    expect(await isReached(monitor, "{}")).toBe(false); // It may only send the monitoring heartbeat.
    expect(received).toEqual([]);
    await server.close();
    expect(await isReached(agent, "{}")).toBe(false);
    [own, agent, site, monitor].forEach((credentials) => {
      credentials.close();
    });
  },
  WAIT_MS,
);
