/**
 * Port access check, run in a pod with its source on node's command line. Connects to each `NAME=HOST:PORT` argument as
 * an unauthorized client: with plain HTTP, TLS without a certificate, TLS with a self-signed one, and with CERT and KEY
 * from the environment if set. Prints `NAME METHOD: N bytes` with the size of each response.
 */
import { execFileSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { connect as connectPlain, type Socket } from "node:net";
import { connect as connectTls } from "node:tls";

type KeyPair = { readonly cert: string; readonly key: string };
const request = "GET /metrics HTTP/1.1\r\nhost: x\r\n\r\n";
const waitTimeoutMs = 4_000;

function createKeyPair(): KeyPair {
  const [key, cert] = ["/tmp/own.key", "/tmp/own.crt"];
  const names = ["-subj", "/CN=node-a", "-addext", "subjectAltName=URI:twinrun://node/node-a"];
  const args = ["req", "-x509", "-newkey", "ed25519", "-nodes", "-keyout", key, "-out", cert, ...names];
  execFileSync("openssl", args, { stdio: "ignore" });
  return { cert: readFileSync(cert, "utf8"), key: readFileSync(key, "utf8") };
}

/** A port that refuses the connection itself would be no proof of anything. */
function measureResponse(socket: Socket, openEvent: string): Promise<string> {
  let bytesCount = 0;
  let isOpen = false;
  socket.on("connect", () => (isOpen = true));
  socket.on(openEvent, () => socket.write(request));
  socket.on("data", (part: Buffer) => (bytesCount += part.length));
  socket.on("error", () => undefined);
  return new Promise((resolve) => {
    const timer = setTimeout(() => socket.destroy(), waitTimeoutMs);
    socket.on("close", () => {
      clearTimeout(timer);
      resolve(isOpen ? `${bytesCount} bytes` : "not reached");
    });
  });
}

const withTls = (host: string, port: number, pair: Partial<KeyPair>): Promise<string> =>
  measureResponse(connectTls({ host, port, rejectUnauthorized: false, ...pair }), "secureConnect");

const selfSigned = createKeyPair();
const { CERT: cert, KEY: key } = process.env;
for (const target of process.argv.slice(1)) {
  const [name = "", host = "", port = ""] = target.split(/[=:]/);
  const methods: Record<string, () => Promise<string>> = {
    plain: () => measureResponse(connectPlain({ host, port: Number(port) }), "connect"),
    "no certificate": () => withTls(host, Number(port), {}),
    "own certificate": () => withTls(host, Number(port), selfSigned),
    ...(cert === undefined || key === undefined
      ? {}
      : { "certificate of another node": () => withTls(host, Number(port), { cert, key }) }),
  };
  for (const [method, attempt] of Object.entries(methods)) {
    process.stdout.write(`${name} ${method}: ${await attempt()}\n`);
  }
}
