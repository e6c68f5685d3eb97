/** Follows "If renewal fails" of docs/guides/certificates.md with a real agent, quorum, vault and watchdog on loopback. */
import { expect, test } from "@jest/globals";
import { execFileSync, spawnSync } from "node:child_process";
import { cpSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { basename, join } from "node:path";
import type { PeerService } from "../../../src/platform/net/peer-identity.ts";
import { filesOf } from "../../../src/platform/net/pki.ts";
import { findFreePort } from "../../fixtures/free-port.ts";
import { waitToSee, WebReceiver } from "../../fixtures/monitoring/web-receiver.ts";
import { ServerProcess } from "../../fixtures/server-process.ts";
import { readAgentMetrics, readAgentStatus } from "../../lab/agent-client.ts";

const mainOf = (name: string): string => join(import.meta.dirname, "../../../src/main", `${name}.ts`);
const findEndpoint = async () => ({ host: "127.0.0.1", port: await findFreePort("127.0.0.1") });

test("expiring certificates are reported, and renewal from a backup ends the warnings without a restart", async () => {
  const directory = mkdtempSync(join(tmpdir(), "twinrun-expiry-"));
  const at = (name: string): string => join(directory, name);
  const run = (program: string, ...args: string[]): string =>
    execFileSync(program, args, { cwd: directory, encoding: "utf8" });
  const pki = (flags: string): string => run(process.execPath, mainOf("pki"), "--dir", "pki", ...flags.split(" "));
  const tlsOf = (service: PeerService) => filesOf(at("installed"), { service, name: "one" });
  const servers: ServerProcess[] = [];
  const start = async (name: string, port: number, args: readonly string[]): Promise<void> => {
    const server = new ServerProcess([process.execPath, mainOf(name), ...args], port);
    servers.push(server);
    await server.start();
  };
  const configure = (name: string, config: object): string[] => {
    writeFileSync(at(`${name}.yaml`), JSON.stringify(config));
    return ["--config", at(`${name}.yaml`)];
  };
  const receiver = await WebReceiver.open();
  try {
    pki("--node one --quorum one --vault one --days 29");
    pki("--watchdog one");
    cpSync(at("pki"), at("installed"), { recursive: true });
    run("tar", "-czf", "pki.tar.gz", "pki");
    rmSync(at("pki"), { recursive: true });

    const [quorum, vault, watchdog, metrics] = await Promise.all([
      findEndpoint(),
      findEndpoint(),
      findEndpoint(),
      findEndpoint(),
    ]);
    const { certPath, keyPath, caPath } = tlsOf("quorum");
    await start("quorum", quorum.port, [
      ...["--listen", `127.0.0.1:${quorum.port}`, "--store", `file:${at("store")}`],
      ...["--cert", certPath, "--key", keyPath, "--ca", caPath],
    ]);
    const vaultFlags = configure("vault", {
      listen: vault,
      tls: tlsOf("vault"),
      directory: at("points"),
      runDirectory: at("vault"),
      sites: {},
    });
    await start("vault", vault.port, vaultFlags);
    const readVault = () =>
      spawnSync(process.execPath, [mainOf("vault"), "status", ...vaultFlags], { encoding: "utf8" });
    configure("assignments", { guests: [] });
    const agent = {
      node: "one",
      tls: tlsOf("node"),
      runDirectory: at("agent"),
      stateDirectory: at("agent-state"),
      assignments: at("assignments.yaml"),
      quorum: [quorum],
      watchdogs: [watchdog],
      metrics,
    };
    await start("agent", metrics.port, configure("agent", agent));
    await waitToSee(
      "the agent has seen the quorum's certificate",
      async () =>
        (await readAgentMetrics(at("agent")))?.match(
          /^twinrun_certificate_expiration_timestamp_seconds.*"quorum\/one"/m,
        )?.[0],
    );
    const watching = {
      listen: watchdog,
      tls: tlsOf("watchdog"),
      stateDirectory: at("watchdog"),
      webhook: { url: receiver.url },
    };
    await start("watchdog", watchdog.port, configure("watchdog", watching));

    const listNotifications = (): string[] =>
      receiver.posts.map(({ body }) => body).filter((body) => body.includes("TwinrunCertificateExpiring"));
    expect(await waitToSee("a person is notified", () => listNotifications()[0])).toMatch(
      /node\/one.*quorum\/one.*not renewed/,
    );
    expect(await readAgentStatus(at("agent"))).toMatchObject({ conditions: [{ reason: "ExpiresSoon" }] });
    const warned = readVault();
    expect(warned.stdout).toContain("vault/one");
    expect(warned.status).toBeGreaterThan(0);

    run("tar", "-xzf", "pki.tar.gz");
    for (const line of pki("--renew").trim().split("\n")) {
      const renewed = JSON.parse(line) as { certPath: string };
      cpSync(at(renewed.certPath), join(at("installed"), basename(renewed.certPath)));
    }
    await waitToSee("the incident ends", () => listNotifications().find((body) => body.includes("Resolved at")));
    expect(await readAgentStatus(at("agent"))).toMatchObject({ conditions: [] });
    expect(readVault().status).toBe(0);
  } finally {
    await Promise.all(servers.map((server) => server.kill()));
    receiver.close();
    rmSync(directory, { recursive: true });
  }
}, 600_000);
