/** `make unit`. It is separate from test/main.ts, which needs Linux. */
import { availableParallelism } from "node:os";
import { unitTests } from "../shards.ts";
import { hasPassed } from "./jest-results.ts";
import { runCommand } from "./processes.ts";
import { formatRun, print } from "./report.ts";
import { listStepFiles } from "./shard.ts";
import { runTestFiles } from "./steps.ts";

const workers = Math.min(8, availableParallelism());
const files = await runTestFiles({ ...unitTests, workers }, listStepFiles(unitTests), runCommand);
formatRun([{ name: "unit", seconds: performance.now() / 1000, files }]).forEach(print);
process.exitCode = files.every(hasPassed) ? 0 : 1;
