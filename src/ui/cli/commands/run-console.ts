/** `console`: serves the web console locally, with the kubeconfig's credentials. */
import { readPageFiles } from "../../console/page-files.ts";
import { ConsoleServer } from "../../console/console-server.ts";
import { LocalAuthenticator } from "../../console/local-authenticator.ts";
import { createLog } from "../../../platform/telemetry/log.ts";
import { openBrowser } from "../shell/browser.ts";
import type { Invocation } from "../shell/command-line.ts";
import { openContexts } from "../shell/connection.ts";
import type { Terminal } from "../shell/terminal.ts";
import { usageError } from "../../../lib/cli-failure.ts";

const LOOPBACK_HOST = "127.0.0.1";
const PORT_MAX = 65_535;

type ConsoleCommandOptions = {
  readonly invocation: Invocation;
  readonly terminal: Terminal;
  readonly environment: NodeJS.ProcessEnv;
  readonly systemNamespace: string;
  /** Aborted by ^C, which is how it ends. */
  readonly signal: AbortSignal;
};

export async function runConsole({
  invocation,
  terminal,
  environment,
  ...rest
}: ConsoleCommandOptions): Promise<number> {
  const { texts, numbers, negated } = invocation;
  const { signal, systemNamespace } = rest;
  const port = numbers.get("port") ?? 0;
  if (port > PORT_MAX) {
    throw usageError(`--port must be a TCP port, not ${port}`);
  }
  const contexts = await openContexts(
    { kubeconfig: texts.get("kubeconfig"), context: texts.get("context") },
    environment,
  );
  const authenticator = new LocalAuthenticator({ ...contexts, systemNamespace });
  const log = createLog({ level: "error", role: "console", fileDescriptor: 2 });
  const server = await ConsoleServer.open({
    host: LOOPBACK_HOST,
    port,
    authenticator,
    files: readPageFiles(),
    transfers: { systemNamespace },
    log,
  }).catch((error: unknown) => {
    if ((error as NodeJS.ErrnoException).code === "EADDRINUSE") {
      throw usageError(`port ${port} is in use: choose another --port, or leave it out`);
    }
    throw error;
  });
  const formatAddress = (isReusable: boolean): string =>
    `${server.address}/#ticket=${authenticator.createTicket(isReusable)}`;
  terminal.print([formatAddress(true)]);
  terminal.log("Anyone with this URL has your permissions. It is valid until you stop this command (Ctrl+C).");
  if (!negated.has("browser")) {
    openBrowser(formatAddress(false), environment, signal);
  }
  await new Promise<void>((resolve) => {
    signal.addEventListener("abort", () => resolve());
  });
  await server.close();
  return 0;
}
