/** Tests against a real MariaDB, which `make setup` installs, or against the MySQL 8 or later that TWINRUN_MYSQLD names. */
import { type ChildProcess, execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { createServer } from "node:net";
import { tmpdir, userInfo } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { afterAll, beforeAll, describe, expect, test } from "@jest/globals";
import { findFreePort } from "../../../test/fixtures/free-port.ts";
import {
  createSecret,
  outline,
  type Probing,
  serveAsGuest,
  startProbing,
} from "../../../test/fixtures/monitoring/probing.ts";
import { waitToSee } from "../../../test/fixtures/monitoring/web-receiver.ts";
import { issueShared } from "../../../test/fixtures/replication/agent-host.ts";

const isMariaDb = process.env["TWINRUN_MYSQLD"] === undefined;
const binary = process.env["TWINRUN_MYSQLD"] ?? "/usr/sbin/mariadbd";
const run = promisify(execFile);
const LOGIN = { username: "probe", password: "pa ss,wörd that is longer than a nonce" };
const REUSED = "processing transfer, 1";
/** The user `other` makes the server switch plugins. */
const SETUP = `SET NAMES utf8mb4;
CREATE DATABASE shop;
CREATE TABLE shop.orders (id INT AUTO_INCREMENT PRIMARY KEY) AUTO_INCREMENT = 70000;
CREATE USER probe IDENTIFIED BY '${LOGIN.password}';
CREATE USER other IDENTIFIED ${isMariaDb ? `VIA unix_socket OR mysql_native_password USING PASSWORD('x')` : "WITH sha256_password BY 'x'"};
GRANT ALL ON *.* TO probe;
CREATE DEFINER = probe PROCEDURE shop.report() SELECT 1;
`;

const probe = (port: number, mysql: object = {}, login: Record<string, string> = LOGIN, reconnect = false): Probing =>
  startProbing(port, { mysql: { credentialsSecretRef: { name: "login" }, ...mysql }, reconnect }, createSecret(login));

(existsSync(binary) ? describe : describe.skip).each([false, true])("with a real server, TLS %s", (hasTls) => {
  let [directory, port] = ["", 0];
  let server: ChildProcess | undefined;
  const readLog = (): string => readFileSync(join(directory, "log.err"), "utf8");

  beforeAll(async () => {
    directory = mkdtempSync(join(tmpdir(), "twinrun-mysql-"));
    port = await findFreePort();
    const { certPath, keyPath } = await issueShared("database");
    const common = [
      "--no-defaults",
      `--datadir=${directory}/data`,
      `--user=${userInfo().username}`,
      "--skip-name-resolve",
    ];
    await (isMariaDb
      ? run("mariadb-install-db", [...common, "--skip-test-db", "--force"])
      : run(binary, [...common, "--initialize-insecure"]));
    writeFileSync(join(directory, "setup.sql"), SETUP);
    writeFileSync(join(directory, "log.err"), "");
    const flags = [
      ...[`--port=${port}`, "--bind-address=127.0.0.1", `--socket=${directory}/socket`, "--loose-mysqlx=OFF"],
      ...[`--init-file=${directory}/setup.sql`, `--log-error=${directory}/log.err`, "--loose-log-error-verbosity=3"],
      ...(hasTls ? [`--ssl-cert=${certPath}`, `--ssl-key=${keyPath}`] : [isMariaDb ? "--skip-ssl" : "--tls-version="]),
    ];
    server = spawn(binary, [...common, ...flags], { stdio: "ignore" });
    await waitToSee(
      "the server is ready",
      () => readLog().includes("ready for connections") || (server?.exitCode ?? undefined),
    );
    expect(readLog()).toContain("ready for connections");
  }, 240_000);

  afterAll(async () => {
    if (server?.kill("SIGKILL") === true) {
      await once(server, "exit");
    }
    rmSync(directory, { recursive: true });
  });

  test("more connections than max_connect_errors leave no aborted one in the log", async () => {
    const samples = await probe(port, {}, LOGIN, true).take(110);
    expect(samples.filter(({ failure, phases }) => failure !== undefined || "tls" in phases !== hasTls)).toEqual([]);
    expect(readLog()).not.toMatch(/Aborted|error reading/);
  });

  test("an account with another plugin logs in", async () => {
    expect((await probe(port, {}, { username: "other", password: "x" }).take(2)).map(outline)[1]).toBe(REUSED);
  });

  test.each([
    "SELECT '', NULL, REPEAT('x', 70000)",
    "SELECT 1 FROM orders WHERE id < 0",
    "INSERT INTO orders VALUES ()",
    "CALL report()",
  ])("%s reuses its connection", async (query) => {
    expect((await probe(port, { database: "shop", query }).take(3)).slice(1).map(outline)).toEqual([REUSED, REUSED]);
  });

  test.each(["BEGIN", "SET wait_timeout = 1"])("after %s the probe reconnects without a failure", async (query) => {
    const options = { ...createSecret(LOGIN), timing: { everyMs: query === "BEGIN" ? 20 : 1_300 } };
    const probing = startProbing(port, { mysql: { credentialsSecretRef: { name: "login" }, query } }, options);
    await probing.take(1);
    expect((await probing.find((sample) => outline(sample) !== REUSED)).failure).toBeUndefined();
  });

  test.each<[string, string, object, Record<string, string>]>([
    ["LoginFailed", "1045", {}, { ...LOGIN, password: "wrong" }],
    ["NoCredentials", "username", {}, { password: "x" }],
    ["WrongAnswer", "1049", { database: "private" }, LOGIN],
    ["WrongAnswer", "1146", { query: "SELECT * FROM shop.private" }, LOGIN],
    ["WrongAnswer", "1 MiB", { query: "SELECT REPEAT('x', 2000000)" }, LOGIN],
  ])("reports %s with %s", async (code, text, mysql, login) => {
    const [sample] = await probe(port, mysql, login).take(1);
    expect(sample?.failure).toEqual({ code, message: expect.stringContaining(text) });
    expect(sample?.failure?.message).not.toContain("private");
  });
});

test.each([
  ["another protocol", "SSH-2.0-OpenSSH\r\n", "protocol"],
  ["a truncated greeting", "\x03\0\0\0\x0a8\0", "protocol"],
  ["a blocked address", "\x03\0\0\0\xff\x69\x04", "flush-hosts"],
])("%s is a wrong response", async (_, greeting, text) => {
  const { port } = await serveAsGuest(createServer((socket) => socket.write(greeting, "latin1")));
  expect((await probe(port).take(1))[0]?.failure).toEqual({
    code: "WrongAnswer",
    message: expect.stringContaining(text),
  });
});
