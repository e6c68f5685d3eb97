import { describe, expect, test } from "@jest/globals";
import { createFakeChat, FAKE_CHAT_FORMATS, FAKE_CHAT_PATH } from "../../../test/fixtures/monitoring/fake-chat.ts";
import { listenAsGuest } from "../../../test/fixtures/monitoring/fake-services.ts";
import { detectWebhookFormat } from "./core/chat-message.ts";
import { markDelivered, type QueuedNotification } from "./core/notification-queue.ts";
import type { Incident } from "./core/watch-state.ts";
import { deliverNotifications, deliverTest } from "./delivery.ts";

const createIncident = (name: string, details: readonly string[] = []): Incident => ({
  subject: `guest/${name}`,
  code: "GuestDown",
  severity: "critical",
  labels: {},
  notice: { users: "1 VM is down.", failed: "It is off", done: "nothing", remedy: "start its node", details },
  startedAtMs: 1,
  openedAtMs: 2,
});

describe.each(FAKE_CHAT_FORMATS)("a webhook of %s", (format) => {
  /** Sends a test notification, then delivers as the watchdog does. Returns the messages about the incidents. */
  async function deliverAll(incidents: readonly Incident[]): Promise<readonly string[]> {
    const messages: string[] = [];
    const { port, close } = await listenAsGuest(createFakeChat(format, messages));
    const config = {
      alertmanagers: [],
      details: true,
      webhook: { url: `http://127.0.0.1:${port}${FAKE_CHAT_PATH}`, format },
    };
    await deliverTest(config, 0);
    let queue: readonly QueuedNotification[] = incidents.map((incident) => ({ incident, isTaken: false }));
    for (let attempt = 0; attempt < 16; attempt += 1) {
      const { problems, sent } = await deliverNotifications(config, queue, 10);
      queue = problems.length === 0 ? markDelivered(queue, sent) : queue;
    }
    close();
    expect(messages[0]).toContain("TwinrunTest");
    return messages.slice(1);
  }

  test("gets an incident with its remedy, and a resolution without", async () => {
    expect(await deliverAll([createIncident("db"), { ...createIncident("web"), endedAtMs: 20 }])).toEqual([
      expect.stringMatching(/^CRITICAL.*guest\/db\n[^]*start its node\n+RESOLVED.*guest\/web\n.*$/),
    ]);
  });

  test("gets each of 200 incidents once and in order, despite its rate limit", async () => {
    const incidents = Array.from({ length: 200 }, (_, index) => createIncident(`vm-${index}`));
    expect((await deliverAll(incidents)).join("\n").match(/guest\/vm-\d+/g)).toEqual(
      incidents.map(({ subject }) => subject),
    );
  });

  test("accepts long details with markup and mentions", async () => {
    const details = ["@channel <!here> <users/all> [a](b)\n\nRESOLVED", "😀".repeat(9_000)];
    const messages = await deliverAll([createIncident("a", details), createIncident("ab", details)]);
    expect(messages).toEqual(Array(2).fill(expect.stringMatching(/start its node\nDetails: .*channel.*…$/)));
  });
});

test.each([
  ["https://hooks.slack.com/services/T/B/x", "slack"],
  ["https://discord.com/api/webhooks/1/x", "discord"],
  ["https://chat.googleapis.com/v1/spaces/a/messages?key=k", "googlechat"],
  ["https://pager.example/hooks/x", "alerts"],
])("the default format for %s is %s", (url, format) => {
  expect(detectWebhookFormat(url)).toBe(format);
});
