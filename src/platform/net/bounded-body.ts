import type { IncomingMessage } from "node:http";

/** Reads an HTTP body as text. Resolves to undefined as soon as it exceeds `bytesMax`, and rejects if it is truncated. */
export function readBoundedBody(message: IncomingMessage, bytesMax: number): Promise<string | undefined> {
  return new Promise((resolve, reject) => {
    const parts: Buffer[] = [];
    let length = 0;
    message.on("data", (part: Buffer) => {
      length += part.length;
      if (length > bytesMax) {
        message.pause();
        resolve(undefined);
      } else {
        parts.push(part);
      }
    });
    message.on("error", reject).on("end", () => resolve(Buffer.concat(parts).toString("utf8")));
  });
}
