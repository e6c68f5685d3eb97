/**
 * Console benchmark with the real server and Chromium: script size of the first page, time to render few and many VMs,
 * a filter and a change, memory growth, and the server's cost of fifty tabs. The API server is a fake
 * (console-cluster.ts).
 */
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { type BrowserContext } from "playwright-core";
import { type WebSocket } from "ws";
import { assert, present } from "../../src/lib/assert.ts";
import { findChromium } from "../console/console-browser.ts";
import { ConsoleProcess } from "../fixtures/ui/console-process.ts";
import { ConsoleVisit } from "../fixtures/ui/console-visit.ts";
import { findFreePort } from "../fixtures/free-port.ts";
import { launchTrusting } from "../fixtures/ui/trusting-chromium.ts";
import { round } from "../lab/clients/figures.ts";
import { type Certificate, LabAuthority } from "../lab/kubernetes/certificates.ts";
import { type Bench } from "./bench.ts";
import { ManyMachines } from "./console-cluster.ts";
import { type FirstView, TimedList } from "./console-page.ts";
import { readMebibytes } from "./processor-time.ts";
import { type Figure, quantilesOf } from "./row.ts";

const CLUSTER = "bench";
const FEW = 6;
const MANY = 2_000;
const TABS = 50;
/** The operator writes a VM's stats at most every ten seconds. */
const CHANGES_PER_SECOND = MANY / 10;
/** The hour is compressed: its changes come as fast as the page takes them. */
const HOUR_CHANGES = 3_600 * CHANGES_PER_SECOND;

type Scene = { readonly bench: Bench; readonly api: ManyMachines; readonly certificate: Certificate };

export async function measureConsole(bench: Bench): Promise<Figure[]> {
  const directory = mkdtempSync(join(tmpdir(), "twinrun-bench-"));
  const authority = await LabAuthority.create(directory, "ca");
  const certificate = await authority.issue({ name: "loopback", subject: "/CN=loopback", hosts: ["127.0.0.1"] });
  const scene = { bench, certificate, api: await ManyMachines.open(certificate) };
  try {
    const tabs = await withConsole(scene, measureTabs);
    return [...(await withConsole(scene, measurePages)), ...tabs];
  } finally {
    await scene.api.close();
    rmSync(directory, { recursive: true });
  }
}

async function withConsole<T>(scene: Scene, measure: (scene: Scene, server: ConsoleProcess) => Promise<T>): Promise<T> {
  const { api, certificate } = scene;
  const config = { clusters: [{ name: CLUSTER, server: api.url, caPath: certificate.authorityPath }] };
  const server = await ConsoleProcess.start({ port: await findFreePort(), certificate, config, isCompiled: true });
  try {
    return await measure(scene, server);
  } finally {
    await server.stop();
  }
}

async function signIn({ certificate }: Scene, { address }: ConsoleProcess, token: string): Promise<ConsoleVisit> {
  const visit = new ConsoleVisit(address, readFileSync(certificate.authorityPath));
  assert((await visit.ask("sign-in", { cluster: CLUSTER, token })).status === 200, "the console lets the user in");
  return visit;
}

function timeFigure(
  name: string,
  samples: readonly number[],
  limit: { readonly of: "p50" | "max"; readonly ms: number },
  detail = {},
): Figure {
  const { count, ...quantiles } = quantilesOf(samples);
  const verdict = { target: `${limit.of} ≤ ${limit.ms}`, met: quantiles[limit.of] <= limit.ms };
  return {
    row: { name: `console: ${name}`, unit: "ms", ...quantiles, ...verdict, detail: { count, ...detail } },
    samples: { samples },
  };
}

async function measurePages(scene: Scene, server: ConsoleProcess): Promise<Figure[]> {
  const browser = await launchTrusting(present(findChromium(), "chromium (make setup installs it)"), scene.certificate);
  try {
    const context = await browser.newContext({ viewport: { width: 1_280, height: 860 } });
    const { cookies } = await signIn(scene, server, "browser");
    await context.addCookies([...cookies].map(([name, value]) => ({ name, value, url: server.address, secure: true })));
    const address = `${server.address}/${CLUSTER}/machines`;
    const few = await viewFirst(scene, context, address, FEW);
    const many = await viewFirst(scene, context, address, MANY);
    const list = await TimedList.open(context, address);
    await list.readFirstView();
    const kilobytes = round(Math.max(...few.map(({ scriptBytes }) => scriptBytes)) / 1_000);
    const script = { name: "console: script of the first page, over the line", unit: "kB", p50: kilobytes };
    return [
      { row: { ...script, target: "≤ 150", met: kilobytes <= 150 }, samples: { few } },
      viewFigure("first page usable after its data", few),
      viewFigure("2,000 machines shown after their data", many),
      await measureKeys(scene, list),
      await measureChanges(scene, list),
      await measureHour(scene, list),
    ];
  } finally {
    await browser.close();
  }
}

async function viewFirst(
  { bench, api }: Scene,
  context: BrowserContext,
  address: string,
  count: number,
): Promise<FirstView[]> {
  bench.say(`the first view of ${count} machines`);
  api.fill(count);
  const views: FirstView[] = [];
  while (views.length < bench.count(5)) {
    const list = await TimedList.open(context, address);
    views.push(await list.readFirstView());
    await list.close();
  }
  return views;
}

const viewFigure = (name: string, views: readonly FirstView[]): Figure =>
  timeFigure(
    name,
    views.map(({ afterDataMs }) => afterDataMs),
    { of: "max", ms: 1_000 },
    { afterAddressMs: quantilesOf(views.map(({ afterStartMs }) => afterStartMs)) },
  );

async function measureKeys({ bench }: Scene, list: TimedList): Promise<Figure> {
  bench.say("a name is typed and erased");
  const name = ["v", "m", "-", "1", "2", "3", "4"];
  const keys = Array.from({ length: bench.count(4) }, () => [...name, ...name.map(() => "Backspace")]).flat();
  return timeFigure("2,000 machines filtered, a key", await list.type(keys), { of: "p50", ms: 50 });
}

/** Runs `body` while the stats of all VMs change at the operator's maximum rate. */
async function whileChanging<T>(api: ManyMachines, body: () => Promise<T>): Promise<T> {
  const timer = setInterval(() => api.change(CHANGES_PER_SECOND / 10), 100);
  try {
    return await body();
  } finally {
    clearInterval(timer);
  }
}

async function measureChanges({ bench, api }: Scene, list: TimedList): Promise<Figure> {
  bench.say(`a machine changes among ${CHANGES_PER_SECOND} changes a second`);
  const times: number[] = [];
  await whileChanging(api, async () => {
    while (times.length < bench.count(20)) {
      await sleep(230);
      const atMs = performance.now();
      await list.waitFor(api.moveFirst());
      times.push(performance.now() - atMs);
    }
  });
  return timeFigure(
    "state on the page after the object changed",
    times,
    { of: "max", ms: 2_000 },
    { changesPerSecond: CHANGES_PER_SECOND },
  );
}

async function measureHour({ bench, api }: Scene, list: TimedList): Promise<Figure> {
  const rounds = bench.count(HOUR_CHANGES / MANY);
  bench.say(`an hour of changes, compressed: ${rounds * MANY} of them`);
  const play = async (count: number): Promise<number> => {
    for (let left = count; left > 0; left -= 1) {
      api.change(MANY);
      await list.waitFor(api.moveFirst());
    }
    return round(await list.readHeapMebibytes());
  };
  // The first rounds make the browser compile the page's code, which is a one-time memory cost.
  const before = await play(5);
  const after = await play(rounds);
  const growth = round(after - before);
  const name = "console: growth of the page's memory in an hour of changes, compressed";
  const detail = { before, after, changesCount: rounds * MANY };
  return { row: { name, unit: "MiB", p50: growth, target: "none (≤ 1)", met: growth <= 1, detail }, samples: {} };
}

/** The tabs are WebSockets of fifty users, who all come at once, as they do when the other replica is lost. */
async function measureTabs(scene: Scene, server: ConsoleProcess): Promise<Figure[]> {
  const { bench, api } = scene;
  bench.say(`${TABS} tabs with ${MANY} machines each`);
  api.fill(MANY);
  const idle = readMebibytes(server.pid, "VmRSS");
  const own: number[] = [];
  const tabs: WebSocket[] = [];
  while (tabs.length < TABS) {
    tabs.push(await (await signIn(scene, server, `user-${tabs.length}`)).openWatches());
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
  bench.say(`the server had ${idle} MiB without tabs, and ${max} MiB at most`);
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
