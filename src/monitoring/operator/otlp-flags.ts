/** The operator's flags for an OTLP receiver. */
import { FlagFailure } from "../../lib/flag-failure.ts";
import type { WebTarget } from "../../platform/net/web-request.ts";
import type { FlagValues } from "../../lib/flag-table.ts";

export const OTLP_FLAGS = {
  otlp: { value: "URL", help: "the OTLP/HTTP receiver of probe metrics" },
  "otlp-headers": { value: "DIR", help: "a directory with one file per HTTP header to send to that receiver" },
  "otlp-ca": { value: "FILE", help: "the CA certificate of that receiver (default: the public CAs)" },
} as const;

type OtlpValues = Partial<FlagValues<typeof OTLP_FLAGS>>;

/** The receiver's base URL, without `/v1/metrics`; undefined where nothing is exported. Throws a {@link FlagFailure}. */
export function parseOtlpFlags(values: OtlpValues): WebTarget | undefined {
  const { otlp, "otlp-headers": headersPath, "otlp-ca": caPath } = values;
  if (otlp === undefined) {
    if ((headersPath ?? caPath) !== undefined) {
      throw new FlagFailure("--otlp is missing: the URL of the receiver that --otlp-headers and --otlp-ca are for");
    }
    return undefined;
  }
  const url = parseReceiver(otlp);
  if (caPath !== undefined && url.protocol !== "https:") {
    throw new FlagFailure("--otlp-ca needs an --otlp that begins with https://");
  }
  return { url: url.href, headersPath, caPath };
}

/** The messages do not repeat the URL, because it may hold a password. */
function parseReceiver(text: string): URL {
  const url = URL.canParse(text) ? new URL(text) : undefined;
  if (url === undefined || !/^https?:$/.test(url.protocol)) {
    throw new FlagFailure("--otlp is not the URL of an OTLP/HTTP receiver, such as http://collector.monitoring:4318");
  }
  if (url.username !== "" || url.password !== "") {
    throw new FlagFailure("--otlp must not contain a user or password: set the Authorization header in --otlp-headers");
  }
  url.pathname = url.pathname.replace(/\/v1\/metrics\/?$/, "");
  return url;
}
