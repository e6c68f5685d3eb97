/** Import and export in a real browser. The console-states shard checks all of their states, in every layout. */
import { describeTransferPages } from "./transfer-suite.ts";

describeTransferPages("quick");
