/** `twinrun join`: accepts invitations; see platform/net/renewal/join.ts. Exits with status 2 for any error. */
import { messageOf } from "../lib/failure.ts";
import { FlagFailure } from "../lib/flag-failure.ts";
import { parseFlagsOrExit, tokenizeFlags } from "../platform/linux/flag-parser.ts";
import { parseInvitations } from "../platform/net/renewal/invitation.ts";
import { JOIN_PROGRAM, joinDirectory } from "../platform/net/renewal/join.ts";
import { readStandardInput } from "../platform/linux/config-text.ts";

const { directory, texts } = parseFlagsOrExit(JOIN_PROGRAM, (args) => {
  const { values, positionals } = tokenizeFlags(JOIN_PROGRAM.flags, args, { allowPositionals: true });
  const { dir } = values;
  if (typeof dir !== "string" || dir === "" || positionals.length === 0) {
    throw new FlagFailure("--dir and an invitation are required");
  }
  return { directory: dir, texts: positionals };
});
try {
  const invitations = parseInvitations(texts.map((text) => (text === "-" ? readStandardInput() : text)).join(" "));
  for (const { identity, ...files } of await joinDirectory(directory, invitations)) {
    process.stdout.write(`${JSON.stringify({ ...identity, ...files })}\n`);
  }
} catch (error) {
  process.stderr.write(`${messageOf(error)}\n`);
  process.exitCode = 2;
}
