/** Schema of the web console's configuration file (YAML or JSON). docs/reference/config-files.md is generated from it. */
import { z } from "zod";
import { parseInput } from "../../api/checked-input.ts";

const filePath = z.string("an absolute path").regex(/^\/[^\0]*$/, "an absolute path");
const httpsAddress = (message: string): z.ZodString =>
  z.string(message).refine((text) => URL.canParse(text) && new URL(text).protocol === "https:", message);

const SCOPE_RULE = "one scope without spaces, such as groups";
const MINUTES_RULE = "a number of minutes from 1 to 480";

const oidc = z.strictObject({
  issuer: httpsAddress("the issuer as configured on the API server, such as https://login.example.org").describe(
    "The issuer URL, as configured in the API server.",
  ),
  clientId: z
    .string("the id of the client")
    .min(1, "the id of the client")
    .describe("The client whose ID tokens the API server accepts."),
  clientSecretPath: filePath.optional().describe("A file with the client secret. Omit it for a public client."),
  caPath: filePath.optional().describe("The provider's CA certificate file. Default: the public CAs."),
  scopes: z
    .array(z.string(SCOPE_RULE).regex(/^[!#-[\]-~]+$/, SCOPE_RULE), "a list of scopes")
    .default(["email", "profile", "offline_access"])
    .describe("The scopes to request in addition to openid."),
});

const consoleFields = z.strictObject({
  listen: z
    .strictObject({
      host: z
        .string("a host name or address")
        .min(1, "a host name or address")
        .describe("The host name or IP address."),
      port: z.int("a TCP port").min(0, "a TCP port").max(65_535, "a TCP port").describe("The TCP port."),
    })
    .describe("The HTTPS listen address."),
  address: httpsAddress("the address of the console without a path, such as https://twinrun.example.org")
    .refine(
      (text) => !URL.canParse(text) || text === new URL(text).origin,
      "must have no path, no upper-case letters and no port 443",
    )
    .describe("The console's public URL, without a path. Requests for other host names are rejected."),
  tls: z
    .strictObject({
      certPath: filePath.describe("The certificate file (PEM)."),
      keyPath: filePath.describe("The private key file (PEM)."),
    })
    .describe("The server certificate for that URL."),
  clusters: z
    .array(
      z.strictObject({
        name: z
          .string("a name")
          .regex(/^[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?$/, 'a name of at most 63 lower-case letters, digits and "-"')
          .describe("The display name of the cluster."),
        server: httpsAddress("the address of an API server, such as https://10.0.0.1:6443")
          .optional()
          .describe("The URL of the API server. Default: the cluster of this pod."),
        caPath: filePath.describe("The API server's CA certificate file."),
        trustsOidc: z
          .boolean("true or false")
          .default(false)
          .describe("Whether the API server accepts tokens of the `oidc` provider."),
      }),
      "a list of clusters",
    )
    .min(1, "a list of at least one cluster")
    .refine(
      (clusters) => new Set(clusters.map(({ name }) => name)).size === clusters.length,
      "must not contain duplicate names",
    )
    .describe("The clusters that users can sign in to. The first is the default."),
  oidc: oidc.optional().describe("The OpenID Connect provider. Set it if, and only if, a cluster has `trustsOidc`."),
  tokenSessionMinutes: z
    .int(MINUTES_RULE)
    .min(1, MINUTES_RULE)
    .max(480, MINUTES_RULE)
    .default(60)
    .describe("The session lifetime after signing in with a token."),
  systemNamespace: z.string("a namespace").default("twinrun").describe("The namespace where Twinrun is installed."),
  image: z
    .string("the name of an image")
    .min(1, "the name of an image")
    .optional()
    .describe("The image of import and export pods, for users who cannot read which image the operator uses."),
  logLevel: z.enum(["debug", "info", "warn", "error", "silent"]).default("info").describe("The minimum log level."),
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
