/** Entry point of the relay between `kubectl twinrun vault` and the vault in the same pod; see control-relay.ts. */
import { exitIfHelpRequested } from "../platform/linux/help-flag.ts";
import { relayControlRequest } from "../recovery/vault/cli/control-relay.ts";

exitIfHelpRequested("usage: node src/main/vault-relay.ts RUN_DIRECTORY read|write USER REQUEST");
await relayControlRequest(process.argv.slice(2), process.stdin, process.stdout);
