/**
 * Client of the busybox guest's web shop (serve-web-shop.sh). Places orders over one HTTP connection; each must be stored.
 */
import { runClientProcess } from "./client-contract.ts";
import { Conversation, type ConversationOptions, defaultConversation } from "./conversation.ts";
import { connectToGuest, ReplyConnection, type TakeReply } from "./reply-connection.ts";

export type CustomerOptions = Partial<ConversationOptions> & { readonly host: string };

/** Parses a response's one-line body. */
const takeBody: TakeReply<string> = (received) => {
  const [whole, body] = /^.*?\r\n\r\n(.*?)\n/s.exec(received.toString("latin1")) ?? [];
  return whole === undefined || body === undefined ? undefined : { reply: body, lengthBytes: whole.length };
};

function planCustomer(options: CustomerOptions): Conversation<string> {
  return new Conversation<string>(
    {
      open: async () => new ReplyConnection(await connectToGuest(options.host, 80), takeBody),
      phrase: () => "GET /order HTTP/1.1\r\nHost: shop\r\n\r\n",
      judge: (_connection, _number, body) => (body === "stored" ? undefined : { kind: "wrong", detail: body }),
    },
    { ...defaultConversation, ...options },
  );
}

if (import.meta.main) {
  await runClientProcess((options) => planCustomer(options as CustomerOptions));
}
