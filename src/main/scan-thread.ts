/** A thread of an engine that helps to scan the memory of a large guest; see platform/memory/scan-threads.ts. */
import { workerData } from "node:worker_threads";
import { helpWithScans, type ScanThreadOrder } from "../platform/memory/scan-threads.ts";

helpWithScans(workerData as ScanThreadOrder);
