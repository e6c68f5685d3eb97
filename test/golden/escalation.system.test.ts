/** Tests the escalation route of docs/guides/monitoring/alerting.md in a real Alertmanager. */
import { expect, test } from "@jest/globals";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { parse } from "yaml";
import type { Alert } from "../../src/monitoring/watchdog/core/alerts.ts";
import { deliverNotifications, createSilence } from "../../src/monitoring/watchdog/delivery.ts";
import { hasAlertmanager, planAlertmanager, STRICT_ROUTE } from "../fixtures/monitoring/real-alertmanager.ts";
import { waitToSee, WebReceiver } from "../fixtures/monitoring/web-receiver.ts";

const page = readFileSync(join(import.meta.dirname, "../../docs/guides/monitoring/alerting.md"), "utf8");

function openIncident(subject: string, severity: "warning" | "critical") {
  const notice = { users: "", failed: subject, done: "", remedy: "", details: [] };
  const incident = { subject, code: "NodeLost", severity, labels: {}, notice, startedAtMs: Date.now() } as const;
  return { incident, isTaken: false };
}

(hasAlertmanager() ? test : test.skip)(
  "only a critical incident that nobody has acknowledged reaches the second receiver",
  async () => {
    const directory = mkdtempSync(join(tmpdir(), "twinrun-escalation-"));
    const webhook = await WebReceiver.open();
    const escalation = parse(/^# escalation\n(.*?)^```/ms.exec(page)?.[1] ?? "") as object;
    const alertmanager = await planAlertmanager(directory, {
      route: { ...STRICT_ROUTE, routes: [{ ...escalation, group_wait: "2s" }, { receiver: "person" }] },
      receivers: ["person", "second"].map((name) => ({ name, webhook_configs: [{ url: `${webhook.url}/${name}` }] })),
    });
    try {
      await alertmanager.start();
      const config = { alertmanagers: [{ url: `http://127.0.0.1:${alertmanager.port}` }], details: false };
      await createSilence(config, "node/answered", { by: "test", forMs: 3_600_000 });
      await deliverNotifications(
        config,
        [openIncident("node/answered", "critical"), openIncident("node/mild", "warning")],
        Date.now(),
      );
      await waitToSee("the first receiver is notified", () => webhook.posts[0]);
      await deliverNotifications(config, [openIncident("node/grave", "critical")], Date.now());
      await waitToSee("the second receiver is notified", () => webhook.posts[2]);
      const notified = webhook.posts.map(({ path, body }) => {
        const { alerts } = JSON.parse(body) as { readonly alerts: readonly Alert[] };
        return `${path} ${alerts.map(({ labels }) => labels["incident"]).join()}`;
      });
      expect(notified.sort()).toEqual(["/person node/grave", "/person node/mild", "/second node/grave"]);
    } finally {
      await alertmanager.kill();
      webhook.close();
      rmSync(directory, { recursive: true });
    }
  },
  180_000,
);
