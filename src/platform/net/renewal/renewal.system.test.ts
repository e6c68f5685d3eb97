import { afterEach, expect, test } from "@jest/globals";
import {
  appendFileSync,
  copyFileSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  rmSync,
  statSync,
  writeFileSync,
} from "node:fs";
import { X509Certificate } from "node:crypto";
import { once } from "node:events";
import { tmpdir } from "node:os";
import { basename, dirname, join } from "node:path";
import { connect, type ConnectionOptions, type TLSSocket } from "node:tls";
import { failureWith } from "../../../../test/fixtures/messages.ts";
import { RENEWAL_PROTOCOL } from "../../../lib/alpn.ts";
import type { TlsFiles } from "../../../lib/endpoint.ts";
import { type Log, silentLog } from "../../telemetry/log.ts";
import { isIssuedBy, isIssuedByAny, listHostNames, readCertificate, readCertificates } from "../certificate.ts";
import type { PeerIdentity } from "../peer-identity.ts";
import { revokeCertificates } from "../pki-revocation.ts";
import { rotateCa } from "../pki-rotation.ts";
import { ensureCaDirectory, generateCa, generateCsr, issueCertificate, signCsr } from "../pki.ts";
import { connectSecurely } from "../secure-connect.ts";
import { SecureListener } from "../secure-listener.ts";
import { encodeServerName } from "../server-name.ts";
import { openTenantListener } from "../tenant-listener.ts";
import { TlsCredentials } from "../tls.ts";
import { inviteToDirectory, openFileHolder, openFileRenewal } from "./file-stores.ts";
import { Holder } from "./holder.ts";
import { parseInvitation } from "./invitation.ts";
import { joinDirectory } from "./join.ts";
import {
  identifyRequest,
  readRenewalMessages,
  type RenewalMessage,
  type RenewalRequest,
  sendRenewalMessage,
  signGrant,
} from "./renewal-wire.ts";
import type { CertificateRenewal } from "./renewal.ts";

const DAY_MS = 86_400_000;
const host = "127.0.0.1";
const [nodeA, nodeB, quorum, witness] = [
  { service: "node", name: "a" },
  { service: "node", name: "b" },
  { service: "quorum", name: "q" },
  { service: "witness", name: "w" },
] as const;

const cleanups: (() => unknown)[] = [];
const opened: TlsCredentials[] = [];
let messages: string[] = [];
const record = (_fields: object, message: string): void => void messages.push(message);
const log: Log = { ...silentLog, warn: record, child: () => log };
const read = (path: string): string => readFileSync(path, "utf8");
const daysLeft = ({ certPath }: TlsFiles): number =>
  Math.round(((readCertificate(read(certPath))?.notAfterMs ?? 0) - Date.now()) / DAY_MS);

afterEach(async () => {
  for (const cleanup of cleanups.splice(0).reverse()) {
    await cleanup();
  }
  opened.splice(0).forEach((credentials) => credentials.close());
  messages = [];
});

function makeDirectory(): string {
  const directory = mkdtempSync(join(tmpdir(), "renewal-"));
  cleanups.push(() => rmSync(directory, { recursive: true, force: true }));
  return directory;
}

async function createCa(): Promise<string> {
  const directory = makeDirectory();
  await ensureCaDirectory(directory);
  return directory;
}

async function earlier<T>(days: number, action: () => Promise<T>): Promise<T> {
  const [readClock, nowMs] = [Date.now, Date.now() - days * DAY_MS];
  Date.now = (): number => nowMs;
  return action().finally(() => (Date.now = readClock));
}

/** A host as earlier releases set it up: with copies of a certificate for 365 days, its key and ca.crt. */
async function copyTo(ca: string, identity: PeerIdentity, ageDays = 0, to = makeDirectory()): Promise<TlsFiles> {
  const files = await earlier(ageDays, () => issueCertificate(ca, { identity, hosts: ["host.example"] }));
  const copy = (path: string): string => (copyFileSync(path, join(to, basename(path))), join(to, basename(path)));
  return { certPath: copy(files.certPath), keyPath: copy(files.keyPath), caPath: copy(files.caPath) };
}

async function joinTo(invitation: string, directory = makeDirectory()): Promise<TlsFiles> {
  const [files] = await joinDirectory(directory, [parseInvitation(invitation)]);
  return files as TlsFiles;
}

async function openCredentials(files: TlsFiles): Promise<TlsCredentials> {
  const credentials = await TlsCredentials.open(files, DAY_MS);
  opened.push(credentials);
  return credentials;
}

async function listen(files: TlsFiles, renewal = client(files)): Promise<number> {
  const listener = await SecureListener.open({
    hosts: [host],
    port: 0,
    credentials: await openCredentials(files),
    onRenewal: renewal.serve,
    expected: { service: "node" },
    onSocket: (socket) => socket.end("served"),
    onProblem: () => undefined,
  });
  cleanups.push(() => listener.close());
  return listener.port;
}

type Renewal = Pick<CertificateRenewal, "run" | "serve">;

/** A real server loads its renewed files between two rounds. Here a round follows at once, so each one ends with that. */
function client(files: TlsFiles, ...ports: number[]): Renewal {
  const renewal = openFileRenewal(files, { listServers: () => ports.map((port) => ({ host, port })), log });
  const reload = (): Promise<unknown> => Promise.all(opened.map((credentials) => credentials.reload()));
  return { serve: renewal.serve, run: () => renewal.run().finally(reload) };
}

const issuerOf = async (ca: string, ...ports: number[]): Promise<Renewal> =>
  client(await issueCertificate(ca, { identity: nodeA }), ...ports);

function dial(files: TlsFiles, port: number, options: ConnectionOptions = {}): TLSSocket {
  const [cert, key] = [read(files.certPath), read(files.keyPath)];
  return connect({ host, port, cert, key, rejectUnauthorized: false, ...options }).on("error", () => undefined);
}

const readAll = async (socket: TLSSocket): Promise<string> => (await socket.toArray().catch(() => [])).join("");

async function send(files: TlsFiles, port: number, request: RenewalRequest): Promise<RenewalMessage | undefined> {
  const socket = dial(files, port, { ALPNProtocols: [RENEWAL_PROTOCOL] });
  sendRenewalMessage(socket, { requests: [request], responses: [] });
  const { value } = await readRenewalMessages(socket).next();
  socket.destroy();
  return value;
}

async function requestOf(files: TlsFiles, identity: PeerIdentity, keyPath = files.keyPath): Promise<RenewalRequest> {
  const { requestPem: csrPem } = await generateCsr(identity, undefined, read(keyPath));
  return { certPem: read(files.certPath), csrPem, bundleHash: "" };
}

test("an expired server and an expired client are renewed through that server, with the same key and names", async () => {
  const ca = await createCa();
  const [server, b] = [await copyTo(ca, quorum, 400), await copyTo(ca, nodeB, 400)];
  const key = read(b.keyPath);
  const port = await listen(server);
  const [issuer, holder] = [await issuerOf(ca, port), client(b, port)];
  expect(await readAll(dial(b, port))).toBe("");
  for (const each of [issuer, holder, issuer, holder]) {
    await each.run();
  }
  expect([daysLeft(server), daysLeft(b)]).toEqual([365, 365]);
  expect(await readAll(dial(b, port))).toBe("served");
  const renewed = read(b.certPath);
  expect([readCertificate(renewed)?.identity, listHostNames(renewed)]).toEqual([nodeB, ["host.example"]]);
  for (const each of [holder, issuer, holder]) {
    await each.run();
  }
  expect([read(b.certPath), read(b.keyPath), messages]).toEqual([renewed, key, []]);
});

test("a server of a pair joins through its quorum, with the CA on the witness", async () => {
  const [ca, directory] = [await createCa(), makeDirectory()];
  const witnessPort = await listen(await issueCertificate(ca, { identity: witness }));
  const b = await joinTo(await inviteToDirectory(ca, nodeB, 86_400), directory);
  const store = await joinTo(await inviteToDirectory(ca, quorum, 86_400), directory);
  const relay = client(store, witnessPort);
  const agent = client(b, await listen(store, relay));
  for (const each of [agent, relay, relay, agent]) {
    await each.run();
  }
  expect([daysLeft(store), daysLeft(b)]).toEqual([1, 1]);
});

test("a host follows a CA rotation even if it missed the announcement, and retains a CA that was added by hand", async () => {
  const [ca, other] = [await createCa(), await createCa()];
  const server = await copyTo(ca, quorum);
  appendFileSync(server.caPath, read(join(other, "ca.crt")));
  const issuer = await issuerOf(ca, await listen(server));
  await issuer.run();
  await rotateCa(ca, "announce");
  await rotateCa(ca, "activate");
  await issuer.run();
  expect(isIssuedBy(read(server.certPath), read(join(ca, "ca.crt")))).toBe(true);
  expect(readCertificates(read(server.caPath))).toHaveLength(3);
  await rotateCa(ca, "retire");
  await issuer.run();
  expect(read(server.caPath)).toBe(read(join(ca, "ca.crt")) + read(join(other, "ca.crt")));
});

test("a revoked, foreign, unlisted or long expired certificate is not renewed, and its host is told what to do", async () => {
  const ca = await createCa();
  const server = await issueCertificate(ca, { identity: quorum });
  const port = await listen(server, openFileRenewal(server, { accepts: ({ name }) => name !== "c", log }));
  const hosts = [
    [await copyTo(ca, nodeB, 300), /it is revoked: .*`twinrun pki --dir DIR --invite --node b`.*`twinrun join`/],
    [await copyTo(await createCa(), nodeA, 300), /its CA is not trusted/],
    [await copyTo(ca, { service: "node", name: "c" }, 300), /does not serve this role or name/],
    [await copyTo(ca, { service: "site", name: "s" }, 365 + 181), /180 days ago.*`kubectl twinrun invite site s`/],
  ] as const;
  await revokeCertificates(ca, [nodeB]);
  for (const [files, message] of hosts) {
    const before = read(files.certPath);
    await client(files, port).run();
    expect([read(files.certPath), messages.at(-1)]).toEqual([before, expect.stringMatching(message)]);
  }
});

test("a request obtains no other role, name or key, and oversized input ends only its connection", async () => {
  const ca = await createCa();
  const port = await listen(await issueCertificate(ca, { identity: quorum }));
  const [site, b] = [await copyTo(ca, { service: "site", name: "s" }), await copyTo(ca, nodeB)];
  const flood = dial(site, port, { ALPNProtocols: [RENEWAL_PROTOCOL] });
  flood.write("x".repeat(600_000));
  expect(await readAll(flood)).toBe("");
  const renamed = await send(site, port, await requestOf(site, { service: "operator", name: "x" }));
  expect(readCertificate(renamed?.responses[0]?.grant?.certPem ?? "")?.identity).toEqual({
    service: "site",
    name: "s",
  });
  expect((await send(site, port, await requestOf(b, nodeB)))?.responses).toEqual([]);
  expect((await send(b, port, await requestOf(site, nodeB, b.keyPath)))?.responses).toMatchObject([
    { refusal: "BadCsr" },
  ]);
});

test("a holder stores only what its CA has signed for its pending request", async () => {
  const [ca, other] = [await createCa(), await createCa()];
  const files = await copyTo(ca, nodeB);
  const store = openFileHolder(files);
  const holder = new Holder(store);
  const id = identifyRequest(await holder.request((await store.read()) as never, nodeB));
  const content = { certPem: read(files.certPath), bundle: read(files.caPath) + read(join(other, "ca.crt")) };
  const install = (signer: string, signedId: string): Promise<boolean> =>
    holder.install(signedId, signGrant(signedId, content, [read(join(signer, "ca.key"))]));
  expect([await install(other, id), await install(ca, "earlier"), await install(ca, id)]).toEqual([false, false, true]);
});

test("an invitation admits one key, and none once it is replaced, revoked or expired", async () => {
  const ca = await createCa();
  const port = await listen(await issueCertificate(ca, { identity: quorum }));
  const invite = (): Promise<string> => inviteToDirectory(ca, nodeB, 86_400 * 90);
  const isAdmitted = async (files: TlsFiles): Promise<boolean> => {
    await client(files, port).run();
    return isIssuedByAny(read(files.certPath), read(join(ca, "ca.crt")));
  };
  const [replaced, invitation] = [await invite(), await invite()];
  expect(await isAdmitted(await joinTo(replaced))).toBe(false);
  const [first, second] = [await joinTo(invitation), await joinTo(invitation)];
  expect([await isAdmitted(first), await isAdmitted(second), daysLeft(first)]).toEqual([true, false, 90]);
  expect(statSync(first.keyPath).mode & 0o777).toBe(0o600);
  expect(await readAll(dial(await joinTo(invitation, dirname(first.certPath)), port))).toBe("served");

  const old = await earlier(1, invite);
  expect(() => parseInvitation(old)).toThrow(failureWith("BadInvitation", "expired", "--invite --node b"));
  expect(await isAdmitted(await earlier(1, () => joinTo(old)))).toBe(false);
  const beforeRevocation = await joinTo(await invite());
  await revokeCertificates(ca, [nodeB]);
  expect(await isAdmitted(beforeRevocation)).toBe(false);
  expect(await isAdmitted(await joinTo(await invite(), dirname(first.certPath)))).toBe(true);

  expect(messages.join()).not.toContain(parseInvitation(invitation).secret);
  expect(() => parseInvitation(invitation.slice(0, -40))).toThrow(failureWith("BadInvitation", "complete"));
  const foreign = await inviteToDirectory(await createCa(), quorum, 60);
  await expect(joinTo(foreign, dirname(first.certPath))).rejects.toThrow(failureWith("DirectoryInUse", "--dir"));
});

test("a witness serves each CA as its own tenant", async () => {
  const [directory, north, south] = [makeDirectory(), await createCa(), await createCa()];
  await joinTo(await inviteToDirectory(north, witness, 90 * 86_400), join(directory, "north"));
  mkdirSync(join(directory, "a-south"));
  const southern = await copyTo(south, witness, 0, join(directory, "a-south"));
  const onSocket = (socket: TLSSocket, _peer: PeerIdentity, tenant: string): void => void socket.end(tenant);
  const open = async (): Promise<number> => {
    const expected = { service: "node" } as const;
    const listener = await openTenantListener({ directory, hosts: [host], port: 0, expected, onSocket, log });
    cleanups.push(listener.close);
    return listener.port;
  };
  await (await issuerOf(north, await open())).run();
  const [ofNorth, ofSouth] = [await copyTo(north, nodeB), await copyTo(south, nodeB)];
  const port = await open();
  const tenantOf = async (files: TlsFiles, at: number): Promise<string> => {
    const options = { credentials: await openCredentials(files), expected: witness, timeoutMs: 10_000 };
    return readAll((await connectSecurely({ ...options, target: { host, port: at } })).socket);
  };
  expect([await tenantOf(ofNorth, port), await tenantOf(ofSouth, port)]).toEqual(["north", "a-south"]);
  await expect(tenantOf(await copyTo(await createCa(), nodeB), port)).rejects.toThrow();
  expect(messages).toEqual([expect.stringMatching(/no tenant has the client's CA: run `twinrun join`/)]);

  const [northName, southName] = [encodeServerName(read(ofNorth.caPath)), encodeServerName(read(ofSouth.caPath))];
  const own = dial(ofSouth, port, { servername: southName }).resume();
  const [session] = (await once(own, "session")) as [Buffer];
  expect(await readAll(dial(ofSouth, port, { servername: northName }))).toBe("");
  expect(await readAll(dial(ofSouth, port, { servername: northName, session }))).not.toBe("north");

  appendFileSync(southern.caPath, read(ofNorth.caPath));
  expect(await tenantOf(ofNorth, await open())).toBe("north");
});

/** The files of a witness with the CA key, and of a server's pair store and agent. The agent renews through the store. */
async function createPair(
  ca: string,
  ageDays = 0,
): Promise<{ all: TlsFiles[]; renew: () => Promise<void>; port: number }> {
  const own = await earlier(ageDays, () => issueCertificate(ca, { identity: witness }));
  const [store, b] = [await copyTo(ca, quorum, ageDays), await copyTo(ca, nodeB, ageDays)];
  const port = await listen(own);
  const relay = client(store, port);
  const agent = client(b, await listen(store, relay));
  const renew = async (): Promise<void> => {
    for (const each of [client(own), relay, agent, relay, agent]) {
      await each.run();
    }
  };
  return { all: [own, store, b], renew, port };
}

async function expectTrusted(all: readonly TlsFiles[]): Promise<void> {
  const ca = dirname(all[0]?.caPath ?? "");
  const target = { host, port: await listen(await issueCertificate(ca, { identity: nodeA })) };
  expect(all.map(daysLeft)).toEqual([365, 365, 365]);
  const credentials = await openCredentials(all[2] as TlsFiles);
  const { socket } = await connectSecurely({ credentials, target, expected: nodeA, timeoutMs: 10_000 });
  expect(await readAll(socket)).toBe("served");
}

test("an issuer whose clock is before its CA's creation changes nothing, and names the clock", async () => {
  const { all, renew } = await createPair(await createCa());
  const readFiles = (): string[] => all.flatMap(({ certPath, caPath }) => [read(certPath), read(caPath)]);
  const before = readFiles();
  await earlier(730, renew);
  expect(readFiles()).toEqual(before);
  expect(messages).toContainEqual(expect.stringContaining("clock"));
});

test.each([730, -300, -730, -7_300])("all hosts recover from a clock that was %i days behind", async (days) => {
  const { all, renew } = await createPair(await earlier(1_000, createCa));
  await earlier(days, renew);
  await renew();
  await expectTrusted(all);
});

test("certificates that expired together with the issuer's under a wrong clock are renewed, and no others", async () => {
  const ca = await createCa();
  const { all, renew, port } = await createPair(ca, 730);
  await renew();
  await expectTrusted(all);
  const discarded = await copyTo(ca, { service: "node", name: "old" }, 600);
  await client(discarded, port).run();
  expect(daysLeft(discarded)).toBe(365 - 600);
});

test("a CA that an earlier release extended under a clock that was ahead becomes valid again", async () => {
  const ca = await createCa();
  const { all, renew } = await createPair(ca);
  const name = new X509Certificate(read(join(ca, "ca.crt"))).subject.slice("CN=".length);
  const { certPem } = await earlier(-3_650, () => generateCa(name, 3_650 * 86_400, read(join(ca, "ca.key"))));
  for (const { caPath, certPath } of all) {
    writeFileSync(caPath, certPem);
    writeFileSync(`${certPath}.renewal`, JSON.stringify({ bundle: certPem }));
  }
  await renew();
  await expectTrusted(all);
});

test("a clock that is behind does not date a certificate back into an earlier revocation of its name", async () => {
  const ca = await earlier(1_000, createCa);
  await issueCertificate(ca, { identity: nodeB });
  await revokeCertificates(ca, [nodeB]);
  const { all, renew } = await createPair(ca);
  await earlier(10, renew);
  await renew();
  expect(daysLeft(all[2] as TlsFiles)).toBe(365);
});

/** Returns a function that offers the holder a grant from an issuer whose clock is that many days behind. */
function prepareOffers(ca: string, files: TlsFiles): (days: number) => Promise<boolean> {
  const store = openFileHolder(files);
  const holder = new Holder(store);
  const signer = { certPem: read(join(ca, "ca.crt")), keyPem: read(join(ca, "ca.key")) };
  return async (days) => {
    const request = await holder.request((await store.read()) as never, nodeB);
    const id = identifyRequest(request);
    const certPem = await earlier(days, () =>
      signCsr(signer, request.csrPem, { identity: nodeB, seconds: 365 * 86_400 }),
    );
    return holder.install(id, signGrant(id, { certPem, bundle: signer.certPem }, [signer.keyPem]));
  };
}

test.each([730, 364, -1, -730])(
  "a holder retains its certificate if the issuer's clock is %i days behind",
  async (days) => {
    const ca = await createCa();
    const files = await copyTo(ca, nodeB, 100);
    const offer = prepareOffers(ca, files);
    expect([await offer(days), daysLeft(files)]).toEqual([false, 265]);
    expect([await offer(0), daysLeft(files)]).toEqual([true, 365]);
  },
);

test("a holder whose clock is always behind installs a grant once it has become valid", async () => {
  const ca = await createCa();
  const files = await copyTo(ca, nodeB, 300);
  const offer = prepareOffers(ca, files);
  expect(await offer(-1)).toBe(false);
  expect([await earlier(-1, () => offer(-1)), daysLeft(files)]).toEqual([true, 366]);
});
