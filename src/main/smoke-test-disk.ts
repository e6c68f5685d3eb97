/** `node src/main/smoke-test-disk.ts DIRECTORY`: writes the containerDisk of `doctor --smoke-test` when the hook's image is built. */
import { chmodSync, mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { present } from "../lib/assert.ts";
import { encodeSmokeTestDisk } from "../ui/doctor/core/smoke-test-guest.ts";
import { exitIfHelpRequested } from "../platform/linux/help-flag.ts";

exitIfHelpRequested("usage: node src/main/smoke-test-disk.ts DIRECTORY\n\nWrites the disk of doctor --smoke-test.");
const directory = present(process.argv[2], "the argument DIRECTORY");
const path = join(directory, "smoke-test.img");
mkdirSync(directory, { recursive: true });
writeFileSync(path, encodeSmokeTestDisk());
// QEMU runs as another user, whatever the umask of the build is.
chmodSync(directory, 0o755);
chmodSync(path, 0o644);
