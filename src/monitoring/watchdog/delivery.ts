/**
 * Notification delivery. Open and recently resolved incidents go to every Alertmanager at once and again every 30 s,
 * because an Alertmanager loses its alerts on restart. A webhook gets each change once. Failed deliveries are retried
 * until accepted.
 */
import type { WatchdogConfig } from "../api/watchdog-config.ts";
import { type Alert, encodeAlert, encodeSilence, encodeTestAlert, parseAlert } from "./core/alerts.ts";
import { type ChatEntry, detectWebhookFormat, encodeChatMessage } from "./core/chat-message.ts";
import type { QueuedNotification } from "./core/notification-queue.ts";
import type { Incident } from "./core/watch-state.ts";
import { messageOf } from "../../lib/failure.ts";
import { sendWebRequest, readTargetUrl, WebFailure } from "../../platform/net/web-request.ts";

type DeliveryConfig = Pick<WatchdogConfig, "alertmanagers" | "webhook" | "details" | "runbookUrl">;
/** `problems` has a message for each target that did not accept the delivery. */
export type DeliveryOutcome = { readonly acceptedBy: readonly string[]; readonly problems: readonly string[] };

const ALERTS_PATH = "/api/v2/alerts";

/** `sent` omits the notifications that did not fit into a chat's message. They go with the next delivery. */
export async function deliverNotifications(
  config: DeliveryConfig,
  notifications: readonly QueuedNotification[],
  nowMs: number,
): Promise<DeliveryOutcome & { readonly sent: readonly QueuedNotification[] }> {
  const due = notifications.filter(({ isTaken }) => config.webhook === undefined || !isTaken);
  const entries = due.map(({ incident }) => ({
    alert: encodeAlert(incident, config, nowMs),
    isResolved: incident.endedAtMs !== undefined,
  }));
  const { count = due.length, ...outcome } = await deliver(config, entries);
  return { ...outcome, sent: due.slice(0, count) };
}

export const deliverTest = (config: DeliveryConfig, nowMs: number): Promise<DeliveryOutcome> =>
  deliver(config, [{ alert: encodeTestAlert(nowMs), isResolved: false }]);

/** Posts to Alertmanagers even without alerts, so that a delivery failure is detected in advance. */
async function deliver(
  { alertmanagers, webhook }: DeliveryConfig,
  entries: readonly ChatEntry[],
): Promise<DeliveryOutcome & { readonly count?: number }> {
  const alerts = entries.map(({ alert }) => alert);
  if (webhook === undefined) {
    return sendAll(alertmanagers, ALERTS_PATH, alerts);
  }
  if (alerts.length === 0) {
    return { acceptedBy: [], problems: [] };
  }
  try {
    const format = webhook.format ?? detectWebhookFormat(readTargetUrl(webhook).href);
    const { body, count } =
      format === "alerts" ? { body: alerts, count: alerts.length } : encodeChatMessage(format, entries);
    return { ...(await sendAll([webhook], "", body)), count };
  } catch (error) {
    return { acceptedBy: [], problems: [messageOf(error)] };
  }
}

/** Fetches an earlier watchdog's unresolved incidents from the Alertmanagers, skipping those that do not respond. */
export async function findOpenIncidents({ alertmanagers }: DeliveryConfig): Promise<readonly Incident[]> {
  const path = `${ALERTS_PATH}?active=true&silenced=true&inhibited=true&filter=${encodeURIComponent('source="watchdog"')}`;
  const found = await Promise.all(
    alertmanagers.map(async (target) => {
      try {
        return (JSON.parse(await sendWebRequest(target, path)) as readonly Alert[]).map(parseAlert);
      } catch {
        return [];
      }
    }),
  );
  return found.flat().filter((incident) => incident !== undefined);
}

/** Throws a {@link WebFailure} where there is only a webhook. */
export async function createSilence(
  config: DeliveryConfig,
  subject: string,
  options: { readonly by: string; readonly forMs: number },
): Promise<DeliveryOutcome> {
  if (config.webhook !== undefined) {
    const message = "a webhook gets each change once, so there is nothing to silence: silences need an Alertmanager";
    throw new WebFailure({ code: "NotTaken" }, message);
  }
  return sendAll(config.alertmanagers, "/api/v2/silences", encodeSilence(subject, options, Date.now()));
}

async function sendAll(
  targets: DeliveryConfig["alertmanagers"],
  path: string,
  body: unknown,
): Promise<DeliveryOutcome> {
  const outcomes = await Promise.all(
    targets.map(async (target) => {
      try {
        await sendWebRequest(target, path, body);
        return { name: readTargetUrl(target).origin };
      } catch (error) {
        return { problem: messageOf(error) };
      }
    }),
  );
  return {
    acceptedBy: outcomes.flatMap(({ name }) => name ?? []),
    problems: outcomes.flatMap(({ problem }) => problem ?? []),
  };
}
