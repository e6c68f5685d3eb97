/** Schema of the watchdog's configuration file (YAML or JSON). docs/reference/config-files.md is generated from it. */
import { z } from "zod";
import { parseInput } from "../../api/checked-input.ts";

const path = (what: string): z.ZodString => {
  const message = `${what}, an absolute path`;
  return z.string(message).regex(/^\/[^\0]*$/, message);
};

const object = <Shape extends z.core.$ZodLooseShape>(what: string, shape: Shape): z.ZodObject<Shape, z.core.$strict> =>
  z.strictObject(shape, { error: (issue) => (issue.code === "unrecognized_keys" ? undefined : what) });

const PORT = "a TCP port from 0 to 65535";
const endpoint = (port: number) =>
  object("an object with host and port", {
    host: z.string("a host name or address").min(1, "a host name or address").describe("The host name or IP address."),
    port: z.int(PORT).min(0, PORT).max(65_535, PORT).default(port).describe("The TCP port."),
  });

const URL_MESSAGE = "a URL that begins with http:// or https://";
const url = z.string(URL_MESSAGE).regex(/^https?:\/\/[^\s/]+\S*$/, URL_MESSAGE);

/** The URL itself is often a secret, so it can be read from a file. */
const secretUrl = {
  url: url.optional().describe("The URL. Set either `url` or `urlPath`."),
  urlPath: path("a file with the URL").optional().describe("A file that contains the URL."),
  tokenPath: path("a file with a bearer token").optional().describe("A file that contains a bearer token."),
  caPath: path("the certificate of the CA that signed the server's (PEM)")
    .optional()
    .describe("The server's CA certificate file. Default: the public CAs."),
};
type UrlChoice = { readonly url?: string | undefined; readonly urlPath?: string | undefined };
const hasOneUrl = (value: UrlChoice): boolean => (value.url === undefined) !== (value.urlPath === undefined);
const ONE_URL = "must have either url or urlPath";

const target = object("an object with url or urlPath", secretUrl).refine(hasOneUrl, ONE_URL);

const WEBHOOK_FORMATS = ["alerts", "slack", "teams", "mattermost", "discord", "googlechat"] as const;
export type WebhookFormat = (typeof WEBHOOK_FORMATS)[number];

const webhookTarget = object("an object with url or urlPath", {
  ...secretUrl,
  format: z
    .enum(WEBHOOK_FORMATS, `one of ${WEBHOOK_FORMATS.join(", ")}`)
    .optional()
    .describe("The message format. Default: detected from a URL of Slack, Discord or Google Chat, otherwise `alerts`."),
}).refine(hasOneUrl, ONE_URL);

const outside = object("an object with url or urlPath", {
  ...secretUrl,
  everySeconds: z
    .int("seconds, from 10 to 3600")
    .min(10, "10 or more")
    .max(3_600, "3600 or less")
    .default(60)
    .describe("The interval between pings."),
  failure: z
    .string("a suffix for the URL's path, such as /fail")
    .regex(/^(\/[^\s?#]+)?$/, 'a path such as /fail, or ""')
    .default("/fail")
    .describe("Appended to the URL's path while notifications cannot be delivered. If empty, pings stop instead."),
}).refine(hasOneUrl, ONE_URL);

const NODE = "a node's name, as in its certificate";
const nodes = z.array(z.string(NODE).regex(/^[a-z0-9]([-a-z0-9.]{0,251}[a-z0-9])?$/, NODE), "a list of nodes");

/** The chart's schema is generated from this. Repeat each refinement in charts/twinrun/templates/validation.yaml. */
export const watchdogConfig = object("an object", {
  listen: endpoint(7700).describe("Where agents and the operator report, over mutual TLS."),
  stateDirectory: path("the directory for open incidents")
    .default("/var/lib/twinrun-watchdog")
    .describe("The directory that stores open incidents across restarts."),
  tls: object("an object with certPath, keyPath and caPath", {
    certPath: path("the watchdog's certificate (PEM)").describe("The certificate file (PEM)."),
    keyPath: path("the watchdog's private key (PEM)").describe("The private key file (PEM)."),
    caPath: path("the CA certificate (PEM)").describe("The CA certificate file (PEM)."),
  }).describe("The watchdog's credentials."),
  sites: z
    .record(z.string(), nodes, "sites with the nodes of each")
    .optional()
    .describe("The nodes to monitor, by site name. Default: the nodes that the operator reports."),
  expects: z
    .array(z.enum(["operator", "monitoring"], "operator or monitoring"), "a list of operator and monitoring")
    .default([])
    .describe("Other required heartbeats: the operator's, and the always-firing alert of Prometheus (monitoring)."),
  alertmanagers: z
    .array(target, "a list of Alertmanagers")
    .max(8, "a list of up to 8 Alertmanagers")
    .default([])
    .describe("Alertmanagers, each of which receives every alert. Set either this field or `webhook`."),
  webhook: webhookTarget.optional().describe("A chat's or other webhook, which receives each change once."),
  outside: outside
    .optional()
    .describe("A dead man's switch: an external service that alerts when the watchdog's pings stop."),
  details: z
    .boolean("true or false")
    .default(false)
    .describe("Include fault messages, with paths and addresses, in notifications."),
  runbookUrl: url.optional().describe("The runbook to link in each notification."),
  metrics: endpoint(9443).optional().describe("Where to serve metrics over mutual TLS. Default: disabled."),
  healthDirectory: path("a directory for health files")
    .optional()
    .describe("The directory for the files that container probes check."),
  logLevel: z
    .enum(["debug", "info", "warn", "error", "silent"], "debug, info, warn, error or silent")
    .default("info")
    .describe("The minimum log level."),
}).superRefine(({ alertmanagers, webhook }, context) => {
  if ((alertmanagers.length === 0) === (webhook === undefined)) {
    const message = "must name at least one Alertmanager, or there must be a webhook instead; not both";
    context.addIssue({ code: "custom", path: ["alertmanagers"], message });
  }
});

export type WatchdogConfig = z.output<typeof watchdogConfig>;

/** Throws an InputFailure that lists all errors. */
export function parseWatchdogConfig(value: unknown, subject: string): WatchdogConfig {
  return parseInput(watchdogConfig, value, subject);
}
