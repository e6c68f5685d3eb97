/** Files and pasted text as Windows, terminals and mail programs produce them, in each program that reads some. */
import { afterAll, beforeAll, describe, expect, test } from "@jest/globals";
import { spawnSync } from "node:child_process";
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { failureWith } from "../../../test/fixtures/messages.ts";
import { SecretFiles } from "../../monitoring/prober/secret-files.ts";
import { EtcdLogin } from "../../replication/quorum/etcd-login.ts";
import { readPairPeer } from "../../replication/quorum/pair/pair-members.ts";
import { certificateInFiles } from "../net/certificate-sources.ts";
import { revokeCertificates } from "../net/pki-revocation.ts";
import { parseInvitation } from "../net/renewal/invitation.ts";
import { TlsCredentials } from "../net/tls.ts";
import { readTargetUrl } from "../net/web-request.ts";
import type { TlsFiles } from "../../lib/endpoint.ts";

const directory = mkdtempSync(join(tmpdir(), "twinrun-typed-"));
const run = (program: string, args: readonly string[], input?: Buffer) =>
  spawnSync(process.execPath, [`src/main/${program}.ts`, ...args], { encoding: "utf8", input });
const pki = (...args: readonly string[]): string => run("pki", ["--dir", join(directory, "ca"), ...args]).stdout.trim();

let files: TlsFiles;
let invitations: readonly [string, string];
beforeAll(() => {
  files = JSON.parse(pki("--quorum", "third")) as TlsFiles;
  invitations = [pki("--invite", "--witness", "office"), pki("--invite", "--watchdog", "office")];
}, 60_000);
afterAll(() => {
  rmSync(directory, { recursive: true });
});

const wrap = (text: string, lineEnd: string): string => text.replaceAll(/.{76}/g, `$&${lineEnd}`);
const encodeUtf16 = (text: string): Buffer => Buffer.from(`\ufeff${text}`, "utf16le");

describe.each([
  ["a byte order mark", (text: string) => Buffer.from(`\ufeff${text}`)],
  ["UTF-16", encodeUtf16],
])("with %s", (_, encode) => {
  function write(name: string, text: string): string {
    writeFileSync(join(directory, name), encode(`${text}\n`.replaceAll("\n", "\r\n")));
    return join(directory, name);
  }

  test("the pair file", async () => {
    const membersPath = write("pair.json", '{"a": ["192.0.2.1"], "b": ["192.0.2.2"]}');
    const peer = await readPairPeer({ node: "a", membersPath, port: 7400, linksMin: 1 });
    expect(peer).toEqual({ node: "b", endpoints: [{ host: "192.0.2.2", port: 7400 }] });
  });

  test("a password and a secret URL", () => {
    const login = new EtcdLogin({ namePath: write("name", "ann"), passwordPath: write("password", " se cret") });
    expect(JSON.parse(login.encode())).toEqual({ name: "ann", password: " se cret" });
    expect(readTargetUrl({ urlPath: write("url", "https://hooks.example/a") }).href).toBe("https://hooks.example/a");
  });

  test("the login of a probe", () => {
    mkdirSync(join(directory, "login"), { recursive: true });
    write("login/username", "ann");
    write("login/password", "se cret");
    expect(new SecretFiles(directory, 0).read("login", 0)).toEqual({ username: "ann", password: "se cret" });
  });

  test("a CA to which a revocation is added", async () => {
    mkdirSync(join(directory, "edited"), { recursive: true });
    for (const name of readdirSync(join(directory, "ca")).filter((each) => /[.](crt|key)$/.test(each))) {
      write(`edited/${name}`, readFileSync(join(directory, "ca", name), "utf8"));
    }
    const path = await revokeCertificates(join(directory, "edited"), [{ service: "quorum", name: "third" }]);
    expect(readFileSync(path, "utf8")).toMatch(/^-----BEGIN CERTIFICATE-----\r\n[^]*quorum\/third/);
  });

  test("certificates and keys", async () => {
    const copy = (name: keyof TlsFiles): string => write(name, readFileSync(files[name], "utf8"));
    const credentials = await TlsCredentials.open({
      certPath: copy("certPath"),
      keyPath: copy("keyPath"),
      caPath: copy("caPath"),
    });
    credentials.close();
    const copies = { ...files, certPath: join(directory, "certPath"), caPath: join(directory, "caPath") };
    expect(await certificateInFiles(copies).read([])).toEqual(await certificateInFiles(files).read([]));
    expect(credentials.identity).toEqual({ service: "quorum", name: "third" });
  });
});

test("an invitation survives wrapping and quoting, but not the loss of a line", () => {
  const [line] = invitations;
  for (const pasted of [
    wrap(line, "\r\n"),
    `Here it is:\n> ${wrap(line, "\n> ")}\n\nRegards,`,
    `"${wrap(line, "\u200b")}"`,
    ...["=\r\n", "\\\n", "\n| ", " │\n│ "].map((lineEnd) => wrap(line, lineEnd)),
  ]) {
    expect(parseInvitation(pasted)).toEqual(parseInvitation(line));
  }
  const incomplete = wrap(line, "\n").split("\n").toSpliced(3, 1).join("\n");
  expect(() => parseInvitation(incomplete)).toThrow(failureWith("BadInvitation", "complete"));
  expect(() => parseInvitation(invitations.join("\n"))).toThrow(failureWith("BadInvitation", "only one"));
});

test("join takes wrapped invitations from its arguments and its input", () => {
  const lines = wrap(invitations[0], " ").replace("-invitation", " -invitation").split(" ");
  const args = ["--dir", join(directory, "joined"), ...lines, "-"];
  const { stdout, stderr } = run("join", args, encodeUtf16(wrap(invitations[1], "\r\n")));
  expect([stdout.match(/"service":"\w+"/g), stderr]).toEqual([['"service":"witness"', '"service":"watchdog"'], ""]);
}, 60_000);
