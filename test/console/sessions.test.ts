/** Signing in and out of a console in a cluster: with a real identity provider and with tokens, at two replicas, all on loopback. */
import { afterAll, afterEach, beforeAll, describe, expect, jest, test } from "@jest/globals";
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { inspect } from "node:util";
import { textWith } from "../fixtures/messages.ts";
import { SIGNED_IN_PATH } from "../../src/ui/api/console-protocol.ts";
import { ConsoleServer } from "../../src/ui/console/console-server.ts";
import { IdentityProvider } from "../../src/ui/console/identity-provider.ts";
import { readPageFiles } from "../../src/ui/console/page-files.ts";
import { TokenAuthenticator } from "../../src/ui/console/token-authenticator.ts";
import { present } from "../../src/lib/assert.ts";
import type { Log } from "../../src/platform/telemetry/log.ts";
import { awaitEnd, ConsoleClient } from "../fixtures/ui/console-client.ts";
import { findFreePort } from "../fixtures/free-port.ts";
import { ID_TOKEN_SECONDS, LoopbackProvider, providerClient } from "../fixtures/ui/loopback-provider.ts";
import { type ProviderQuirks, providerQuirks } from "../fixtures/ui/provider-quirks.ts";
import { FakeApiServer } from "../fixtures/cluster/fake-api-server.ts";
import { buildVmView } from "../fixtures/ui/vm-views.ts";
import { launchTrusting } from "../fixtures/ui/trusting-chromium.ts";
import { type Certificate, LabCa } from "../lab/kubernetes/certificates.ts";
import { findChromium, listDefects, listUnreachable } from "./console-browser.ts";

const MINUTE_MS = 60_000;
const ID_TOKEN_MS = ID_TOKEN_SECONDS * 1_000;
const TOKEN = "a-pasted-token";
const directory = mkdtempSync(join(tmpdir(), "twinrun-test-"));
const logged: string[] = [];
const record = (fields: object, message: string): void =>
  void logged.push(`${message} ${inspect(fields, { depth: 9 })}`);
const log: Log = { debug: record, info: record, warn: record, error: record, child: () => log };

let certificate: Certificate;
let ca: Buffer;
let api: FakeApiServer;
let provider: LoopbackProvider;
let replica: ConsoleServer;
let other: ConsoleServer;
let secret: string = providerClient.secret;
/** A fake API server that redirects every request to `canary`, which must receive none. */
const redirecting = createServer((_request, response) => {
  response.writeHead(307, { location: addressOf(canary) }).end();
});
const canary = createServer((request, response) => {
  canaryRequests.push(request.url);
  response.end();
});
const canaryRequests: unknown[] = [];
/** The provider sends browsers back to the first replica. */
let redirectUri: string;
const addressOf = (server: typeof canary): string => `http://127.0.0.1:${(server.address() as AddressInfo).port}/`;

async function openReplica(port: number): Promise<ConsoleServer> {
  const clusters = [
    { name: "berlin", server: api.url, ca: undefined, trustsOidc: true },
    { name: "hamburg", server: api.url, ca: undefined, trustsOidc: true },
    { name: "partner", server: api.url, ca: undefined },
    { name: "moved", server: new URL(addressOf(redirecting)), ca: undefined, trustsOidc: true },
  ];
  const scopes = ["email", "profile", "offline_access"];
  const client = { issuer: provider.issuer, clientId: providerClient.id, readSecret: () => secret, scopes };
  const authenticator = new TokenAuthenticator({
    clusters,
    systemNamespace: "twinrun",
    readKey: () => Buffer.alloc(32, 1),
    provider: new IdentityProvider({ ...client, ca, redirectUri, log }),
  });
  const tls = { cert: readFileSync(certificate.certPath), key: readFileSync(certificate.keyPath) };
  const address = `https://127.0.0.1:${port}`;
  return ConsoleServer.open({ host: "127.0.0.1", port, address, tls, authenticator, files: readPageFiles(), log });
}

beforeAll(async () => {
  const labCa = await LabCa.create(directory, "ca");
  certificate = await labCa.issue({ name: "loopback", subject: "/CN=loopback", hosts: ["127.0.0.1"] });
  ca = readFileSync(labCa.certPath);
  await Promise.all([redirecting, canary].map((server) => once(server.listen(0, "127.0.0.1"), "listening")));
  api = await FakeApiServer.open({ [TOKEN]: "tenant" });
  api.put(buildVmView());
  const port = await findFreePort();
  redirectUri = `https://127.0.0.1:${port}${SIGNED_IN_PATH}`;
  provider = await LoopbackProvider.open(certificate, redirectUri);
  replica = await openReplica(port);
  other = await openReplica(await findFreePort());
  reset();
});
afterAll(async () => {
  await Promise.all([replica, other, provider, api].map((each) => each.close()));
  [redirecting, canary].forEach((server) => server.close());
  rmSync(directory, { recursive: true });
});

function reset(): void {
  jest.restoreAllMocks();
  secret = providerClient.secret;
  provider.isDown = false;
  provider.groups = [];
  provider.onGranted = ({ id_token: token }) => api.users.set(token, "tenant");
}
afterEach(reset);

const visit = (): ConsoleClient => new ConsoleClient(replica.address, ca);
/** The console and the provider run in this process, and both use this clock. */
const setClock = (nowMs: number): void => void jest.spyOn(Date, "now").mockReturnValue(nowMs);
const newestIdToken = (): string => provider.granted.at(-1)?.id_token ?? "";
const screen = { stream: "screen", cluster: "berlin", namespace: "shop", name: "web" };

async function signIn(): Promise<ConsoleClient> {
  const user = visit();
  expect(await user.signInAtProvider("berlin", "tenant")).toMatchObject({ body: { returnTo: "/berlin/nodes" } });
  return user;
}

async function pasteToken(): Promise<ConsoleClient> {
  const user = visit();
  expect((await user.post("sign-in", { cluster: "berlin", token: TOKEN })).status).toBe(200);
  return user;
}

/** The provider's address for a new attempt of this user. */
const startSignIn = async (user: ConsoleClient): Promise<URL> =>
  new URL(String((await user.post("sign-in", { cluster: "berlin", returnTo: "/" })).body["address"]));

describe("signing in at the provider", () => {
  test("opens every cluster that trusts the provider, at every replica, and no other cluster gets the token", async () => {
    const user = (await signIn()).copy(other.address);
    expect(await user.list("hamburg", "ProtectedVM")).toEqual(["web"]);
    expect(api.requests.at(-1)?.headers.authorization).toBe(`Bearer ${newestIdToken()}`);
    expect(await user.list("partner", "ProtectedVM")).toBe("Unauthorized");
    expect((await user.post("sign-in", { cluster: "partner", returnTo: "/" })).body).toMatchObject({
      code: "NoProvider",
    });
  });

  test("the browser gets no token that it can read, in no address and in no cookie", async () => {
    const user = visit();
    const address = await startSignIn(user);
    expect(address.searchParams.get("code_challenge_method")).toBe("S256");
    const response = await user.post("sign-in", { answer: await user.visitProvider(address.href, "tenant") });
    const { id_token: idToken, refresh_token: refreshToken = "" } = present(provider.granted.at(-1), "tokens");
    const seen = JSON.stringify([address, response, [...user.cookies.values()].map((value) => atobUrl(value))]);
    expect([idToken, refreshToken, secret].filter((each) => seen.includes(each))).toEqual([]);
    expect(
      response.headers["set-cookie"]?.filter((each) => !/^__Host-.*; Secure; HttpOnly; SameSite=Strict$/.test(each)),
    ).toEqual([]);
    expect([...user.cookies.keys()]).toEqual(["__Host-twinrun-_provider"]);
  });

  test("state: a response for another browser does not sign in", async () => {
    const [first, second] = [visit(), visit()];
    const response = await first.visitProvider((await startSignIn(first)).href, "tenant");
    const refusal = { status: 401, body: { says: expect.stringContaining("started in another browser") } };
    expect(await second.post("sign-in", { answer: response })).toMatchObject(refusal);
    await startSignIn(second);
    expect(await second.post("sign-in", { answer: response })).toMatchObject(refusal);
    setClock(Date.now() + 11 * MINUTE_MS);
    expect(await first.post("sign-in", { answer: response })).toMatchObject(refusal);
  });

  test.each([
    ["nonce", "another-nonce", /"nonce"/],
    ["code_challenge", "A".repeat(43), /invalid_grant/],
  ])("a code that was requested with another %s is refused", async (field, value, message) => {
    const user = visit();
    const address = await startSignIn(user);
    address.searchParams.set(field, value);
    const response = await user.post("sign-in", { answer: await user.visitProvider(address.href, "tenant") });
    expect(response.body["says"]).toMatch(message);
    expect(await user.list("berlin", "ProtectedVM")).toBe("Unauthorized");
  });

  test("the return path cannot redirect to another site", async () => {
    const elsewhere = new URL(addressOf(canary)).host;
    for (const returnTo of [`//${elsewhere}`, `/\\${elsewhere}`, `/\t/${elsewhere}`, addressOf(canary)]) {
      expect((await visit().post("sign-in", { cluster: "berlin", returnTo })).body["says"]).toEqual(
        textWith("returnTo"),
      );
    }
  });

  test("a token with many groups is spread over several cookies, and one that is too long is reported", async () => {
    // As long as the 200 groups of Entra ID together with its other claims and its refresh token.
    provider.groups = Array.from({ length: 250 }, () => randomUUID());
    const user = await signIn();
    expect(user.cookies.size).toBeGreaterThan(1);
    expect(await user.list("berlin", "ProtectedVM")).toEqual(["web"]);
    provider.groups = [...provider.groups, ...provider.groups.slice(0, 35)];
    expect((await visit().signInAtProvider("berlin", "tenant")).body).toMatchObject({ code: "TokenTooLong" });
  });

  test("each error is reported specifically, and a token still works while the provider is down", async () => {
    const message = async (name = "tenant"): Promise<unknown> =>
      (await visit().signInAtProvider("berlin", name)).body["says"];
    expect(await message("")).toEqual(textWith("access_denied: no name"));
    provider.onGranted = () => undefined;
    expect(await message()).toEqual(textWith("berlin"));
    secret = "a-wrong-secret";
    expect(await message()).toEqual(textWith());
    provider.isDown = true;
    const fresh = await openReplica(await findFreePort());
    const attempt = () => new ConsoleClient(fresh.address, ca).post("sign-in", { cluster: "berlin", returnTo: "/" });
    expect(await attempt()).toMatchObject({ status: 502, body: { code: "ProviderFailed" } });
    await pasteToken();
    provider.isDown = false;
    expect((await attempt()).status).toBe(200);
    await fresh.close();
  });
});

describe("the end of a session", () => {
  test("a token is renewed halfway through its lifetime and not before, until the working day is over", async () => {
    const startMs = Date.now();
    const user = await signIn();
    const first = newestIdToken();
    await user.post("renew");
    expect(newestIdToken()).toBe(first);
    setClock(startMs + 2 * ID_TOKEN_MS);
    expect(await user.list("berlin", "ProtectedVM")).toBe("Unauthorized");
    expect((await user.post("clusters")).body).toMatchObject({ renewInMs: 0 });
    provider.isDown = true;
    expect((await user.post("renew")).status).toBe(502);
    provider.isDown = false;
    expect((await user.post("renew")).body["renewInMs"]).toBeCloseTo(ID_TOKEN_MS / 2, -4);
    expect(await user.list("berlin", "ProtectedVM")).toEqual(["web"]);
    expect(api.requests.at(-1)?.headers.authorization).toBe(`Bearer ${newestIdToken()}`);
    expect(newestIdToken()).not.toBe(first);
    setClock(startMs + 490 * MINUTE_MS);
    await user.post("renew");
    expect(await user.list("berlin", "ProtectedVM")).toBe("Unauthorized");
  });

  test("signing out closes open sockets and revokes the refresh token, so a stolen cookie expires with its token", async () => {
    api.onStream = () => () => undefined;
    const user = await signIn();
    const [here, there] = [user.copy(), user.copy(other.address)];
    const stream = user.openStream(screen);
    await once(stream, "message");
    const ends = [await user.openWatches(), stream].map(awaitEnd);
    const { revokedCount } = provider;
    await user.post("sign-out", { cluster: "berlin" });
    await Promise.all(ends);
    expect({ cookies: user.cookies.size, revoked: provider.revokedCount - revokedCount }).toEqual({
      cookies: 0,
      revoked: 1,
    });
    expect(await here.list("berlin", "ProtectedVM")).toBe("Unauthorized");
    setClock(Date.now() + ID_TOKEN_MS);
    await there.post("renew");
    expect(there.cookies.size).toBe(0);
  });

  test("the session of a pasted token lasts an hour, and its sockets are then closed", async () => {
    const startMs = Date.now();
    setClock(startMs);
    const user = await pasteToken();
    setClock(startMs + 60 * MINUTE_MS - 1);
    expect((await user.post("clusters")).body["clusters"]).toContainEqual(
      expect.objectContaining({ isSignedIn: true }),
    );
    api.onStream = () => () => undefined;
    await awaitEnd(user.openStream(screen));
    setClock(startMs + 60 * MINUTE_MS);
    expect(await user.list("berlin", "ProtectedVM")).toBe("Unauthorized");
  });
});

describe("well-known providers", () => {
  /** A replica reads the provider's metadata only once. */
  async function restartWith(quirks: ProviderQuirks): Promise<void> {
    provider.quirks = quirks;
    await replica.close();
    replica = await openReplica(Number(new URL(redirectUri).port));
  }
  afterAll(() => restartWith({}));

  test.each(Object.entries<ProviderQuirks>(providerQuirks))(
    "[oidc-providers] %s signs users in with the default scopes",
    async (_name, quirks) => {
      await restartWith(quirks);
      const user = await signIn();
      expect(await user.list("berlin", "ProtectedVM")).toEqual(["web"]);
      const scope = (await startSignIn(user)).searchParams.get("scope");
      expect(scope).toBe(`openid email profile${quirks.omitsOfflineScope === true ? "" : " offline_access"}`);
    },
  );

  test("[oidc-raw-basic] a provider that does not unescape the secret renews and revokes", async () => {
    await restartWith({ comparesRawBasic: true });
    const user = await signIn();
    setClock(Date.now() + ID_TOKEN_MS);
    await user.post("renew");
    expect(await user.list("berlin", "ProtectedVM")).toEqual(["web"]);
    const { revokedCount } = provider;
    await user.post("sign-out", { cluster: "berlin" });
    expect(provider.revokedCount).toBe(revokedCount + 1);
  });

  test("[dex-refresh] a refresh token that Dex has replaced ends the session; a wrong secret does not", async () => {
    await restartWith(providerQuirks.Dex);
    const user = await signIn();
    setClock(Date.now() + ID_TOKEN_MS);
    secret = "a-wrong-secret";
    expect((await user.post("renew")).body).toMatchObject({ code: "ProviderRefuses" });
    secret = providerClient.secret;
    await user.copy().post("renew");
    expect((await user.post("renew")).status).toBe(200);
    expect(user.cookies.size).toBe(0);
  });

  test("[dex-sign-out] Dex cannot revoke, yet another replica does not renew a signed-out cookie", async () => {
    await restartWith(providerQuirks.Dex);
    const user = await signIn();
    const copied = user.copy(other.address);
    await user.post("sign-out", { cluster: "berlin" });
    setClock(Date.now() + ID_TOKEN_MS);
    await copied.post("renew");
    expect(await copied.list("berlin", "ProtectedVM")).toBe("Unauthorized");
  });
});

describe("guards", () => {
  test("an API server's redirect is not followed, by a call, a watch or a stream", async () => {
    const user = await signIn();
    const review = { verb: "create", cluster: "moved", kind: "SelfSubjectReview", spec: {} };
    expect((await user.post("call", review)).status).toBe(409);
    expect((await awaitEnd(user.openStream({ ...screen, cluster: "moved" }))).code).toBe(4_400);
    const socket = await user.openWatches();
    socket.send(JSON.stringify({ tag: "watch", id: 1, cluster: "moved", kind: "Node" }));
    await new Promise((resolve) => socket.on("message", (data: Buffer) => data.includes('"away"') && resolve(data)));
    socket.close();
    expect(canaryRequests).toEqual([]);
  });

  test("responses are neither cached nor sniffed, and carry no header of the API server", async () => {
    const review = { verb: "create", cluster: "berlin", kind: "SelfSubjectReview", spec: {} };
    const { status, headers } = await (await pasteToken()).post("call", review);
    expect({ status, ...headers }).toMatchObject({
      status: 200,
      "cache-control": "no-store",
      "x-content-type-options": "nosniff",
    });
    expect(headers["set-cookie"]).toBeUndefined();
  });

  test("a stream needs a session and a name, and ends with the operator's close code and reason", async () => {
    let openedCount = 0;
    api.onStream = () => (socket) => {
      openedCount += 1;
      socket.close(4_001, "the guest runs on node-b now");
    };
    expect(await awaitEnd(visit().openStream(screen))).toEqual({ code: 4_401, says: textWith("berlin") });
    const user = await pasteToken();
    expect((await awaitEnd(user.openStream({ ...screen, name: ".." }))).code).toBe(4_400);
    expect(openedCount).toBe(0);
    expect(await awaitEnd(user.openStream(screen))).toEqual({ code: 4_001, says: "the guest runs on node-b now" });
  });

  test("a socket is closed if it is unauthenticated, sends an oversized message, or its operator is silent", async () => {
    const user = await pasteToken();
    api.onStream = () => (socket) => {
      socket.pause();
    };
    const oversizedSender = await user.openWatches();
    const ends = [await visit().openWatches(), oversizedSender, user.openStream(screen)].map(awaitEnd);
    oversizedSender.send("x".repeat(5_000));
    const [, tooLong, broken] = await Promise.all(ends);
    expect([tooLong?.code, broken?.code]).toEqual([1_009, 1_011]);
  });

  test("a server stops while a VNC console is open", async () => {
    api.onStream = () => () => undefined;
    const stopping = await openReplica(await findFreePort());
    const stream = (await pasteToken()).copy(stopping.address).openStream(screen);
    await once(stream, "message");
    const [{ code }] = await Promise.all([awaitEnd(stream), stopping.close()]);
    expect(code).toBe(1_006);
  });

  test("the log of all this has the provider's refusals, and no token or secret", async () => {
    await signIn();
    secret = "a-wrong-secret";
    await visit().signInAtProvider("berlin", "tenant");
    expect(logged.at(-1)).toContain("invalid_client");
    const secrets = provider.granted.flatMap((each) => [each.id_token, each.refresh_token ?? TOKEN]);
    const all = logged.join("\n");
    expect([...secrets, TOKEN, providerClient.secret, "a-wrong-secret"].filter((each) => all.includes(each))).toEqual(
      [],
    );
  });
});

const chromium = findChromium();
(chromium === undefined ? test.skip : test)(
  "in a browser the user comes back to the requested page, and signing out reaches every tab",
  async () => {
    const browser = await launchTrusting(chromium ?? "", certificate);
    try {
      const context = await browser.newContext();
      context.setDefaultTimeout(240_000);
      const page = await context.newPage();
      const requestedUrl = `${replica.address}/berlin/machines?text=web`;
      await page.goto(requestedUrl);
      const button = page.getByRole("button", { name: /^Sign in at 127/ });
      await button.waitFor();
      await page.getByLabel("Token").fill("nobodys-token");
      await page.keyboard.press("Enter");
      await page.getByRole("alert").getByText("berlin rejected this token").waitFor();
      const light = await listDefects(page);
      await page.evaluate("document.documentElement.classList.add('pf-v6-theme-dark')");
      await page.setViewportSize({ width: 390, height: 844 });
      expect([...light, ...(await listDefects(page)), ...(await listUnreachable(page))]).toEqual([]);
      await page.setViewportSize({ width: 1_280, height: 720 });
      await button.click();
      await page.getByLabel("Name").fill("tenant");
      await page.getByRole("button", { name: "Go on" }).click();
      await page.getByRole("link", { name: "web", exact: true }).waitFor();
      expect([page.url(), await page.evaluate("document.cookie.includes('twinrun')")]).toEqual([requestedUrl, false]);
      // The next tab is opened after the token has expired.
      const { length } = provider.granted;
      setClock(Date.now() + 2 * ID_TOKEN_MS);
      const second = await context.newPage();
      await second.goto(requestedUrl);
      await second.getByRole("link", { name: "web", exact: true }).waitFor();
      expect(provider.granted.length).toBe(length + 1);
      await second.getByRole("button", { name: "Sign out" }).click();
      await button.waitFor();
    } finally {
      await browser.close();
    }
  },
  300_000,
);

const atobUrl = (text: string): string => Buffer.from(text, "base64url").toString("latin1");
