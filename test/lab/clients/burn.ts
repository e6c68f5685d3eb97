/**
 * CPU-bound workload: the guest runs a loop N times per request, timed by the client. Requests are long, so the result
 * reflects checkpoint pauses rather than reply latency. `perSecond` counts requests; multiply by `turns` for
 * iterations.
 */
import { guestPorts } from "../guests.ts";
import { ClientSession, defaultSessionOptions, type ClientSessionOptions } from "./client-session.ts";
import { runClientProcess } from "./client-contract.ts";
import { connectToGuest, ReplyConnection, parseLine } from "./reply-connection.ts";

export type BurnOptions = Partial<ClientSessionOptions> & {
  readonly host: string;
  /** Iterations per request; the busybox guest runs about 50,000 per second under TCG. */
  readonly turns: number;
};

export function createBurnSession(options: BurnOptions): ClientSession<string> {
  const { host, turns } = options;
  return new ClientSession(
    {
      open: async (connection) =>
        new ReplyConnection(await connectToGuest(host, guestPorts.burn + connection), parseLine),
      encodeRequest: () => `${turns}\n`,
      checkResult: (_, __, reply) =>
        reply === String(turns) ? undefined : { kind: "wrong", detail: `answered ${JSON.stringify(reply)}` },
    },
    { ...defaultSessionOptions, ...options },
  );
}

if (import.meta.main) {
  await runClientProcess((options) => createBurnSession(options as BurnOptions));
}
