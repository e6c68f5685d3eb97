/** Output collection for child processes. */
import type { ChildProcess } from "node:child_process";
import { Failure } from "../../src/lib/failure.ts";

export class LabCommandFailure extends Failure<{ readonly code: "LabCommandFailed"; readonly command: string }> {}

/** Returns stdout, or throws a {@link LabCommandFailure} with all output. `where` names the host in the message. */
export function collectOutput(child: ChildProcess, command: readonly string[], where: string): Promise<string> {
  let output = "";
  let stderr = "";
  child.stdout?.setEncoding("utf8").on("data", (text: string) => (output += text));
  child.stderr?.setEncoding("utf8").on("data", (text: string) => (stderr += text));
  return new Promise((resolve, reject) => {
    child.on("error", reject).on("close", (status, signal) => {
      if (status === 0) {
        resolve(output);
      } else {
        const line = command.join(" ");
        const message = `${line} on ${where} ended with ${signal ?? String(status)}: ${`${stderr}\n${output.slice(-20_000)}`.trim()}`;
        reject(new LabCommandFailure({ code: "LabCommandFailed", command: line }, message));
      }
    });
  });
}
