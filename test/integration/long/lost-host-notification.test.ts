/** Real agents with a real guest report to a watchdog on the quorum's host, which notifies a webhook. */
import { expect, test } from "@jest/globals";
import { readFileSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import type { Alert } from "../../../src/monitoring/watchdog/core/alerts.ts";
import { formatActionsTaken, formatImpact } from "../../../src/monitoring/watchdog/core/guest-impact.ts";
import { issueCertificate } from "../../../src/platform/net/pki.ts";
import { waitToSee } from "../../fixtures/monitoring/web-receiver.ts";
import { type Cluster, createCluster } from "../../lab/cluster.ts";
import { waitForGuest } from "../../lab/guest-health.ts";
import { addressOf, withLab } from "../../lab/hosts.ts";
import { provideImage } from "../../lab/images.ts";
import { placeGuest } from "../../lab/placement.ts";
import { waitTimeoutMs } from "../guest-scenario.ts";

const listen = { host: addressOf("q", "management"), port: 7700 };
/** Longer than the watchdog needs to send a notification for a report. */
const QUIET_MS = 30_000;

/** Returns what the webhook has got so far. */
async function startWatchdog({ lab, tls }: Cluster): Promise<() => readonly Alert[]> {
  const [configPath = "", notificationsPath = ""] = ["watchdog.yaml", "notices"].map((name) =>
    join(lab.diskDirectory("q"), name),
  );
  const config = {
    listen,
    stateDirectory: join(lab.diskDirectory("q"), "watchdog"),
    tls: await issueCertificate(dirname(tls.q.caPath), { identity: { service: "watchdog", name: "third" } }),
    sites: { office: ["host-a"], cellar: ["host-b"] },
    webhook: { url: "http://127.0.0.1:8080" },
  };
  writeFileSync(configPath, JSON.stringify(config));
  writeFileSync(notificationsPath, "");
  const webhook = `http.createServer(async (request, response) => {
    fs.appendFileSync(process.argv[1], (await request.toArray()).join("") + "\\n");
    response.end();
  }).listen(8080, "127.0.0.1")`;
  const watchdog = new URL("../../../src/main/watchdog.ts", import.meta.url).pathname;
  lab.spawn("q", [process.execPath, "-e", webhook, notificationsPath], { stdio: "ignore" });
  lab.spawn("q", [process.execPath, watchdog, "--config", configPath], { stdio: "ignore" });
  const readLines = (): string[] => readFileSync(notificationsPath, "utf8").split("\n").slice(0, -1);
  return () => readLines().flatMap((line) => JSON.parse(line) as Alert[]);
}

test(
  "a switchover sends no notification; a power loss sends one with the guest's outcome, and one on recovery",
  async () => {
    await withLab({}, async (lab) => {
      const image = await provideImage("busybox", () => undefined);
      const guest = placeGuest(lab, { name: "orders", kind: "busybox", image, index: 0 }, "a");
      const options = { guests: [guest], failover: { detectionTimeoutMs: 2_000 }, watchdogs: [listen] };
      const cluster = await createCluster(lab, { ...options, firstPrimary: "a" });
      cluster.start();
      await waitForGuest(guest, waitTimeoutMs);
      await cluster.waitUntilProtected(waitTimeoutMs);
      const listNotifications = await startWatchdog(cluster);
      await sleep(QUIET_MS);
      await cluster.switchOver("a", guest.name);
      await cluster.waitFor("B has the guest", ([view]) => view?.primary === "b" && view.isProtected, waitTimeoutMs);
      await sleep(QUIET_MS);
      expect(listNotifications()).toEqual([]);
      await cluster.powerOff("b");
      const lost = await waitToSee("the loss is reported", () => listNotifications()[0]);
      const guests = { all: ["orders"], down: [], unprotected: ["orders"], nodes: ["host-a"] };
      expect(lost.labels["alertname"]).toBe("TwinrunNodeLost");
      expect(lost.annotations["summary"]).toContain(formatImpact(guests));
      expect(lost.annotations["done"]).toContain(formatActionsTaken(guests));
      await sleep(QUIET_MS);
      cluster.powerOn("b");
      await cluster.waitUntilProtected(waitTimeoutMs);
      await waitToSee("the resolution is reported", () => listNotifications()[1]);
      await sleep(QUIET_MS);
      const received = listNotifications().map(({ labels, endsAt }) => ({
        incident: labels["incident"],
        isOver: Date.parse(endsAt) < Date.now(),
      }));
      expect(received).toEqual([false, true].map((isOver) => ({ incident: "node/host-b", isOver })));
    });
  },
  5 * waitTimeoutMs,
);
