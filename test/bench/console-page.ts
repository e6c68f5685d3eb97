/** The VM list in Chromium. Timers run inside the page, because polling from outside would add latency. */
import type { BrowserContext, Page } from "playwright-core";

/** Runs before the page's own scripts. Times are those of `performance.now()`. */
const STOPWATCHES = `
  const painted = () => new Promise((done) => requestAnimationFrame(() => setTimeout(() => done(performance.now()))));
  const observe = (take) => {
    const observer = new MutationObserver(() => take(observer));
    observer.observe(document, { subtree: true, childList: true, characterData: true });
    return observer;
  };
  window.whenShown = (text) => new Promise((done) => {
    const look = (observer) => {
      if (document.querySelector("tbody th")?.closest("tr").textContent.includes(text)) {
        observer.disconnect();
        done(painted());
      }
    };
    look(observe(look));
  });
  window.shown = whenShown("vm-0");
  const send = WebSocket.prototype.send;
  WebSocket.prototype.send = function (text) {
    const { kind, id } = JSON.parse(text);
    const note = ({ data, timeStamp }) => {
      if (data.endsWith('"isLast":true}') && JSON.parse(data).id === id) {
        window.dataAt = timeStamp;
        this.removeEventListener("message", note);
      }
    };
    if (kind === "ProtectedVM") this.addEventListener("message", note);
    send.call(this, text);
  };
  addEventListener("keydown", ({ timeStamp }) => {
    let last = painted();
    const observer = observe(() => (last = painted()));
    window.keyTook = (async () => {
      for (let seen; seen !== last; await new Promise((done) => setTimeout(done, 150))) await (seen = last);
      observer.disconnect();
      return (await last) - timeStamp;
    })();
  }, true);
`;

export type FirstView = { readonly afterDataMs: number; readonly afterStartMs: number; readonly scriptBytes: number };

export class TimedList {
  readonly #page: Page;

  private constructor(page: Page) {
    this.#page = page;
  }

  /** Opens the page with an empty cache. */
  static async open(context: BrowserContext, address: string): Promise<TimedList> {
    const page = await context.newPage();
    await (await context.newCDPSession(page)).send("Network.clearBrowserCache");
    await page.addInitScript(`{${STOPWATCHES}}`);
    await page.goto(address);
    return new TimedList(page);
  }

  readFirstView(): Promise<FirstView> {
    return this.#page.evaluate<FirstView>(`shown.then((at) => ({
      afterDataMs: at - dataAt,
      afterStartMs: at,
      scriptBytes: performance.getEntriesByType("resource")
        .filter(({ name, startTime }) => name.endsWith(".js") && startTime < at)
        .reduce((sum, { encodedBodySize }) => sum + encodedBodySize, 0),
    }))`);
  }

  /** Types into the search field; for each key the time until the last thing that it changes is painted. */
  async type(keys: readonly string[]): Promise<number[]> {
    await this.#page.focus("#search");
    const times: number[] = [];
    for (const key of keys) {
      await this.#page.keyboard.press(key);
      times.push(await this.#page.evaluate<number>("keyTook"));
    }
    return times;
  }

  /** Resolves when the first row has been painted with this text. */
  async waitFor(text: string): Promise<void> {
    await this.#page.evaluate(`whenShown(${JSON.stringify(text)})`);
  }

  /** JavaScript heap size after garbage collection. */
  async readHeapMebibytes(): Promise<number> {
    const session = await this.#page.context().newCDPSession(this.#page);
    await session.send("HeapProfiler.collectGarbage");
    const { usedSize } = await session.send("Runtime.getHeapUsage");
    await session.detach();
    return usedSize / 2 ** 20;
  }

  close(): Promise<void> {
    return this.#page.close();
  }
}
