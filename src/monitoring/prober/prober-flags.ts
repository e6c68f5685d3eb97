/** The prober's command line. */
import type { HostPort } from "../../lib/host-port.ts";
import type { TlsCredentials } from "../../platform/net/tls.ts";
import { LOG_LEVEL_FLAG, type LogLevel } from "../../platform/telemetry/log.ts";
import { HOST_PORT_VALUE, type ProgramSpec, REQUIRED_TLS_FLAGS } from "../../lib/flag-table.ts";
import { parseFlags } from "../../platform/linux/flag-parser.ts";

export type ProberFlags = {
  readonly listen: HostPort;
  readonly tls: TlsCredentials["files"];
  readonly credentialsDirectory: string | undefined;
  readonly logLevel: LogLevel;
};

export const PROBER_PROGRAM = {
  name: "twinrun prober",
  summary: "Probes the services of VMs. The operator starts it in the namespaces of monitored VMs.",
  flags: {
    listen: { value: HOST_PORT_VALUE, required: true, help: "the address that the operator connects to" },
    ...REQUIRED_TLS_FLAGS,
    credentials: { value: "DIR", help: "the directory with the Secrets that probes use" },
    "log-level": LOG_LEVEL_FLAG,
  },
} as const satisfies ProgramSpec;

export function parseProberFlags(args: readonly string[]): ProberFlags {
  const { listen, cert, key, ca, credentials, "log-level": logLevel } = parseFlags(PROBER_PROGRAM.flags, args);
  return { listen, tls: { certPath: cert, keyPath: key, caPath: ca }, credentialsDirectory: credentials, logLevel };
}
