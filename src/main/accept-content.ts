/** `twinrun accept-content`, which `kubectl twinrun accept-content` runs in an agent's pod. */
import { access, mkdir, writeFile } from "node:fs/promises";
import { dirname } from "node:path";
import { messageOf } from "../lib/failure.ts";
import { parseFlags, parseFlagsOrExit } from "../platform/linux/flag-parser.ts";
import { isPeerName } from "../platform/net/peer-identity.ts";
import { ACCEPT_CONTENT_PROGRAM, restoredPathOf } from "../replication/engine/volumes/restored-marker.ts";

const flags = parseFlagsOrExit(ACCEPT_CONTENT_PROGRAM, (args) => parseFlags(ACCEPT_CONTENT_PROGRAM.flags, args));
const { vm: guest, node, "state-directory": stateDirectory = "/var/lib/twinrun" } = flags;
try {
  if (![guest, node].every(isPeerName)) {
    throw new Error('--vm and --node must be names of a-z, 0-9, "-" and "."');
  }
  const path = restoredPathOf({ stateDirectory, guest, node });
  await access(stateDirectory);
  await mkdir(dirname(path), { recursive: true, mode: 0o700 });
  await writeFile(path, "", { flush: true });
  process.stdout.write("the content is accepted at the next check: within seconds, or when a stopped VM starts\n");
} catch (error) {
  process.stderr.write(`${messageOf(error)}\n`);
  process.exitCode = 1;
}
