import { afterAll, afterEach, beforeAll, describe, expect, test } from "@jest/globals";
import { spawn, type ChildProcess } from "node:child_process";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { aRequest } from "../../test/fixtures/quorum/records.ts";
import { ensureCaDirectory, issueCertificate } from "../platform/net/pki.ts";
import { QuorumConnection } from "../replication/quorum/client/quorum-connection.ts";
import { TlsCredentials } from "../platform/net/tls.ts";
import type { TlsFiles } from "../lib/endpoint.ts";

const SCRIPT = new URL("quorum.ts", import.meta.url).pathname;
let directory = "";
let tls: readonly string[] = [];
let node: TlsFiles;
const children: ChildProcess[] = [];

beforeAll(async () => {
  directory = await mkdtemp(join(tmpdir(), "quorum-main-"));
  await ensureCaDirectory(directory);
  const files = await issueCertificate(directory, { identity: { service: "quorum", name: "q" } });
  node = await issueCertificate(directory, { identity: { service: "node", name: "a" } });
  tls = ["--cert", files.certPath, "--key", files.keyPath, "--ca", files.caPath];
});

afterEach(() => {
  children.splice(0).forEach((child) => child.kill("SIGKILL"));
});

afterAll(() => rm(directory, { recursive: true, force: true }));

type Run = {
  readonly child: ChildProcess;
  readonly ended: Promise<{ readonly status: number | null; readonly output: string }>;
};

function start(args: readonly string[]): Run & { readonly port: Promise<number> } {
  const child = spawn(process.execPath, [SCRIPT, ...args], { stdio: ["ignore", "pipe", "pipe"] });
  children.push(child);
  let output = "";
  const ended = new Promise<{ status: number | null; output: string }>((resolve) => {
    child.once("close", (status) => {
      resolve({ status, output });
    });
  });
  const port = new Promise<number>((resolve, reject) => {
    const take = (chunk: Buffer): void => {
      output += chunk.toString();
      const found = /"port":([0-9]+),/.exec(output)?.[1];
      if (found !== undefined) {
        resolve(Number(found));
      }
    };
    child.stdout.on("data", take);
    child.stderr.on("data", take);
    void ended.then(() => {
      reject(new Error(output));
    });
  });
  port.catch(() => undefined);
  return { child, ended, port };
}

const listen = ["--listen", "127.0.0.1:0"] as const;

describe("the process", () => {
  test("wrong flags: status 2, what is wrong, and the usage", async () => {
    const { status, output } = await start(["--lisen", "a:1"]).ended;
    expect(status).toBe(2);
    expect(output).toContain("Unknown option '--lisen'");
    expect(output).toContain("usage: twinrun quorum --listen");
  });

  test("serves, keeps its records over kill -9, refuses a second one on its store, ends cleanly on SIGTERM", async () => {
    const args = [...listen, "--store", `file:${join(directory, "store")}`, ...tls];
    const first = start(args);
    const credentials = await TlsCredentials.open(node);
    const send = async (port: number, act: (quorum: QuorumConnection) => Promise<unknown>): Promise<unknown> => {
      const quorum = new QuorumConnection({ endpoints: [{ host: "127.0.0.1", port }], credentials });
      const result = await act(quorum);
      quorum.close();
      return result;
    };
    expect(await send(await first.port, (quorum) => quorum.submit(aRequest()))).toMatchObject({ tag: "granted" });

    const second = await start(args).ended;
    expect(second.status).toBe(1);
    expect(second.output).toContain(join(directory, "store"));

    first.child.kill("SIGKILL");
    await first.ended;
    const third = start(args);
    expect(await send(await third.port, (quorum) => quorum.read("guest"))).toMatchObject({
      tag: "read",
      record: { owner: "a" },
    });

    third.child.kill("SIGTERM");
    const { status, output } = await third.ended;
    expect(status).toBe(0);
    expect(output).toContain('"signal":"SIGTERM"');
    credentials.close();
  });

  test("a missing certificate: status 1 and the file's name", async () => {
    const args = [
      ...listen,
      "--store",
      `file:${join(directory, "other")}`,
      "--cert",
      "/nowhere.crt",
      "--key",
      "/k",
      "--ca",
      "/c",
    ];
    const { status, output } = await start(args).ended;
    expect(status).toBe(1);
    expect(output).toContain("/nowhere.crt");
  });
});
