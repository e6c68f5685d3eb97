/** Probes the kernel features that engines need. Version numbers do not reveal backports, build options or policies. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { closeSync, openSync, readFileSync } from "node:fs";
import { type NodeReport, PROBE_ERROR_LENGTH_MAX } from "../../api/node-report.ts";
import { messageOf } from "../../lib/failure.ts";
import { check, createUserfaultfd, openMapping, addressOf } from "./libc.ts";
import { PageCopy } from "./page-copy.ts";
import { PageRuns } from "./page-runs.ts";
import { PAGE_IS_WRITTEN, PagemapScan, WP_MATCHING_AND_CHECK_WPASYNC } from "./pagemap-scan.ts";
import { PAGE_BYTES, planLayout } from "./ram-blocks.ts";
import { SHIM_LINK } from "./shim-layout.ts";
import { openShim } from "./shim.ts";
import { openOwnUserfaultfd, registerUserfaultRange } from "./userfaultfd.ts";

/** Rejects if the probe itself cannot run, which is no evidence against the node. */
export async function probeNode(shimPath: string): Promise<NodeReport> {
  return {
    shim: await probeShim(shimPath),
    userfaultfd: attempt(trackOwnPage),
    swapBytes: readProcField("/proc/meminfo", "SwapTotal") * 1024,
    hasSeccompFilter: readProcField("/proc/self/status", "Seccomp") !== 0,
  };
}

const readProcField = (path: string, field: string): number =>
  Number(new RegExp(`^${field}:\\s*(\\d+)`, "m").exec(readFileSync(path, "latin1"))?.[1] ?? 0);

function attempt(probe: (resources: DisposableStack) => void): NodeReport["shim"] {
  const resources = new DisposableStack();
  try {
    probe(resources);
    return {};
  } catch (error) {
    return { error: messageOf(error).slice(0, PROBE_ERROR_LENGTH_MAX) };
  } finally {
    resources.dispose();
  }
}

const START_TIMEOUT_MS = 20_000;

/** An idle Node process stands in for QEMU, which only launcher pods have. */
async function probeShim(shimPath: string): Promise<NodeReport["shim"]> {
  const child = spawn(process.execPath, ["--eval", "console.log(); process.stdin.resume()"], {
    env: { LD_PRELOAD: shimPath, TWINRUN_SHIM: "1" },
    stdio: ["pipe", "pipe", "inherit"],
  });
  try {
    await once(child, "spawn");
    await once(child.stdout, "data", { signal: AbortSignal.timeout(START_TIMEOUT_MS) });
    return attempt(() => attachTo(child.pid ?? 0, shimPath));
  } finally {
    child.kill("SIGKILL");
  }
}

function attachTo(pid: number, shimPath: string): void {
  const mapping = readFileSync(`/proc/${pid}/maps`, "latin1")
    .split("\n")
    .find((line) => line.endsWith(SHIM_LINK));
  if (mapping === undefined) {
    throw new Error(`${shimPath} was not loaded, or could not create its shared memory`);
  }
  openShim(pid).close();
  const address = BigInt(Number.parseInt(mapping, 16));
  const copy = new PageCopy(pid, planLayout([{ name: "probe", address, bytes: PAGE_BYTES }]));
  const [runs, page] = [new PageRuns(), new Uint8Array(PAGE_BYTES)];
  runs.add(0, 1);
  copy.read(runs, page);
  copy.write(runs, page);
}

/** Uses shared memory, as a VM does: some kernels can write-protect only private memory. */
function trackOwnPage(resources: DisposableStack): void {
  closeSync(check(createUserfaultfd(), "userfaultfd", "the kernel lacks it, or seccomp or SELinux denies it"));
  const userfaultfd = openOwnUserfaultfd();
  if (userfaultfd === undefined) {
    throw new Error("the kernel has no asynchronous write protection");
  }
  resources.adopt(userfaultfd, closeSync);
  const pagemap = resources.adopt(openSync("/proc/self/pagemap", "r"), closeSync);
  const mapping = openMapping(resources.adopt(openSync("/dev/zero", "r+"), closeSync), PAGE_BYTES);
  resources.defer(() => {
    mapping.close();
  });
  const page = new Uint8Array(mapping.bytes).fill(1);
  const address = Number(addressOf(page));
  check(
    registerUserfaultRange(userfaultfd, address, PAGE_BYTES),
    "UFFDIO_REGISTER",
    "the kernel cannot write-protect shared memory",
  );
  const scan = new PagemapScan(WP_MATCHING_AND_CHECK_WPASYNC, PAGE_IS_WRITTEN, 2);
  const takeDirty = (): boolean => scan.run(pagemap, address, address + PAGE_BYTES) > 0;
  takeDirty();
  const wasClean = !takeDirty();
  page.fill(2);
  if (!wasClean || !takeDirty()) {
    throw new Error("PAGEMAP_SCAN does not distinguish a written page from a clean one");
  }
}
