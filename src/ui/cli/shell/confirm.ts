/** Asks for confirmation before something that cannot be undone. */
import { type Session } from "./session.ts";
import { CliFailure } from "../../../lib/cli-failure.ts";
import { type Question } from "../../../lib/confirmation.ts";

/** Throws Refused unless the user confirms. */
export async function confirm({ invocation, terminal, signal }: Session, question: Question): Promise<void> {
  const { explains, asks, word } = question;
  for (const line of explains) {
    terminal.say(line);
  }
  if (invocation.switches.has("yes")) {
    return;
  }
  if (!terminal.canAsk) {
    throw new CliFailure(
      "Refused",
      "nothing was done: confirmation is required, but standard input is not a terminal; pass --yes",
    );
  }
  const answer = await terminal.ask(word === undefined ? `${asks} [y/N]` : `${asks} Type ${word} to continue:`, signal);
  const isYes = word === undefined ? /^y(es)?$/i.test(answer ?? "") : answer === word;
  if (!isYes) {
    throw new CliFailure("Refused", "nothing was done");
  }
}
