/** Pending switchover requests to an engine. Each gets exactly one response. */
import { randomUUID } from "node:crypto";
import type { EngineMessage } from "../replication/core/assignment.ts";
import type { EngineProcess } from "./engine-process.ts";

type EngineResponse = Pick<Extract<EngineMessage, { tag: "switchoverAnswered" }>, "accepted" | "message">;

const RESPONSE_TIMEOUT_MS = 10_000;

export class SwitchoverRequests {
  readonly #pending = new Map<string, (response: EngineResponse) => void>();

  request(engine: EngineProcess): Promise<EngineResponse> {
    const requestId = randomUUID();
    return new Promise((resolve) => {
      const respond = (response: EngineResponse): void => {
        clearTimeout(timer);
        this.#pending.delete(requestId);
        resolve(response);
      };
      const timer = setTimeout(() => {
        respond({ accepted: false, message: "the engine did not respond; check the status before retrying" });
      }, RESPONSE_TIMEOUT_MS);
      this.#pending.set(requestId, respond);
      engine.send({ tag: "switchover", requestId });
    });
  }

  onResponse(requestId: string, { accepted, message }: EngineResponse): void {
    this.#pending.get(requestId)?.({ accepted, message });
  }

  onEngineExit(): void {
    for (const respond of this.#pending.values()) {
      respond({ accepted: false, message: "the engine exited before it responded" });
    }
  }
}
