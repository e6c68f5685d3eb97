/** Test harness: Chromium connected to the console, and checks for page defects. */
import { createRequire } from "node:module";
import { existsSync, readFileSync } from "node:fs";
import { delimiter, join } from "node:path";
import { type Browser, type BrowserContext, chromium, type Page } from "playwright-core";
import { readPageFiles } from "../../src/ui/console/page-files.ts";
import { ConsoleServer } from "../../src/ui/console/console-server.ts";
import { LocalAuthenticator } from "../../src/ui/console/local-authenticator.ts";
import { silentLog } from "../../src/platform/telemetry/log.ts";
import { CHROMIUM_FLAGS } from "../fixtures/ui/chromium-flags.ts";
import { FakeApiServer } from "../fixtures/cluster/fake-api-server.ts";
import { buildSampleCluster } from "./sample-clusters.ts";
import { fakeWatchdog } from "./sample-installation.ts";

const TOKEN = "annas-token";
const axeSource = readFileSync(createRequire(import.meta.url).resolve("axe-core/axe.min.js"), "utf8");

/** Undefined where none is installed. */
export const findChromium = (): string | undefined =>
  (process.env["PATH"] ?? "")
    .split(delimiter)
    .flatMap((directory) => ["chromium", "chromium-browser", "google-chrome"].map((name) => join(directory, name)))
    .find((path) => existsSync(path));

/** The browser's console message for a failed request. */
export const FAILED_REQUEST_LOG = /^Failed to load resource/;
/** As long as the test timeout, because the host may be busy. */
const TIMEOUT_MS = 240_000;

export type Appearance = { readonly dark?: boolean; readonly width?: number };
export type OpenPage = {
  readonly page: Page;
  /** Errors on the page's console, including CSP violations. */
  readonly errors: readonly string[];
  readonly close: () => Promise<void>;
};

/**
 * Both clusters have the same API server, unless a test gives the second one its own. A closed server no longer knows its
 * address.
 */
type SecondCluster = { own: { readonly api: FakeApiServer; readonly url: URL } | undefined };

export class ConsoleBrowser {
  readonly api: FakeApiServer;
  readonly #server: ConsoleServer;
  readonly #authenticator: LocalAuthenticator;
  readonly #browser: Browser;
  readonly #second: SecondCluster;

  private constructor(parts: {
    readonly api: FakeApiServer;
    readonly server: ConsoleServer;
    readonly authenticator: LocalAuthenticator;
    readonly browser: Browser;
    readonly second: SecondCluster;
  }) {
    this.api = parts.api;
    this.#server = parts.server;
    this.#authenticator = parts.authenticator;
    this.#browser = parts.browser;
    this.#second = parts.second;
  }

  static async open(executablePath: string): Promise<ConsoleBrowser> {
    const api = await FakeApiServer.open({ [TOKEN]: "anna" });
    const second: SecondCluster = { own: undefined };
    const { url } = api;
    const sourceOf = (find: () => URL) => ({
      read: () => Promise.resolve({ server: find(), tls: {}, headers: { authorization: `Bearer ${TOKEN}` } }),
      invalidate: () => undefined,
    });
    const accesses = new Map([
      ["plant-berlin", sourceOf(() => url)],
      ["plant-hamburg", sourceOf(() => second.own?.url ?? url)],
    ]);
    const authenticator = new LocalAuthenticator({ accesses, current: "plant-berlin", systemNamespace: "twinrun" });
    const files = readPageFiles();
    const server = await ConsoleServer.open({ host: "127.0.0.1", port: 0, authenticator, files, log: silentLog });
    const browser = await chromium.launch({ executablePath, args: [...CHROMIUM_FLAGS] });
    return new ConsoleBrowser({ api, server, authenticator, browser, second });
  }

  /** Gives the API server a fresh sample cluster, and nothing else. */
  loadSamples(): void {
    this.api.clear();
    this.api.put(...buildSampleCluster({ nowMs: Date.now() }));
    this.api.onStream = (_kind, query) => (socket) => {
      fakeWatchdog(socket, query.getAll("command"), { nowMs: Date.now() });
    };
  }

  async closePages(): Promise<void> {
    await Promise.all(this.#browser.contexts().map((context) => context.close()));
    await this.#second.own?.api.close();
    this.#second.own = undefined;
  }

  /** Gives plant-hamburg an empty API server of its own, until the pages are closed. */
  async openSecondApi(): Promise<FakeApiServer> {
    const api = await FakeApiServer.open({ [TOKEN]: "anna" });
    this.#second.own = { api, url: api.url };
    return api;
  }

  /** `path` is below the cluster, such as `machines/shop/web`. Errors that match `expected` are not counted. */
  async openPage(path: string, { dark = false, width = 1_280 }: Appearance = {}, expected?: RegExp): Promise<OpenPage> {
    const context = await this.#openContext(dark, width);
    const page = await context.newPage();
    page.setDefaultTimeout(TIMEOUT_MS);
    const errors: string[] = [];
    page.on("console", (message) => {
      if (message.type() === "error" && expected?.test(message.text()) !== true) {
        errors.push(message.text().slice(0, 300));
      }
    });
    page.on("pageerror", (error) => errors.push(error.message));
    await page.goto(`${this.#server.address}/plant-berlin/${path}#ticket=${this.#authenticator.createTicket(false)}`);
    return { page, errors, close: () => context.close() };
  }

  async close(): Promise<void> {
    await this.#browser.close();
    await this.#server.close();
    await this.api.close();
    await this.#second.own?.api.close();
  }

  #openContext(dark: boolean, width: number): Promise<BrowserContext> {
    return this.#browser.newContext({
      viewport: { width, height: width < 500 ? 844 : 860 },
      colorScheme: dark ? "dark" : "light",
      reducedMotion: "reduce",
      locale: "en-GB",
      timezoneId: "UTC",
    });
  }
}

type Finding = {
  readonly id: string;
  readonly nodes: readonly { readonly target: readonly unknown[]; readonly failureSummary?: string }[];
};

/** Finishes CSS transitions, so that colours are not checked or captured halfway. */
export async function settleColours(page: Page): Promise<void> {
  await page.evaluate("document.getAnimations().forEach((each) => each instanceof CSSTransition && each.finish())");
}

/** A closed dialog loses its ARIA role at once, but the page removes it only a moment later. */
export const awaitNoDialog = (page: Page): Promise<void> =>
  page.locator("dialog").first().waitFor({ state: "detached" });

/** Lists axe violations, and horizontal overflow. */
export async function listDefects(page: Page): Promise<readonly string[]> {
  if ((await page.evaluate("'axe' in window")) !== true) {
    await page.evaluate(axeSource);
  }
  await settleColours(page);
  // All rules run on all elements; only the selectors of the elements that pass are not computed.
  const found = await page.evaluate<readonly Finding[]>(
    "axe.run({ resultTypes: ['violations'] }).then(({ violations }) => violations)",
  );
  const isTooWide = await page.evaluate<boolean>(
    "[...document.querySelectorAll('html, main')].some((each) => each.scrollWidth > each.clientWidth)",
  );
  return [
    ...found.map(
      ({ id, nodes }) =>
        `${id}: ${nodes.map(({ target, failureSummary = "" }) => `${target.join(" ")} (${failureSummary.replaceAll(/\s+/g, " ").slice(0, 200)})`).join("; ")}`,
    ),
    ...(isTooWide ? ["wider than its window"] : []),
  ];
}

/** The links, buttons and fields that the Tab key does not reach. Of a group of radio buttons it reaches the chosen one. */
export async function listUnreachable(page: Page): Promise<readonly string[]> {
  const count = await page.evaluate<number>(`(() => {
    const all = (document.querySelector("dialog[open]") ?? document).querySelectorAll("a, button, input, select, textarea, summary");
    window.unreached = new Set([...all].filter((each) => each.checkVisibility() && (each.type !== "radio" || each.checked)));
    unreached.delete(document.activeElement);
    addEventListener("focusin", ({ target }) => unreached.delete(target));
    return all.length + document.querySelectorAll("[tabindex]").length;
  })()`);
  // The tab cycle also includes the browser's own controls.
  for (let presses = 0; presses < count + 3; presses += 1) {
    await page.keyboard.press("Tab");
  }
  return page.evaluate("[...unreached].filter((each) => each.isConnected).map((each) => each.outerHTML.slice(0, 120))");
}

/** Waits until something has happened outside of the page. */
export async function waitForCondition(condition: () => boolean | undefined): Promise<void> {
  while (condition() !== true) {
    await new Promise((resolve) => setTimeout(resolve, 20));
  }
}

/** Polls until an expression is true in the page. The page's CSP blocks Playwright's waitForFunction. */
export async function waitUntil(page: Page, expression: string): Promise<void> {
  while ((await page.evaluate(`Boolean(${expression})`)) !== true) {
    await new Promise((resolve) => setTimeout(resolve, 50));
  }
}
