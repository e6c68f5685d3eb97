/** One HTTP request with limits on its time and its response, for stores that must know whether a failed request was sent. */
import { request as requestHttp } from "node:http";
import { type RequestOptions, request as requestHttps } from "node:https";
import { startLateTimer } from "../telemetry/late-timer.ts";

export type BoundedRequest = RequestOptions & {
  readonly body: string | undefined;
  readonly timeoutMs: number;
  readonly responseLengthMax: number;
};

export type BoundedReply =
  | { readonly tag: "answered"; readonly status: number; readonly text: string }
  /** If `isSent` is false, the request cannot have reached the server. */
  | { readonly tag: "failed"; readonly isSent: boolean; readonly isTimeout: boolean; readonly why: string };

/** Never retries. */
export function sendBoundedRequest(
  url: URL,
  { body, timeoutMs, responseLengthMax, ...options }: BoundedRequest,
): Promise<BoundedReply> {
  return new Promise((resolve) => {
    let isSent = false;
    const fail = (why: string, isTimeout = false): void => {
      stopTimer();
      resolve({ tag: "failed", isSent, isTimeout, why });
      request.destroy();
    };
    const isHttps = url.protocol === "https:";
    const request = (isHttps ? requestHttps : requestHttp)(url, options);
    const stopTimer = startLateTimer(timeoutMs, () => fail(`no response within ${Math.round(timeoutMs)} ms`, true));
    request.on("error", (error) => fail(error.message));
    request.on("response", (response) => {
      let text = "";
      response.setEncoding("utf8").on("data", (chunk: string) => {
        text += chunk;
        if (text.length > responseLengthMax) {
          fail("the response is too long");
        }
      });
      response.on("error", (error) => fail(error.message));
      response.on("end", () => {
        stopTimer();
        resolve({ tag: "answered", status: response.statusCode ?? 0, text });
      });
    });
    // Nothing of the request leaves before the connection is set up, which includes the TLS handshake.
    request.on("socket", (socket) => {
      isSent = !socket.connecting;
      if (!isSent) {
        socket.once(isHttps ? "secureConnect" : "connect", () => (isSent = true));
      }
    });
    request.end(body);
  });
}
