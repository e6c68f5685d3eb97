/**
 * Prober entry point: sends the probes of `spec.monitoring` to guests, as assigned by the operator. See prober-flags.ts.
 *
 * It writes no files and needs no privileges. Exits cleanly on SIGTERM and SIGINT. Exit status 2: invalid flags; 1: any
 * other error.
 */
import { Failure } from "../lib/failure.ts";
import { parseNetFailure } from "../platform/net/net-failure.ts";
import { TlsCredentials } from "../platform/net/tls.ts";
import { parseProberFlags, PROBER_PROGRAM, type ProberFlags } from "../monitoring/prober/prober-flags.ts";
import { openProberServer } from "../monitoring/prober/prober-server.ts";
import { Prober } from "../monitoring/prober/prober.ts";
import { createLog, type ProcessLog } from "../platform/telemetry/log.ts";
import { parseFlagsOrExit } from "../platform/linux/flag-parser.ts";

const CERTIFICATE_CHECK_MS = 15_000;

async function serve({ listen, tls, credentialsDirectory }: ProberFlags, log: ProcessLog): Promise<void> {
  const credentials = await TlsCredentials.open(tls, CERTIFICATE_CHECK_MS);
  credentials.onReloaded((failure) => {
    log[failure === undefined ? "info" : "warn"]({}, failure?.message ?? "the new certificate is in use");
  });
  const prober = new Prober({ credentialsDirectory, log });
  const server = await openProberServer({ listen, credentials, prober, log }).catch((error: unknown) => {
    throw parseNetFailure(error, listen);
  });
  const stop = (signal: string): void => {
    log.info({ signal }, "prober stopping");
    prober.close();
    log.flush();
    process.exit(0);
  };
  process.on("SIGTERM", stop).on("SIGINT", stop);
  log.info({ port: server.port }, "prober started");
}

function exitWithError(error: unknown, log: ProcessLog): never {
  log.error({ error }, error instanceof Failure ? error.message : "the prober is exiting because of a bug");
  log.flush();
  process.exit(1);
}

const flags = parseFlagsOrExit(PROBER_PROGRAM, parseProberFlags);
const log = createLog({ level: flags.logLevel, role: "prober" });
process.on("uncaughtException", (error) => exitWithError(error, log));
await serve(flags, log).catch((error: unknown) => exitWithError(error, log));
