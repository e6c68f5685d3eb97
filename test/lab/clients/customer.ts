/**
 * Client of the busybox guest's web shop (serve-web-shop.sh). Places orders over one HTTP connection; each must be stored.
 */
import { runClientProcess } from "./client-contract.ts";
import { ClientSession, type ClientSessionOptions, defaultSessionOptions } from "./client-session.ts";
import { connectToGuest, ReplyConnection, type ReplyParser } from "./reply-connection.ts";

export type CustomerOptions = Partial<ClientSessionOptions> & { readonly host: string };

/** Parses a response's one-line body. */
const parseBody: ReplyParser<string> = (received) => {
  const [response, body] = /^.*?\r\n\r\n(.*?)\n/s.exec(received.toString("latin1")) ?? [];
  return response === undefined || body === undefined ? undefined : { reply: body, lengthBytes: response.length };
};

function createCustomerSession(options: CustomerOptions): ClientSession<string> {
  return new ClientSession<string>(
    {
      open: async () => new ReplyConnection(await connectToGuest(options.host, 80), parseBody),
      encodeRequest: () => "GET /order HTTP/1.1\r\nHost: shop\r\n\r\n",
      checkResult: (_connection, _number, body) => (body === "stored" ? undefined : { kind: "wrong", detail: body }),
    },
    { ...defaultSessionOptions, ...options },
  );
}

if (import.meta.main) {
  await runClientProcess((options) => createCustomerSession(options as CustomerOptions));
}
