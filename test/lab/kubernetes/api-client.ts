/** Minimal API server client for testing its responses: no retries or caching, and only JSON parsing. */
import { readFileSync } from "node:fs";
import { Agent, request } from "node:https";
import type { Certificate } from "./certificates.ts";

export type ApiRequest = {
  readonly body?: unknown;
  /** Content type, which selects the patch type for PATCH. */
  readonly type?: string;
  readonly accept?: string;
  /** Additional headers, e.g. for impersonation. */
  readonly headers?: Readonly<Record<string, string>>;
};
export type ApiResponse = { readonly status: number; readonly body: unknown };

export const applyPatch = "application/apply-patch+yaml";

export class ApiClient {
  readonly #url: string;
  readonly #agent: Agent;

  constructor(url: string, { certPath, keyPath, authorityPath }: Certificate) {
    this.#url = url;
    const [cert, key, ca] = [certPath, keyPath, authorityPath].map((path) => readFileSync(path, "utf8"));
    this.#agent = new Agent({ keepAlive: true, cert, key, ca });
  }

  /** Resolves with any HTTP status; rejects only on transport errors. */
  send(
    method: string,
    path: string,
    { body, type, accept, headers: extraHeaders }: ApiRequest = {},
  ): Promise<ApiResponse> {
    const text = body === undefined ? undefined : JSON.stringify(body);
    const headers = {
      accept: accept ?? "application/json, */*",
      "content-type": type ?? "application/json",
      ...extraHeaders,
    };
    return new Promise((resolve, reject) => {
      const sent = request(`${this.#url}${path}`, { method, headers, agent: this.#agent }, (response) => {
        let received = "";
        response.setEncoding("utf8").on("data", (part: string) => (received += part));
        response.on("error", reject).on("end", () => {
          resolve({ status: response.statusCode ?? 0, body: parseBody(received) });
        });
      });
      sent.on("error", reject).end(text);
    });
  }

  /** False also if the server is unreachable. */
  exists(path: string): Promise<boolean> {
    return this.send("GET", path).then(
      ({ status }) => status === 200,
      () => false,
    );
  }

  /** Resolves at the list's first change after this resourceVersion, or after a minute. */
  waitForChange(path: string, resourceVersion: string, signal: AbortSignal): Promise<void> {
    const query = `watch=1&timeoutSeconds=60&resourceVersion=${resourceVersion}`;
    return new Promise((resolve, reject) => {
      const sent = request(`${this.#url}${path}?${query}`, { agent: this.#agent, signal }, (response) => {
        response.on("error", reject).on("end", resolve);
        response.once("data", () => {
          resolve();
          sent.destroy();
        });
      });
      sent.on("error", reject).end();
    });
  }

  close(): void {
    this.#agent.destroy();
  }
}

function parseBody(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    return text; // Health endpoints return plain text.
  }
}
