/**
 * Console benchmark with the real server and Chromium: script size of the first page, time to render few and many VMs,
 * a filter and a change, memory growth, and the server's cost of fifty tabs. The API server is a fake
 * (console-cluster.ts).
 */
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import type { BrowserContext } from "playwright-core";
import type { WebSocket } from "ws";
import { assert, present } from "../../src/lib/assert.ts";
import { findChromium } from "../console/console-browser.ts";
import { ConsoleProcess } from "../fixtures/ui/console-process.ts";
import { ConsoleClient } from "../fixtures/ui/console-client.ts";
import { findFreePort } from "../fixtures/free-port.ts";
import { launchTrusting } from "../fixtures/ui/trusting-chromium.ts";
import { round } from "../lab/clients/latency-stats.ts";
import { type Certificate, LabCa } from "../lab/kubernetes/certificates.ts";
import type { Bench } from "./bench.ts";
import { BenchApiServer } from "./console-cluster.ts";
import { type FirstView, TimedList } from "./console-page.ts";
import { readMebibytes } from "./cpu-time.ts";
import { type BenchResult, quantilesOf } from "./row.ts";

const CLUSTER = "bench";
const FEW = 6;
const MANY = 2_000;
const TABS = 50;
/** The operator writes a VM's stats at most every ten seconds. */
const CHANGES_PER_SECOND = MANY / 10;
/** The hour is compressed: its changes come as fast as the page takes them. */
const HOUR_CHANGES = 3_600 * CHANGES_PER_SECOND;

type Setup = { readonly bench: Bench; readonly api: BenchApiServer; readonly certificate: Certificate };

export async function measureConsole(bench: Bench): Promise<BenchResult[]> {
  const directory = mkdtempSync(join(tmpdir(), "twinrun-bench-"));
  const ca = await LabCa.create(directory, "ca");
  const certificate = await ca.issue({ name: "loopback", subject: "/CN=loopback", hosts: ["127.0.0.1"] });
  const setup = { bench, certificate, api: await BenchApiServer.open(certificate) };
  try {
    const tabs = await withConsole(setup, measureTabs);
    return [...(await withConsole(setup, measurePages)), ...tabs];
  } finally {
    await setup.api.close();
    rmSync(directory, { recursive: true });
  }
}

async function withConsole<T>(setup: Setup, measure: (setup: Setup, server: ConsoleProcess) => Promise<T>): Promise<T> {
  const { api, certificate } = setup;
  const config = { clusters: [{ name: CLUSTER, server: api.url, caPath: certificate.authorityPath }] };
  const server = await ConsoleProcess.start({ port: await findFreePort(), certificate, config, isCompiled: true });
  try {
    return await measure(setup, server);
  } finally {
    await server.stop();
  }
}

async function signIn({ certificate }: Setup, { address }: ConsoleProcess, token: string): Promise<ConsoleClient> {
  const session = new ConsoleClient(address, readFileSync(certificate.authorityPath));
  assert((await session.post("sign-in", { cluster: CLUSTER, token })).status === 200, "the console lets the user in");
  return session;
}

function summarizeTimes(
  name: string,
  samples: readonly number[],
  limit: { readonly of: "p50" | "max"; readonly ms: number },
  detail = {},
): BenchResult {
  const { count, ...quantiles } = quantilesOf(samples);
  const verdict = { target: `${limit.of} ≤ ${limit.ms}`, met: quantiles[limit.of] <= limit.ms };
  return {
    row: { name: `console: ${name}`, unit: "ms", ...quantiles, ...verdict, detail: { count, ...detail } },
    samples: { samples },
  };
}

async function measurePages(setup: Setup, server: ConsoleProcess): Promise<BenchResult[]> {
  const browser = await launchTrusting(present(findChromium(), "chromium (make setup installs it)"), setup.certificate);
  try {
    const context = await browser.newContext({ viewport: { width: 1_280, height: 860 } });
    const { cookies } = await signIn(setup, server, "browser");
    await context.addCookies([...cookies].map(([name, value]) => ({ name, value, url: server.address, secure: true })));
    const address = `${server.address}/${CLUSTER}/machines`;
    const few = await viewFirst(setup, context, address, FEW);
    const many = await viewFirst(setup, context, address, MANY);
    const list = await TimedList.open(context, address);
    await list.readFirstView();
    const kilobytes = round(Math.max(...few.map(({ scriptBytes }) => scriptBytes)) / 1_000);
    const script = { name: "console: script of the first page, over the line", unit: "kB", p50: kilobytes };
    return [
      { row: { ...script, target: "≤ 150", met: kilobytes <= 150 }, samples: { few } },
      summarizeViews("first page usable after its data", few),
      summarizeViews("2,000 machines shown after their data", many),
      await measureKeys(setup, list),
      await measureChanges(setup, list),
      await measureHour(setup, list),
    ];
  } finally {
    await browser.close();
  }
}

async function viewFirst(
  { bench, api }: Setup,
  context: BrowserContext,
  address: string,
  count: number,
): Promise<FirstView[]> {
  bench.log(`the first view of ${count} machines`);
  api.fill(count);
  const views: FirstView[] = [];
  while (views.length < bench.count(5)) {
    const list = await TimedList.open(context, address);
    views.push(await list.readFirstView());
    await list.close();
  }
  return views;
}

const summarizeViews = (name: string, views: readonly FirstView[]): BenchResult =>
  summarizeTimes(
    name,
    views.map(({ afterDataMs }) => afterDataMs),
    { of: "max", ms: 1_000 },
    { afterAddressMs: quantilesOf(views.map(({ afterStartMs }) => afterStartMs)) },
  );

async function measureKeys({ bench }: Setup, list: TimedList): Promise<BenchResult> {
  bench.log("a name is typed and erased");
  const name = ["v", "m", "-", "1", "2", "3", "4"];
  const keys = Array.from({ length: bench.count(4) }, () => [...name, ...name.map(() => "Backspace")]).flat();
  return summarizeTimes("2,000 machines filtered, a key", await list.type(keys), { of: "p50", ms: 50 });
}

/** Runs `body` while the stats of all VMs change at the operator's maximum rate. */
async function whileChanging<T>(api: BenchApiServer, body: () => Promise<T>): Promise<T> {
  const timer = setInterval(() => api.change(CHANGES_PER_SECOND / 10), 100);
  try {
    return await body();
  } finally {
    clearInterval(timer);
  }
}

async function measureChanges({ bench, api }: Setup, list: TimedList): Promise<BenchResult> {
  bench.log(`a machine changes among ${CHANGES_PER_SECOND} changes a second`);
  const times: number[] = [];
  await whileChanging(api, async () => {
    while (times.length < bench.count(20)) {
      await sleep(230);
      const atMs = performance.now();
      await list.waitFor(api.moveFirst());
      times.push(performance.now() - atMs);
    }
  });
  return summarizeTimes(
    "state on the page after the object changed",
    times,
    { of: "max", ms: 2_000 },
    { changesPerSecond: CHANGES_PER_SECOND },
  );
}

async function measureHour({ bench, api }: Setup, list: TimedList): Promise<BenchResult> {
  const rounds = bench.count(HOUR_CHANGES / MANY);
  bench.log(`an hour of changes, compressed: ${rounds * MANY} of them`);
  const applyChanges = async (count: number): Promise<number> => {
    for (let left = count; left > 0; left -= 1) {
      api.change(MANY);
      await list.waitFor(api.moveFirst());
    }
    return round(await list.readHeapMebibytes());
  };
  // The first rounds make the browser compile the page's code, which is a one-time memory cost.
  const before = await applyChanges(5);
  const after = await applyChanges(rounds);
  const growth = round(after - before);
  const name = "console: growth of the page's memory in an hour of changes, compressed";
  const detail = { before, after, changesCount: rounds * MANY };
  return { row: { name, unit: "MiB", p50: growth, target: "none (≤ 1)", met: growth <= 1, detail }, samples: {} };
}

/** The tabs are WebSockets of fifty users, who all come at once, as they do when the other replica is lost. */
async function measureTabs(setup: Setup, server: ConsoleProcess): Promise<BenchResult[]> {
  const { bench, api } = setup;
  bench.log(`${TABS} tabs with ${MANY} machines each`);
  api.fill(MANY);
  const idle = readMebibytes(server.pid, "VmRSS");
  const own: number[] = [];
  const tabs: WebSocket[] = [];
  while (tabs.length < TABS) {
    tabs.push(await (await signIn(setup, server, `user-${tabs.length}`)).openWatches());
  }
  for (const tab of tabs) {
    ["ProtectedVM", "Node", "Event"].forEach((kind, id) =>
      tab.send(JSON.stringify({ tag: "watch", id, cluster: CLUSTER, kind })),
    );
  }
  const areOpen = (): boolean => tabs.every(({ readyState, OPEN }) => readyState === OPEN);
  while (api.watchersCount < TABS && areOpen()) {
    await sleep(100);
    own.push(readMebibytes(server.pid, "RssAnon"));
  }
  const samples: number[] = [];
  await whileChanging(api, async () => {
    while (samples.length < bench.count(20)) {
      await sleep(1_000);
      samples.push(readMebibytes(server.pid, "VmRSS"));
      own.push(readMebibytes(server.pid, "RssAnon"));
    }
  });
  const max = readMebibytes(server.pid, "VmHWM");
  bench.log(`the server had ${idle} MiB without tabs, and ${max} MiB at most`);
  assert(areOpen(), "every tab has stayed open");
  tabs.forEach((tab) => tab.terminate());
  const name = `console: its server with ${TABS} tabs of 2,000 machines`;
  const row = {
    name,
    unit: "MiB",
    p50: quantilesOf(samples).p50,
    max,
    target: "max ≤ 120",
    met: max <= 120,
    detail: { idle },
  };
  // The rest is the Node binary, which all Twinrun processes on a node share.
  const { p50, max: ownMax } = quantilesOf(own);
  const ownRow = { ...row, name: `${name}, without shared files`, p50, max: ownMax, met: ownMax <= 120, detail: {} };
  return [
    { row, samples: { samples } },
    { row: ownRow, samples: { own } },
  ];
}
