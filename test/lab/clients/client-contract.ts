/**
 * Protocol of a client process. Options are JSON in the first argument. Over Node's IPC channel the client sends
 * `progress` four times a second, accepts `"stop"` and `"abandon"`, sends one `result` or `failed`, and exits. It also
 * exits when the channel closes.
 */
import type { ClientSession, ClientProgress, ClientResult } from "./client-session.ts";

export type ClientMessage =
  | { readonly tag: "progress"; readonly progress: ClientProgress }
  | { readonly tag: "result"; readonly result: ClientResult }
  | { readonly tag: "failed"; readonly message: string };

const PROGRESS_MS = 250;

/** Entry point of a client process. `createSession` receives the parsed options. */
export async function runClientProcess<Reply>(
  createSession: (options: unknown) => ClientSession<Reply>,
): Promise<void> {
  const session = createSession(JSON.parse(process.argv[2] ?? "{}"));
  process.on("message", (message) => {
    session[message === "abandon" ? "abandon" : "stop"]();
  });
  process.on("disconnect", () => {
    process.exit(1);
  });
  const timer = setInterval(() => {
    send({ tag: "progress", progress: session.progress });
  }, PROGRESS_MS);
  try {
    send({ tag: "result", result: await session.run() });
  } catch (cause) {
    send({
      tag: "failed",
      message: cause instanceof Error ? `${cause.message} (${String(cause.cause)})` : String(cause),
    });
  }
  clearInterval(timer);
  process.removeAllListeners("disconnect");
  process.disconnect?.();
}

function send(message: ClientMessage): void {
  process.send?.(message);
}
