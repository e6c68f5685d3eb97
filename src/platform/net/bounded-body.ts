import { type IncomingMessage } from "node:http";

/** The body of a request or an answer as text; undefined as soon as it has more than `bytesMax`. Rejects if it breaks off. */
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
    message.on("error", reject).on("end", () => {
      resolve(Buffer.concat(parts).toString("utf8"));
    });
  });
}
