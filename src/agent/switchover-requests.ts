/** The planned hand-overs that an engine was asked for and has not answered yet. Each request gets exactly one answer. */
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
        answer({ accepted: false, message: "the engine did not answer; look at the status before asking again" });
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
      answer({ accepted: false, message: "the engine ended before it answered" });
    }
  }
}
