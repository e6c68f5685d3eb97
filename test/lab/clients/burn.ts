/**
 * CPU-bound workload: the guest runs a loop N times per request, timed by the client. Requests are long, so the result
 * reflects checkpoint pauses rather than reply latency. `perSecond` counts requests; multiply by `turns` for
 * iterations.
 */
import { guestPorts } from "../guests.ts";
import { Conversation, defaultConversation, type ConversationOptions } from "./conversation.ts";
import { runClientProcess } from "./client-contract.ts";
import { connectToGuest, ReplyConnection, takeLine } from "./reply-connection.ts";

export type BurnOptions = Partial<ConversationOptions> & {
  readonly host: string;
  /** Iterations per request; the busybox guest runs about 50,000 per second under TCG. */
  readonly turns: number;
};

export function planBurn(options: BurnOptions): Conversation<string> {
  const { host, turns } = options;
  return new Conversation(
    {
      open: async (connection) =>
        new ReplyConnection(await connectToGuest(host, guestPorts.burn + connection), takeLine),
      phrase: () => `${turns}\n`,
      judge: (_, __, reply) =>
        reply === String(turns) ? undefined : { kind: "wrong", detail: `answered ${JSON.stringify(reply)}` },
    },
    { ...defaultConversation, ...options },
  );
}

if (import.meta.main) {
  await runClientProcess((options) => planBurn(options as BurnOptions));
}
