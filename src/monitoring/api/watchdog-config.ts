/**
 * The configuration file of a watchdog (YAML or JSON).
 *
 *   listen: { host: 0.0.0.0, port: 7700 }      # over mutual TLS; agents and operator tell it how they are
 *   stateDirectory: /var/lib/twinrun-watchdog  # what is open, for the next process
 *   tls: { certPath: /etc/twinrun/watchdog.crt, keyPath: /etc/twinrun/watchdog.key, caPath: /etc/twinrun/ca.crt }
 *   sites: { office: [host-a], cellar: [host-b] }      # the nodes to watch; left out: those that the operator names
 *   expects: [operator, monitoring]            # who else must be heard; monitoring: the alert of a Prometheus that always fires
 *   alertmanagers:                             # each is told of everything
 *     - { url: "http://127.0.0.1:9093" }
 *     - { url: "https://alerts.example", tokenPath: /etc/twinrun/token, caPath: /etc/twinrun/alerts-ca.crt }
 *   webhook: { urlPath: /etc/twinrun/webhook } # in place of alertmanagers: gets the same JSON, once for each change
 *   outside:                                   # is asked every so often, and tells people when that ends
 *     url: https://hc-ping.com/...             # or urlPath: a file with the URL
 *     everySeconds: 60
 *     failure: /fail                           # added to the URL's path when nothing can be delivered; "": is silent then
 *   details: false                             # true: notices have the messages of faults, with paths and addresses
 *   runbookUrl: https://...                    # stands in each notice; left out: none
 *   metrics: { host: 0.0.0.0, port: 9443 }     # over mutual TLS; left out: none
 *   healthDirectory: /run/twinrun              # files for the probes of a container; left out: none
 *   logLevel: info
 */
import { z } from "zod";
import { parseInput } from "../../api/checked-input.ts";

const path = (what: string): z.ZodString => {
  const says = `${what}, an absolute path`;
  return z.string(says).regex(/^\/[^\0]*$/, says);
};

const object = <Shape extends z.core.$ZodLooseShape>(what: string, shape: Shape): z.ZodObject<Shape, z.core.$strict> =>
  z.strictObject(shape, { error: (issue) => (issue.code === "unrecognized_keys" ? undefined : what) });

const PORT = "a TCP port from 0 to 65535";
const endpoint = (port: number) =>
  object("an object with host and port", {
    host: z.string("a host name or address").min(1, "a host name or address"),
    port: z.int(PORT).min(0, PORT).max(65_535, PORT).default(port),
  });

const URL_SAYS = "a URL that begins with http:// or https://";
const url = z.string(URL_SAYS).regex(/^https?:\/\/[^\s/]+\S*$/, URL_SAYS);

/** The URL itself is often the secret; it may stand in a file. */
const secretUrl = {
  url: url.optional(),
  urlPath: path("a file with the URL").optional(),
  tokenPath: path("a file with a bearer token").optional(),
  caPath: path("the certificate of the authority that signed the server's (PEM)").optional(),
};
type UrlChoice = { readonly url?: string | undefined; readonly urlPath?: string | undefined };
const hasOneUrl = (value: UrlChoice): boolean => (value.url === undefined) !== (value.urlPath === undefined);
const ONE_URL = "must have either url or urlPath";

const target = object("an object with url or urlPath", secretUrl).refine(hasOneUrl, ONE_URL);

const outside = object("an object with url or urlPath", {
  ...secretUrl,
  everySeconds: z.int("seconds, from 10 to 3600").min(10, "10 or more").max(3_600, "3600 or less").default(60),
  failure: z
    .string("what is added to the URL's path, such as /fail")
    .regex(/^(\/[^\s?#]+)?$/, 'a path such as /fail, or ""')
    .default("/fail"),
}).refine(hasOneUrl, ONE_URL);

const NODE = "a node's name, as in its certificate";
const nodes = z.array(z.string(NODE).regex(/^[a-z0-9]([-a-z0-9.]{0,251}[a-z0-9])?$/, NODE), "a list of nodes");

/** The chart's schema is generated from this. Repeat each refinement in charts/twinrun/templates/validation.yaml. */
export const watchdogConfig = object("an object", {
  listen: endpoint(7700),
  stateDirectory: path("the directory for what is open").default("/var/lib/twinrun-watchdog"),
  tls: object("an object with certPath, keyPath and caPath", {
    certPath: path("the watchdog's certificate (PEM)"),
    keyPath: path("the watchdog's private key (PEM)"),
    caPath: path("the authority's certificate (PEM)"),
  }),
  sites: z.record(z.string(), nodes, "sites with the nodes of each").optional(),
  expects: z
    .array(z.enum(["operator", "monitoring"], "operator or monitoring"), "a list of operator and monitoring")
    .default([]),
  alertmanagers: z.array(target, "a list of Alertmanagers").max(8, "a list of up to 8 Alertmanagers").default([]),
  webhook: target.optional(),
  outside: outside.optional(),
  details: z.boolean("true or false").default(false),
  runbookUrl: url.optional(),
  metrics: endpoint(9443).optional(),
  healthDirectory: path("a directory for health files").optional(),
  logLevel: z.enum(["debug", "info", "warn", "error", "silent"], "debug, info, warn, error or silent").default("info"),
}).superRefine(({ alertmanagers, webhook }, context) => {
  if ((alertmanagers.length === 0) === (webhook === undefined)) {
    const message = "must name at least one Alertmanager, or there must be a webhook instead; not both";
    context.addIssue({ code: "custom", path: ["alertmanagers"], message });
  }
});

export type WatchdogConfig = z.output<typeof watchdogConfig>;

/** Throws an InputFailure that names every mistake. */
export function parseWatchdogConfig(value: unknown, subject: string): WatchdogConfig {
  return parseInput(watchdogConfig, value, subject);
}
