/** `console`: serves the web console locally, with the kubeconfig's credentials. */
import { readPageFiles } from "../../console/page-files.ts";
import { ConsoleServer } from "../../console/console-server.ts";
import { LocalAuthenticator } from "../../console/local-authenticator.ts";
import { createLog } from "../../../platform/telemetry/log.ts";
import { openBrowser } from "../shell/browser.ts";
import { openContexts } from "../shell/connection.ts";
import { usageError } from "../../../lib/cli-failure.ts";
import type { Command, Session } from "../shell/session.ts";
import { pickFlags } from "../shell/command.ts";
import { untilAborted } from "../shell/follow.ts";

const FLAGS = {
  ...pickFlags("port"),
  browser: { help: "open the browser (default); --no-browser only prints the address" },
} as const;

export const CONSOLE_COMMAND: Command = {
  summary: "open the web console locally",
  usage: "",
  arguments: { min: 0, max: 0 },
  flags: FLAGS,
  details: [
    "Shows every VM, node and fault of the clusters in your kubeconfig, with the same permissions as kubectl. " +
      "Your credentials stay in this process. Only this host can connect. It runs until you press Ctrl+C.",
  ],
  examples: [
    { line: "console", summary: "open it in the browser" },
    {
      line: "console --no-browser --port 8123",
      summary: "on a host that you reach with ssh -L 8123:127.0.0.1:8123",
    },
  ],
  run: runConsole,
};

const LOOPBACK_HOST = "127.0.0.1";
const PORT_MAX = 65_535;

/** Runs until ^C. */
async function runConsole(session: Session<typeof FLAGS>): Promise<number> {
  const { terminal, environment, signal, systemNamespace } = session;
  const { texts, numbers, negated } = session.invocation;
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
  await untilAborted(signal);
  await server.close();
  return 0;
}
