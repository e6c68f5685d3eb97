/** Compares docs/reference/notifications.md with what a real Alertmanager delivers. UPDATE=1 rewrites the examples. */
import { expect, test } from "@jest/globals";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { parse } from "yaml";
import { monitoring } from "../../src/api/monitoring.ts";
import type { ProbeStatus, Slowdown } from "../../src/api/monitoring-status.ts";
import { parseWatchdogConfig } from "../../src/monitoring/api/watchdog-config.ts";
import { parseWatchdogReport } from "../../src/monitoring/api/watchdog-report.ts";
import { HARDWARE_CODES } from "../../src/cluster/core/faults/hardware-faults.ts";
import { formatSlowdownMessage } from "../../src/monitoring/core/slowdown/slowdown-messages.ts";
import { buildServiceReport } from "../../src/monitoring/watchdog/core/service-report.ts";
import {
  type Incident,
  startWatch,
  stepWatch,
  type WatchdogEvent,
} from "../../src/monitoring/watchdog/core/watch-state.ts";
import { INCIDENT_CODES, type IncidentCode } from "../../src/monitoring/watchdog/core/problem.ts";
import { present } from "../../src/lib/assert.ts";
import { encodeTime } from "../../src/lib/encode-time.ts";
import { deliverNotifications } from "../../src/monitoring/watchdog/delivery.ts";
import { failingDisk } from "../fixtures/monitoring/hardware-fault.ts";
import { buildOpenFault, FakeSites, SITE_OF } from "../fixtures/monitoring/fake-sites.ts";
import { hasAlertmanager, planAlertmanager, STRICT_ROUTE } from "../fixtures/monitoring/real-alertmanager.ts";
import { waitToSee, WebReceiver } from "../fixtures/monitoring/web-receiver.ts";

const PAGE = new URL("../../docs/reference/notifications.md", import.meta.url);
const SOURCES = [...Object.keys(SITE_OF), "operator"];
const FAILS_AT_MS = Date.parse("2026-01-31T10:42:07Z");

const addAll = (set: Set<string>, ...members: string[]): void => {
  members.forEach((member) => set.add(member));
};

/** Sends the operator's report of a guest whose probe `db` is in this state. */
function reportProbe(sites: FakeSites, name: string, probe: Omit<ProbeStatus, "name">, slowdown?: Slowdown): void {
  const spec = { monitoring: monitoring.parse({ probes: [{ name: "db", port: 5432 }] }) };
  const status = {
    guest: `shop-${name}`,
    term: 1,
    primary: { node: "node-a", vmi: { namespace: "shop", name } },
    monitoring: { at: encodeTime(FAILS_AT_MS), probes: [{ name: "db", ...probe }], slowdown },
  };
  sites.operatorFields = {
    services: buildServiceReport([{ metadata: { namespace: "shop", name }, spec, status }], []),
  };
}

function buildSlowdown(): Slowdown {
  const finding: Omit<Slowdown, "says"> = {
    probe: "db",
    since: encodeTime(FAILS_AT_MS),
    latencyMs: 354,
    healthyMs: 94,
    causes: ["Disk"],
    shares: [{ layer: "Disk", ms: 218, subject: "volume orders-data on node-a" }],
    unexplainedMs: 42,
    remedy: {
      says: "A switchover moves orders to node-c, whose disk responds in 2 ms.",
      command: "kubectl twinrun switchover orders --to node-c -n shop",
    },
  };
  return { ...finding, says: formatSlowdownMessage("orders", finding, undefined) };
}

const failures: Readonly<Record<IncidentCode, (sites: FakeSites) => unknown>> = {
  NodeLost: ({ dead }) => dead.add("node-a"),
  NodeUnseen: ({ partitioned }) => partitioned.add("node-c"),
  SiteSilent: ({ dead }) => {
    addAll(dead, "node-a", "node-b");
  },
  SiteUnseen: ({ partitioned }) => {
    addAll(partitioned, "node-c", "node-d");
  },
  EverythingSilent: ({ dead }) => {
    addAll(dead, ...SOURCES);
  },
  OperatorSilent: ({ dead }) => dead.add("operator"),
  MonitoringSilent: ({ dead }) => dead.add("monitoring"),
  GuestDown: ({ stopped }) => stopped.add("shop-orders"),
  FailoverFrozen: (sites) => (sites.isQuorumSilent = true),
  ComponentFailed: (sites) => (sites.faults = [buildOpenFault("node-c", "disk/data", "DiskFailed")]),
  HardwareFailing: (sites) => (sites.hardwareFaults = [{ ...failingDisk, ...HARDWARE_CODES.DiskFailing }]),
  HardwareDegraded: (sites) => {
    sites.hardwareFaults = [{ ...failingDisk, part: "fan/FAN3", code: "FanFailed", ...HARDWARE_CODES.FanFailed }];
  },
  CertificateExpiring: (sites) => {
    sites.operatorFields = { certificates: [{ name: "site/east", expiresAtMs: FAILS_AT_MS + 30 * 86_400_000 }] };
  },
  ProbeWarning: (sites) => {
    const message = "the certificate expires at 2026-02-14T10:42:07Z: renew it";
    const listed = [{ namespace: "shop", name: "web", guest: "shop-web", probe: "page", message }];
    sites.operatorFields = { probeWarnings: { listed, isCutOff: false } };
  },
  ServiceSlow: (sites) => {
    reportProbe(sites, "orders", { state: "Slow" }, buildSlowdown());
  },
  ServiceFailing: (sites) => {
    reportProbe(sites, "mail", {
      state: "Failing",
      trouble: "nothing listens on port 5432: start the service, or correct the port",
    });
  },
};

/** Simulates a failure second by second until it is notified; with `repair`, until its resolution is notified. */
function simulate(fail: (sites: FakeSites) => unknown, repair?: (sites: FakeSites) => void): Incident {
  const sites = new FakeSites(["shop-mail", "shop-orders", "shop-web"]);
  const settings = { sites: undefined, expects: ["operator", "monitoring"], hasExternalService: false } as const;
  let state = startWatch(FAILS_AT_MS - 10_000);
  for (let second = -10; second < 900; second += 1) {
    if (second === 0) {
      fail(sites);
    } else if (second === 600) {
      repair?.(sites);
    }
    for (const event of listEvents(sites)) {
      const step = stepWatch(state, event, settings, FAILS_AT_MS + second * 1_000);
      state = step.state;
      const effect = step.effects.find(({ tag }) => tag === (repair === undefined ? "opened" : "ended"));
      if (effect !== undefined) {
        return effect.incident;
      }
    }
  }
  throw new Error("no notification was sent");
}

const listEvents = (sites: FakeSites): WatchdogEvent[] => [
  { tag: "timePassed" },
  ...[...SOURCES, "monitoring"].flatMap((name): WatchdogEvent[] => {
    const report = parseWatchdogReport(sites.encodeReport(name) ?? "");
    return report === undefined
      ? []
      : [{ tag: "reportReceived", source: name in SITE_OF ? `node/${name}` : name, report }];
  }),
];

/** Returns the notifications that the page's receiver gets for these incidents, in order. */
async function deliverAll(page: string, rounds: readonly (readonly Incident[])[]): Promise<string[]> {
  const directory = mkdtempSync(join(tmpdir(), "twinrun-notices-"));
  const webhook = await WebReceiver.open();
  const receiver = present(/^```yaml\n(.*?)^```/ms.exec(page)?.[1], "the page has a receiver");
  const receivers = [parse(receiver.replace(/https:\S+/, webhook.url)) as object];
  const alertmanager = await planAlertmanager(directory, { route: STRICT_ROUTE, receivers });
  try {
    await alertmanager.start();
    const tls = { certPath: "/none", keyPath: "/none", caPath: "/none" };
    const alertmanagers = [{ url: `http://127.0.0.1:${alertmanager.port}` }];
    const config = parseWatchdogConfig({ listen: { host: "127.0.0.1" }, tls, alertmanagers }, "the test");
    const notifications: string[] = [];
    for (const incidents of rounds) {
      const notified = incidents.map((incident) => ({ incident, isTaken: false }));
      expect((await deliverNotifications(config, notified, Date.now())).problems).toEqual([]);
      for (const incident of incidents) {
        notifications.push(await waitToSee(`${incident.code} is delivered`, () => findNotification(webhook, incident)));
      }
    }
    return notifications;
  } finally {
    await alertmanager.kill();
    webhook.close();
    rmSync(directory, { recursive: true });
  }
}

type ChatMessage = { readonly attachments: readonly { readonly title: string; readonly text: string }[] };

function findNotification({ posts }: WebReceiver, { code, endedAtMs }: Incident): string | undefined {
  const status = endedAtMs === undefined ? "firing" : "resolved";
  return posts
    .flatMap(({ body }) => (JSON.parse(body) as ChatMessage).attachments)
    .map(({ title, text }) => `${title}\n${text}`)
    .find((notice) => notice.startsWith(`[${status}`) && notice.includes(`] Twinrun${code} `));
}

const wrap = (text: string): string => text.replaceAll(/(?=.{111})(.{1,110}) /g, "$1\n");

(hasAlertmanager() ? test : test.skip)(
  "the page of examples has the notification of every incident, as an Alertmanager delivers it",
  async () => {
    const page = readFileSync(PAGE, "utf8");
    const over = simulate(failures.NodeLost, ({ dead }) => {
      dead.clear();
    });
    const notifications = await deliverAll(page, [INCIDENT_CODES.map((code) => simulate(failures[code])), [over]]);
    const sections = [...INCIDENT_CODES, "Resolved incident"].map(
      (heading, index) => `## ${heading}\n\n\`\`\`text\n${wrap(notifications[index] ?? "")}\n\`\`\`\n`,
    );
    const written = page.slice(0, page.indexOf("\n## ") + 1) + sections.join("\n");
    if (process.env["UPDATE"] === "1") {
      writeFileSync(PAGE, written);
    }
    expect(readFileSync(PAGE, "utf8")).toBe(written);
  },
  300_000,
);
