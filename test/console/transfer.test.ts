/** Import and export in a real browser. The shard console-states looks at all their states, in every look. */
import { describeTransferPages } from "./transfer-suite.ts";

describeTransferPages("quick");
