/**
 * `node src/main/node-probe.ts`: tests the node's kernel features, and prints the report (src/api/node-report.ts). In a pod
 * the report is also the container's termination message.
 */
import { existsSync, writeFileSync } from "node:fs";
import { fileURLToPath } from "node:url";
import { probeNode } from "../platform/memory/node-probe.ts";
import { exitIfHelpRequested } from "../platform/linux/help-flag.ts";

const TERMINATION_LOG = "/dev/termination-log";

exitIfHelpRequested("usage: node src/main/node-probe.ts\n\nPrints as JSON which kernel features work on this node.");
const report = JSON.stringify(await probeNode(fileURLToPath(new URL("../../build/twinrun-shim.so", import.meta.url))));
process.stdout.write(`${report}\n`);
if (existsSync(TERMINATION_LOG)) {
  writeFileSync(TERMINATION_LOG, report);
}
