/** Tests against a real PostgreSQL server, which `make setup` installs. */
import { type ChildProcess, execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { chownSync, copyFileSync, globSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { promisify } from "node:util";
import { afterAll, beforeAll, describe, expect, test } from "@jest/globals";
import { textWith } from "../../../test/fixtures/messages.ts";
import { issueShared, until } from "../../../test/fixtures/replication/agent-host.ts";
import { findFreePort } from "../../../test/fixtures/free-port.ts";
import { createSecret, outline, type Probing, startProbing } from "../../../test/fixtures/monitoring/probing.ts";
import type { ProberOptions } from "./prober.ts";

const [initdb] = globSync(["/usr/lib/postgresql/*/bin/initdb", "/usr/libexec/postgresql*/initdb"]);
const run = promisify(execFile);
const PASSWORD = "pa ss,wörd\u00a0ﬁ";
const REUSED = "processing transfer, 1";
/** PostgreSQL refuses to run as root. */
const owner = process.getuid?.() === 0 ? { uid: 65_534, gid: 65_534 } : {};

(initdb === undefined ? describe.skip : describe)("with a real PostgreSQL", () => {
  const binaryPath = (name: string): string => join(dirname(initdb ?? ""), name);
  let [directory, port] = ["", 0];
  let server: ChildProcess | undefined;

  async function runSql(statement: string): Promise<string> {
    const address = ["-h", directory, "-p", String(port), "-U", "postgres"];
    return (await run(binaryPath("psql"), [...address, "-XAtc", statement])).stdout.trim();
  }

  function probe(username: string, postgres: object = {}, more: ProberOptions & { password?: string } = {}): Probing {
    const secret = createSecret({ username, password: more.password ?? PASSWORD });
    return startProbing(
      port,
      { postgres: { credentialsSecretRef: { name: "login" }, ...postgres } },
      { ...secret, ...more },
    );
  }

  beforeAll(async () => {
    directory = mkdtempSync(join(tmpdir(), "twinrun-postgres-"));
    const { certPath, keyPath } = await issueShared("database");
    copyFileSync(certPath, join(directory, "cert"));
    copyFileSync(keyPath, join(directory, "key"));
    for (const name of ["", "cert", "key"]) {
      chownSync(join(directory, name), owner.uid ?? -1, owner.gid ?? -1);
    }
    const [data, options] = [join(directory, "data"), { ...owner, cwd: directory }];
    await run(
      binaryPath("initdb"),
      ["--no-sync", "-U", "postgres", "-A", "trust", "-E", "UTF8", "--locale=C", data],
      options,
    );
    const methods = { trusted: "trust", plain: "password", hashed: "md5", salted: "scram-sha-256" };
    const rules = Object.entries(methods).map(([user, method]) => `host all ${user} 127.0.0.1/32 ${method}\n`);
    writeFileSync(
      join(data, "pg_hba.conf"),
      `local all postgres trust\nhostnossl all unencrypted 127.0.0.1/32 scram-sha-256\nhost all unicode 127.0.0.1/32 scram-sha-256\n${rules.join("")}`,
    );
    port = await findFreePort();
    const tls = [`--ssl_cert_file=${directory}/cert`, `--ssl_key_file=${directory}/key`, "--ssl_ecdh_curve=prime256v1"];
    const flags = ["-D", data, "-h", "127.0.0.1", "-p", String(port), "-k", directory, "-F", ...tls];
    server = spawn(binaryPath("postgres"), flags, { ...options, stdio: "ignore" });
    await until("PostgreSQL answers", () => runSql("SELECT 1").catch(() => undefined));
    const create = (user: string): string => `CREATE USER ${user} PASSWORD '${PASSWORD}';`;
    await runSql(
      `${["trusted", "plain", "salted", "unencrypted", "unicode"].map(create).join("")} SET password_encryption = md5; ${create("hashed")}`,
    );
  }, 180_000);

  afterAll(async () => {
    if (server?.kill("SIGQUIT") === true) {
      await once(server, "exit");
    }
    rmSync(directory, { recursive: true });
  });

  test.each([
    ["trusted", 4],
    ["plain", 5],
    ["hashed", 5],
    ["salted", 6],
  ])("the user %s logs in once, and the first request has %d round trips", async (user, count) => {
    expect((await probe(user).take(2)).map(outline)).toEqual([`connect login processing transfer, ${count}`, REUSED]);
  });

  test.each(["plain", "hashed", "salted"])("a wrong password of the user %s is LoginFailed", async (user) => {
    const [sample] = await probe(user, {}, { password: "wrong" }).take(1);
    expect(sample?.failure).toEqual({ code: "LoginFailed", message: expect.stringContaining("(28P01)") });
  });

  test.each([
    [{ database: "private" }, textWith("3D000", "database")],
    [{ query: "SELECT * FROM private" }, textWith("42P01", "query")],
    [{ query: "SELECT repeat('x', 2000000)" }, textWith("1 MiB")],
  ])("%j is a wrong response", async (postgres, message) => {
    expect((await probe("trusted", postgres).take(1))[0]?.failure).toEqual({ code: "WrongAnswer", message });
  });

  test.each([
    ["a soft hyphen", "soft\u00adhyphen"],
    ["an emoji", "k²😀"],
    ["a zero-width space", "a\u200bb"],
    ["only omitted characters", "\u00ad"],
    ["a control character", "²\tx"],
    ["a character newer than Unicode 3.2 that normalizes to an old one", "x\u1d2c"],
    ["both writing directions", "\u05d0²a\u05d1"],
    ["right-to-left text", "\u05d0²\u05d1"],
    ["right-to-left text that ends in a digit", "\u05d0²"],
    ["a combining accent", "e\u0301"],
  ])("a password with %s logs in", async (_, password) => {
    await runSql(`ALTER USER unicode PASSWORD '${password}'`);
    expect((await probe("unicode", {}, { password }).take(1))[0]?.failure).toBeUndefined();
  });

  test("a transaction that the statement leaves open is ended with its connection", async () => {
    const samples = await probe("trusted", { query: "BEGIN" }).take(2);
    expect(samples.map(outline)).toEqual(Array(2).fill("connect login processing transfer, 4"));
  });

  test("a connection that the server ends for being idle is replaced without a failure", async () => {
    const samples = await probe("trusted", { query: "SET idle_session_timeout = 1" }).take(5);
    expect(samples.filter(({ failure }) => failure !== undefined)).toEqual([]);
  });

  test("a statement that times out is cancelled in the server", async () => {
    const probing = probe("trusted", { query: "SELECT pg_sleep(600)" }, { timing: { timeoutMs: 1_000 } });
    const sleepers = "SELECT pid FROM pg_stat_activity WHERE wait_event = 'PgSleep'";
    // On a busy machine a cancellation can come before its statement has begun, so any of the statements counts.
    const seen = new Set<string>();
    await until("a backend that slept has ended", async () => {
      const pids: readonly string[] = (await runSql(sleepers)).match(/\d+/g) ?? [];
      pids.forEach((pid) => seen.add(pid));
      return seen.size > pids.length || undefined;
    });
    expect((await probing.take(1))[0]?.failure?.code).toBe("TimedOut");
  });

  test("TLS is used once the server offers it, unless pg_hba.conf admits the user only without", async () => {
    await runSql("ALTER SYSTEM SET ssl = on");
    await runSql("SELECT pg_reload_conf()");
    await until("TLS is on", async () => (await runSql("SHOW ssl")) === "on" || undefined);
    const query = "SELECT 1 / ssl::int FROM pg_stat_ssl WHERE pid = pg_backend_pid()";
    expect((await probe("salted", { query }).take(2)).map(outline)).toEqual([
      "connect login tls processing transfer, 8",
      REUSED,
    ]);
    expect((await probe("unencrypted").take(2)).map(outline)).toEqual([
      "connect login tls processing transfer, 10",
      REUSED,
    ]);
    expect((await probe("unknown").take(1))[0]?.failure?.code).toBe("LoginFailed");
  });
});
