/** Asks for confirmation before something that cannot be undone. */
import type { Session } from "./session.ts";
import { CliFailure } from "../../../lib/cli-failure.ts";
import type { ConfirmationPrompt } from "../../../lib/confirmation.ts";

/** Throws Refused unless the user confirms. */
export async function confirm(
  { invocation, terminal, signal }: Session,
  confirmation: ConfirmationPrompt,
): Promise<void> {
  const { explains, asks, word } = confirmation;
  for (const line of explains) {
    terminal.log(line);
  }
  if (invocation.switches.has("yes")) {
    return;
  }
  if (!terminal.isInteractive) {
    throw new CliFailure(
      "Refused",
      "nothing was done: confirmation is required, but standard input is not a terminal; pass --yes",
    );
  }
  const response = await terminal.prompt(
    word === undefined ? `${asks} [y/N]` : `${asks} Type ${word} to continue:`,
    signal,
  );
  const isYes = word === undefined ? /^y(es)?$/i.test(response ?? "") : response === word;
  if (!isYes) {
    throw new CliFailure("Refused", "nothing was done");
  }
}
