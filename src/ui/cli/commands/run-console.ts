/** `console`: serves the web console locally, with the kubeconfig's credentials. */
import { readPageFiles } from "../../console/page-files.ts";
import { ConsoleServer } from "../../console/console-server.ts";
import { LocalAuthenticator } from "../../console/local-authenticator.ts";
import { createLog } from "../../../platform/telemetry/log.ts";
import { openBrowser } from "../shell/browser.ts";
import { type Invocation } from "../shell/command-line.ts";
import { openContexts } from "../shell/connection.ts";
import { type Terminal } from "../shell/terminal.ts";
import { usageWrong } from "../../../lib/cli-failure.ts";

const OWN_HOST = "127.0.0.1";
const PORT_MAX = 65_535;

type Start = {
  readonly invocation: Invocation;
  readonly terminal: Terminal;
  readonly environment: NodeJS.ProcessEnv;
  readonly systemNamespace: string;
  /** Aborted by ^C, which is how it ends. */
  readonly signal: AbortSignal;
};

export async function runConsole({ invocation, terminal, environment, ...rest }: Start): Promise<number> {
  const { texts, numbers, refused } = invocation;
  const { signal, systemNamespace } = rest;
  const port = numbers.get("port") ?? 0;
  if (port > PORT_MAX) {
    throw usageWrong(`--port must be a TCP port, not ${port}`);
  }
  const contexts = await openContexts(
    { kubeconfig: texts.get("kubeconfig"), context: texts.get("context") },
    environment,
  );
  const visitor = new LocalAuthenticator({ ...contexts, systemNamespace });
  const log = createLog({ level: "error", role: "console", fileDescriptor: 2 });
  const server = await ConsoleServer.open({
    host: OWN_HOST,
    port,
    visitors: visitor,
    files: readPageFiles(),
    transfers: { systemNamespace },
    log,
  }).catch((error: unknown) => {
    if ((error as NodeJS.ErrnoException).code === "EADDRINUSE") {
      throw usageWrong(`port ${port} is in use: choose another --port, or leave it out`);
    }
    throw error;
  });
  const writeAddress = (isLasting: boolean): string => `${server.address}/#ticket=${visitor.makeTicket(isLasting)}`;
  terminal.print([writeAddress(true)]);
  terminal.say("Anyone with this URL has your permissions. It is valid until you stop this command (Ctrl+C).");
  if (!refused.has("browser")) {
    openBrowser(writeAddress(false), environment, signal);
  }
  await new Promise<void>((resolve) => {
    signal.addEventListener("abort", () => {
      resolve();
    });
  });
  await server.close();
  return 0;
}
