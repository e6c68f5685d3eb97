/**
 * Encoding of alerts for the incoming webhooks of chats. A chat accepts about one message a second, so the alerts of a
 * delivery share a message. Tenants choose part of the text, so it must not mention people or hide a link's target.
 */
import type { WebhookFormat } from "../../api/watchdog-config.ts";
import type { Alert } from "./alerts.ts";

type ChatFormat = Exclude<WebhookFormat, "alerts">;
export type ChatEntry = { readonly alert: Alert; readonly isResolved: boolean };

type Chat = {
  /** In characters, after escaping. */
  readonly lengthMax: number;
  readonly escape: (text: string) => string;
  readonly encode: (text: string) => unknown;
};

const SEPARATOR = "\n\n";
const HEADING_LENGTH_MAX = 400;
const DISCORD_SUPPRESS_EMBEDS = 4;

const escapeMarkdown = (text: string): string => text.replaceAll(/[\\`*_~|[\]<>]/g, "\\$&");
/** For chats without an escape for mentions: a zero-width space breaks them up. */
const breakMentions = (text: string): string => text.replaceAll(/<|@/g, "$&\u200b");

/** A TextRun, unlike a TextBlock, is not parsed as Markdown. */
function encodeAdaptiveCard(text: string): unknown {
  const body = text.split(SEPARATOR).flatMap((entry) =>
    entry.split("\n").map((line, index) => ({
      type: "RichTextBlock",
      inlines: [{ type: "TextRun", text: line, weight: index === 0 ? "Bolder" : "Default" }],
    })),
  );
  const content = { type: "AdaptiveCard", version: "1.2", body, msteams: { width: "Full" } };
  return { type: "message", attachments: [{ contentType: "application/vnd.microsoft.card.adaptive", content }] };
}

const CHATS: Readonly<Record<ChatFormat, Chat>> = {
  slack: {
    lengthMax: 4_000,
    escape: (text) => text.replaceAll("&", "&amp;").replaceAll("<", "&lt;").replaceAll(">", "&gt;"),
    encode: (text) => ({ text, mrkdwn: false, unfurl_links: false }),
  },
  // The limit is 28 kB for the whole card.
  teams: { lengthMax: 3_000, escape: (text) => text, encode: encodeAdaptiveCard },
  mattermost: { lengthMax: 4_000, escape: (text) => breakMentions(escapeMarkdown(text)), encode: (text) => ({ text }) },
  discord: {
    lengthMax: 2_000,
    escape: escapeMarkdown,
    encode: (content) => ({ content, allowed_mentions: { parse: [] }, flags: DISCORD_SUPPRESS_EMBEDS }),
  },
  googlechat: { lengthMax: 4_000, escape: breakMentions, encode: (text) => ({ text }) },
};

/** Mattermost is self-hosted, and a Teams workflow has the same kind of URL as a workflow that expects `alerts`. */
const CHAT_URLS: readonly (readonly [RegExp, ChatFormat])[] = [
  [/^https:\/\/hooks\.slack(-gov)?\.com\/services\//, "slack"],
  [/^https:\/\/(\w+\.)?discord(app)?\.com\/api\//, "discord"],
  [/^https:\/\/chat\.googleapis\.com\//, "googlechat"],
];

export const detectWebhookFormat = (url: string): WebhookFormat =>
  CHAT_URLS.find(([pattern]) => pattern.test(url))?.[1] ?? "alerts";

/** Does not split a surrogate pair. */
const truncate = (text: string, lengthMax: number): string =>
  text.length <= lengthMax ? text : `${text.slice(0, lengthMax - 1).replace(/\p{Cs}$/u, "")}…`;

function formatEntry(
  { alert, isResolved }: ChatEntry,
  { escape, lengthMax }: Chat,
): Readonly<Record<"heading" | "full", string>> {
  const { severity = "", alertname, incident } = alert.labels;
  const { summary, done, remedy, details, runbook_url: runbook } = alert.annotations;
  const clean = (text: string): string => escape(text.replaceAll(/[\s\p{C}]+/gu, " "));
  const line = (label: string, text = ""): readonly string[] => (text === "" ? [] : [clean(label + text)]);
  const state = isResolved ? "RESOLVED" : severity.toUpperCase();
  const heading = truncate(clean([`${state}:`, alertname, incident].join(" ")), HEADING_LENGTH_MAX);
  const advice = [
    ...line("Action taken: ", done),
    ...line("What to do: ", remedy),
    ...(runbook === undefined ? [] : [`Runbook: ${runbook}`]),
    ...line("Details: ", details),
  ];
  return {
    heading,
    full: truncate([heading, ...line("", summary), ...(isResolved ? [] : advice)].join("\n"), lengthMax),
  };
}

/**
 * Encodes the first `count` entries, at least one; the others need another message. Entries for whose full text there is no
 * space have only their heading, so that the loss of a site does not take hundreds of messages.
 */
export function encodeChatMessage(
  format: ChatFormat,
  entries: readonly ChatEntry[],
): { readonly body: unknown; readonly count: number } {
  const chat = CHATS[format];
  const formatted = entries.map((entry) => formatEntry(entry, chat));
  const fits = (candidate: readonly string[]): boolean => candidate.join(SEPARATOR).length <= chat.lengthMax;
  const texts: string[] = [];
  for (const { heading, full } of formatted) {
    if (!fits([...texts, heading])) {
      break;
    }
    texts.push(texts.length === 0 ? full : heading);
  }
  formatted.slice(0, texts.length).forEach(({ full }, index) => {
    if (fits(texts.with(index, full))) {
      texts[index] = full;
    }
  });
  return { body: chat.encode(texts.join(SEPARATOR)), count: texts.length };
}
