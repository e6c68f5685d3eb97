/**
 * Simulated failures between an open page and the console server. They are injected in the browser, because all tests
 * of a file share that server and its API server.
 */
import type { Page, WebSocketRoute } from "playwright-core";
import type { ConsoleClusters, FeedMessage, WatchRequest } from "../../src/ui/api/console-protocol.ts";
import { present } from "../../src/lib/assert.ts";

const awaitShell = (page: Page): Promise<void> => page.getByRole("navigation", { name: "Pages" }).waitFor();
const awaitData = (page: Page): Promise<void> =>
  page.locator(".tw-head__sentence", { hasNotText: "Loading" }).waitFor();

type TappedSocket = { readonly socket: WebSocketRoute; readonly ids: readonly number[] };

/** Reloads the page, and resolves with the socket of its watches when it shows data. */
async function tapWatches(page: Page, allowsReconnect: boolean): Promise<TappedSocket> {
  let first: WebSocketRoute | undefined;
  const ids: number[] = [];
  await awaitShell(page);
  let isTapped = false;
  await page.routeWebSocket("**/api/watch", (socket) => {
    if (isTapped && !allowsReconnect) {
      void socket.close();
      return;
    }
    first = socket;
    const server = socket.connectToServer();
    socket.onMessage((text) => {
      ids.push((JSON.parse(String(text)) as WatchRequest).id);
      server.send(text);
    });
  });
  await page.reload();
  await awaitData(page);
  isTapped = true;
  return { socket: present(first, "the socket of the watches"), ids };
}

export async function loseConsoleServer(page: Page): Promise<void> {
  await (await tapWatches(page, false)).socket.close();
}

export async function loseApiServer(page: Page): Promise<void> {
  const { socket, ids } = await tapWatches(page, true);
  for (const id of ids) {
    socket.send(JSON.stringify({ tag: "away", id, says: "no answer" } satisfies FeedMessage));
  }
}

/** The server closes the socket, and rejects the key when the page reconnects. */
export async function endSession(page: Page): Promise<void> {
  const { socket } = await tapWatches(page, true);
  await page.evaluate(`sessionStorage.setItem("twinrun-key", "ended")`);
  await socket.close();
}

/** The page of `kubectl twinrun console` in a tab that has no key. */
export async function clearSession(page: Page): Promise<void> {
  await awaitShell(page);
  await page.evaluate("sessionStorage.clear()");
  await page.reload();
}

/** The first visit of a console in a cluster, which has an identity provider and knows a second cluster. */
export async function visitSignedOut(page: Page): Promise<void> {
  const json: ConsoleClusters = {
    signsInWith: "token",
    clusters: [
      { name: "plant-berlin", isSignedIn: false, provider: "login.example.org" },
      { name: "plant-hamburg", isSignedIn: false },
    ],
    current: "plant-berlin",
    systemNamespace: "twinrun",
  };
  await awaitShell(page);
  await page.route("**/api/clusters", (route) => route.fulfill({ json }));
  await clearSession(page);
}
