/** Pending switchover requests to an engine. Each gets exactly one response. */
import { randomUUID } from "node:crypto";
import { type EngineMessage } from "../replication/core/assignment.ts";
import { type EngineProcess } from "./engine-process.ts";

type Answer = Pick<Extract<EngineMessage, { tag: "switchoverAnswered" }>, "accepted" | "message">;

const ANSWER_MS = 10_000;

export class SwitchoverRequests {
  readonly #waiting = new Map<string, (answer: Answer) => void>();

  ask(engine: EngineProcess): Promise<Answer> {
    const requestId = randomUUID();
    return new Promise((resolve) => {
      const answer = (given: Answer): void => {
        clearTimeout(timer);
        this.#waiting.delete(requestId);
        resolve(given);
      };
      const timer = setTimeout(() => {
        answer({ accepted: false, message: "the engine did not respond; check the status before retrying" });
      }, ANSWER_MS);
      this.#waiting.set(requestId, answer);
      engine.send({ tag: "switchover", requestId });
    });
  }

  noteAnswer(requestId: string, { accepted, message }: Answer): void {
    this.#waiting.get(requestId)?.({ accepted, message });
  }

  noteEngineEnd(): void {
    for (const answer of this.#waiting.values()) {
      answer({ accepted: false, message: "the engine exited before it responded" });
    }
  }
}
