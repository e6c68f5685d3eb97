/**
 * The configuration file of the web console in a cluster (YAML or JSON).
 *
 *   listen: { host: 0.0.0.0, port: 8443 }
 *   address: https://twinrun.example.org       # as users type it; requests for any other name are refused
 *   tls: { certPath: /etc/twinrun/tls/tls.crt, keyPath: /etc/twinrun/tls/tls.key }
 *   clusters:                                  # where users may sign in, the first is the default
 *     - { name: berlin, caPath: /etc/twinrun/cluster/ca.crt, trustsOidc: true }      # the cluster of this pod
 *     - { name: hamburg, server: https://10.0.0.1:6443, caPath: /etc/twinrun/console/hamburg.crt }
 *   oidc:                                      # optional; for the clusters that have trustsOidc
 *     { issuer: https://login.example.org, clientId: kubernetes, clientSecretPath: /etc/twinrun/oidc/clientSecret }
 *   tokenSessionMinutes: 60                    # how long a pasted token keeps a user signed in
 *   systemNamespace: twinrun
 *   image: docker.io/twinrun/twinrun:0.1.0     # for the pods of imports and exports, if a user may not see the operator's
 *   logLevel: info
 */
import { z } from "zod";
import { parseInput } from "../../api/checked-input.ts";

const filePath = z.string("an absolute path").regex(/^\/[^\0]*$/, "an absolute path");
const httpsAddress = (says: string): z.ZodString =>
  z.string(says).refine((text) => URL.canParse(text) && new URL(text).protocol === "https:", says);

const SCOPE_RULE = "one scope without spaces, such as groups";
const MINUTES_RULE = "a number of minutes from 1 to 480";

const oidc = z.strictObject({
  issuer: httpsAddress("the issuer as configured on the API server, such as https://login.example.org"),
  clientId: z.string("the id of the client").min(1, "the id of the client"),
  /** Without it the console is a public client. */
  clientSecretPath: filePath.optional(),
  /** Defaults to the public CAs. */
  caPath: filePath.optional(),
  scopes: z
    .array(z.string(SCOPE_RULE).regex(/^[!#-[\]-~]+$/, SCOPE_RULE), "a list of scopes")
    .default(["email", "profile", "offline_access"]),
});

const consoleFields = z.strictObject({
  listen: z.strictObject({
    host: z.string("a host name or address").min(1, "a host name or address"),
    port: z.int("a TCP port").min(0, "a TCP port").max(65_535, "a TCP port"),
  }),
  address: httpsAddress("the address of the console without a path, such as https://twinrun.example.org").refine(
    (text) => !URL.canParse(text) || text === new URL(text).origin,
    "must have no path, no upper-case letters and no port 443",
  ),
  tls: z.strictObject({ certPath: filePath, keyPath: filePath }),
  clusters: z
    .array(
      z.strictObject({
        name: z
          .string("a name")
          .regex(/^[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?$/, 'a name of at most 63 lower-case letters, digits and "-"'),
        /** Defaults to the cluster that this pod runs in. */
        server: httpsAddress("the address of an API server, such as https://10.0.0.1:6443").optional(),
        caPath: filePath,
        trustsOidc: z.boolean("true or false").default(false),
      }),
      "a list of clusters",
    )
    .min(1, "a list of at least one cluster")
    .refine(
      (clusters) => new Set(clusters.map(({ name }) => name)).size === clusters.length,
      "must not contain duplicate names",
    ),
  oidc: oidc.optional(),
  tokenSessionMinutes: z.int(MINUTES_RULE).min(1, MINUTES_RULE).max(480, MINUTES_RULE).default(60),
  systemNamespace: z.string("a namespace").default("twinrun"),
  image: z.string("the name of an image").min(1, "the name of an image").optional(),
  logLevel: z.enum(["debug", "info", "warn", "error", "silent"]).default("info"),
});

/** The chart's schema is generated from this. Repeat each refinement in charts/twinrun/templates/validation.yaml. */
export const consoleConfig = consoleFields.refine(
  (config) => (config.oidc !== undefined) === config.clusters.some(({ trustsOidc }) => trustsOidc),
  { path: ["oidc"], error: "must be given if, and only if, one of the clusters has trustsOidc: true" },
);

export type ConsoleConfig = z.output<typeof consoleConfig>;

/** `subject` is the path of the file. Throws an InputFailure that lists every error. */
export const parseConsoleConfig = (value: unknown, subject: string): ConsoleConfig =>
  parseInput(consoleConfig, value, subject);
