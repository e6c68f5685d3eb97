/** `twinrun join`: accepts invitations; see platform/net/renewal/join.ts. Exits with status 2 for any error. */
import { join, resolve } from "node:path";
import { messageOf } from "../lib/failure.ts";
import { FlagFailure } from "../lib/flag-failure.ts";
import { parseFlagsOrExit, tokenizeFlags } from "../platform/linux/flag-parser.ts";
import { parseInvitations } from "../platform/net/renewal/invitation.ts";
import { JOIN_PROGRAM, joinDirectory } from "../platform/net/renewal/join.ts";
import { installSystemdService, listSystemdServices, openSystemdHost } from "../platform/net/renewal/join-services.ts";
import { readStandardInput } from "../platform/linux/config-text.ts";

/** A line of a wrapped invitation may begin with a hyphen. Unlike a flag, it has capitals or digits. */
const escapeLine = (arg: string): string => (/^-[\w:-]{3,}$/.test(arg) && /[A-Z\d]/.test(arg) ? ` ${arg}` : arg);

const { directory, texts, hasService, root } = parseFlagsOrExit(JOIN_PROGRAM, (args) => {
  const { values, positionals } = tokenizeFlags(JOIN_PROGRAM.flags, args.map(escapeLine), { allowPositionals: true });
  const { dir, service, root: given } = values;
  if (typeof dir !== "string" || dir === "" || positionals.length === 0) {
    throw new FlagFailure("--dir and an invitation are required");
  }
  if (given !== undefined && (given === "" || service !== true)) {
    throw new FlagFailure("--root needs a directory, and --service");
  }
  return { directory: dir, texts: positionals, hasService: service === true, root: given?.toString() };
});
try {
  const invitations = parseInvitations(texts.map((text) => (text === "-" ? readStandardInput() : text)).join(" "));
  const roles = invitations.map(({ identity }) => identity.service);
  const services = hasService ? listSystemdServices(roles, directory) : [];
  const host = hasService ? openSystemdHost(root) : undefined;
  const target = root === undefined ? directory : join(root, resolve(directory));
  for (const { identity, ...files } of await joinDirectory(target, invitations)) {
    process.stdout.write(`${JSON.stringify({ ...identity, ...files })}\n`);
  }
  if (host !== undefined) {
    for (const service of services) {
      // An invitation cannot be used again, so one service must not keep the others from being installed.
      await installSystemdService(service, host).then((message) => process.stderr.write(`${message}\n`), reportFailure);
    }
  }
} catch (error) {
  reportFailure(error);
}

function reportFailure(error: unknown): void {
  process.stderr.write(`${messageOf(error)}\n`);
  process.exitCode = 2;
}
