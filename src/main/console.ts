/**
 * Entry point of the in-cluster web console: `console.ts --config=FILE`; see ui/api/console-config.ts. (Locally, use
 * `kubectl twinrun console`.) `console.ts --compile` only loads all code, to populate NODE_COMPILE_CACHE.
 *
 * Exits cleanly on SIGTERM and SIGINT; browsers reconnect to another replica. Exit status 2: invalid flags or
 * configuration; 1: it cannot serve.
 */
import { InputFailure } from "../api/checked-input.ts";
import { type ConsoleConfig, parseConsoleConfig } from "../ui/api/console-config.ts";
import { SIGNED_IN_PATH } from "../ui/api/console-protocol.ts";
import { ConsoleServer, type ConsoleTls } from "../ui/console/console-server.ts";
import type { IdentityProvider } from "../ui/console/identity-provider.ts";
import { readPageFiles } from "../ui/console/page-files.ts";
import { deriveSessionKey } from "../ui/console/sealed-cookies.ts";
import { TokenAuthenticator } from "../ui/console/token-authenticator.ts";
import { readConfigYaml } from "../platform/kube/config-yaml.ts";
import { Failure } from "../lib/failure.ts";
import { createLog, type ProcessLog } from "../platform/telemetry/log.ts";
import { formatProgramUsage } from "../lib/usage-text.ts";
import { formatHostPort } from "../lib/host-port.ts";
import { parseFlags, parseFlagsOrExit } from "../platform/linux/flag-parser.ts";
import { CONSOLE_PROGRAM } from "../ui/console/console-flags.ts";
import { readConfigText, readPemFile } from "../platform/linux/config-text.ts";

const CERTIFICATE_POLL_MS = 60_000;

function readConfig(path = ""): ConsoleConfig {
  try {
    if (path === "") {
      throw new Error(formatProgramUsage(CONSOLE_PROGRAM));
    }
    return parseConsoleConfig(readConfigYaml(path, "console"), path);
  } catch (error) {
    process.stderr.write(`${(error as Error).message}\n`);
    return process.exit(error instanceof InputFailure || path === "" ? 2 : 1);
  }
}

const readTls = ({ tls }: ConsoleConfig): ConsoleTls => ({
  cert: readPemFile(tls.certPath),
  key: readPemFile(tls.keyPath),
});

/** Uses the IP address, because the cluster's DNS may have run on the node that just failed. */
function findInClusterServer(cluster: string): URL {
  const { KUBERNETES_SERVICE_HOST: host = "", KUBERNETES_SERVICE_PORT: port = "443" } = process.env;
  if (host === "") {
    throw new Error(
      `the cluster ${cluster} has no server, and the console is not running in a pod: add the address of its API server`,
    );
  }
  return new URL(`https://${formatHostPort({ host, port })}`);
}

/** The library is loaded only where a provider is configured. */
async function openProvider({ oidc, address }: ConsoleConfig, log: ProcessLog): Promise<IdentityProvider | undefined> {
  if (oidc === undefined) {
    return undefined;
  }
  const { clientSecretPath: path, caPath, ...client } = oidc;
  const readSecret = path === undefined ? undefined : (): string => readConfigText(path).trim();
  readSecret?.(); // Fail now rather than at the first sign-in if the file is missing.
  const ca = caPath === undefined ? undefined : readPemFile(caPath);
  const redirectUri = address + SIGNED_IN_PATH;
  return new (await import("../ui/console/identity-provider.ts")).IdentityProvider({
    ...client,
    readSecret,
    ca,
    redirectUri,
    log,
  });
}

async function serve(config: ConsoleConfig, log: ProcessLog): Promise<void> {
  let tls = readTls(config);
  const clusters = config.clusters.map(({ server, caPath, ...cluster }) => ({
    ...cluster,
    server: server === undefined ? findInClusterServer(cluster.name) : new URL(server),
    ca: readPemFile(caPath),
  }));
  const { address, systemNamespace } = config;
  const authenticator = new TokenAuthenticator({
    clusters,
    systemNamespace,
    readKey: () => deriveSessionKey(tls.key),
    tokenSessionMs: config.tokenSessionMinutes * 60_000,
    provider: await openProvider(config, log),
  });
  const server = await ConsoleServer.open({
    ...config.listen,
    address,
    tls,
    authenticator,
    files: readPageFiles(),
    transfers: { systemNamespace, ownImage: config.image },
    log,
  });
  log.info({ address, port: server.port }, "console started");
  // Renewal replaces the certificate in place.
  const timer = setInterval(() => {
    try {
      const next = readTls(config);
      if (!next.cert.equals(tls.cert)) {
        server.useCertificate(next);
        tls = next;
      }
    } catch (error) {
      log.error({ error }, "the renewed certificate cannot be used; the earlier one stays in use");
    }
  }, CERTIFICATE_POLL_MS);
  const stop = (signal: string): void => {
    log.info({ signal }, "console stopping");
    clearInterval(timer);
    void server.close().then(() => {
      log.flush();
      process.exit(0);
    });
  };
  process.once("SIGTERM", stop).once("SIGINT", stop);
}

function exitWithError(error: unknown, log: ProcessLog): never {
  log.error({ error }, error instanceof Failure ? error.message : "the console is exiting because of an error");
  log.flush();
  process.exit(1);
}

/** Loads the modules that the console otherwise loads when they are first needed. */
async function loadAll(): Promise<unknown> {
  return [
    (await import("../ui/console/identity-provider.ts")).IdentityProvider,
    (await import("../ui/console/run-diagnostics.ts")).runDiagnostics,
    (await import("../ui/console/transfer/page-import.ts")).importFromPage,
    (await import("../ui/console/transfer/page-export.ts")).exportToPage,
    (await import("../platform/kube/pod-stream.ts")).PodStream,
  ];
}

const flags = parseFlagsOrExit(CONSOLE_PROGRAM, (args) => parseFlags(CONSOLE_PROGRAM.flags, args));
if (flags.compile === true) {
  await loadAll();
  process.exit(0);
}
const config = readConfig(flags.config);
const log = createLog({ level: config.logLevel, role: "console" });
process.on("uncaughtException", (error) => exitWithError(error, log));
try {
  await serve(config, log);
} catch (error) {
  exitWithError(error, log);
}
