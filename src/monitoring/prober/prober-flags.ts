/** The prober's command line. */
import { parseArgs } from "node:util";
import { messageOf } from "../../lib/failure.ts";
import { FlagFailure } from "../../lib/flag-failure.ts";
import { type HostPort, parseHostPort } from "../../lib/host-port.ts";
import { type TlsCredentials } from "../../platform/net/tls.ts";
import { LOG_LEVELS, type LogLevel } from "../../platform/telemetry/log.ts";

export type ProberFlags = {
  readonly listen: HostPort;
  readonly tls: TlsCredentials["files"];
  readonly credentialsDirectory: string | undefined;
  readonly logLevel: LogLevel;
};

export const PROBER_USAGE = `usage: twinrun prober --listen HOST:PORT --cert FILE --key FILE --ca FILE
    [--credentials DIRECTORY] [--log-level ${LOG_LEVELS.join("|")}]`;

const TEXT = { type: "string" } as const;
const OPTIONS = { listen: TEXT, cert: TEXT, key: TEXT, ca: TEXT, credentials: TEXT, "log-level": TEXT };
type Flag = keyof typeof OPTIONS;

/** Throws a {@link FlagFailure}. */
export function parseProberFlags(args: readonly string[]): ProberFlags {
  let values: Readonly<Partial<Record<Flag, string>>>;
  try {
    ({ values } = parseArgs({ args: [...args], options: OPTIONS }));
  } catch (error) {
    throw new FlagFailure(messageOf(error));
  }
  const required = (flag: Flag): string => {
    const value = values[flag] ?? "";
    if (value === "") {
      throw new FlagFailure(`--${flag} is missing`);
    }
    return value;
  };
  const listen = parseHostPort(required("listen"));
  if (listen === undefined) {
    throw new FlagFailure(`--listen ${required("listen")} is no HOST:PORT; write an IPv6 address as [ADDRESS]:PORT`);
  }
  const logLevel = LOG_LEVELS.find((level) => level === (values["log-level"] ?? "info"));
  if (logLevel === undefined) {
    throw new FlagFailure(`--log-level must be one of ${LOG_LEVELS.join(", ")}`);
  }
  const tls = { certPath: required("cert"), keyPath: required("key"), caPath: required("ca") };
  return { listen, tls, credentialsDirectory: values.credentials, logLevel };
}
