/** `kubectl twinrun console` run as a command, with a kubeconfig that has two clusters. */
import { afterEach, expect, test } from "@jest/globals";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, mkdtempSync, readFileSync, rmSync, statSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import { FakeApiServer } from "../fixtures/cluster/fake-api-server.ts";

const root = join(import.meta.dirname, "../..");
const directory = mkdtempSync(join(tmpdir(), "twinrun-console-"));
const abort = new AbortController();
afterEach(() => {
  abort.abort();
  rmSync(directory, { recursive: true, force: true });
});

test("the printed address opens every cluster of the kubeconfig, the browser gets its ticket in a private file, and ^C ends it", async () => {
  const api = await FakeApiServer.open({});
  const names = ["berlin", "hamburg"];
  const kubeconfig = {
    "current-context": "hamburg",
    clusters: [{ name: "k", cluster: { server: api.url.href } }],
    users: [{ name: "anna", user: {} }],
    contexts: names.map((name) => ({ name, context: { cluster: "k", user: "anna" } })),
  };
  const path = join(directory, "config");
  writeFileSync(path, JSON.stringify(kubeconfig));
  const program = join(root, "src/main/kubectl-twinrun.sh");
  const opener = join(directory, "xdg-open");
  writeFileSync(opener, '#!/bin/sh\nprintf %s "$*" >"$0.new" && mv "$0.new" "$0.args"\n', { mode: 0o700 });
  const command = spawn(program, ["console", "--kubeconfig", path], {
    env: { ...process.env, DISPLAY: ":0", PATH: `${directory}:${process.env["PATH"] ?? ""}` },
    signal: abort.signal,
    stdio: ["ignore", "pipe", "pipe"],
  });
  command.on("error", () => undefined);
  abort.signal.addEventListener("abort", () => void api.close());
  const [address] = (await once(createInterface({ input: command.stdout }), "line")) as [string];
  const { origin, hash } = new URL(address);
  expect(origin).toMatch(/^http:\/\/127[.]0[.]0[.]1:\d+$/);
  const post = async (name: string, body: object, key = ""): Promise<unknown> => {
    const headers = { "x-twinrun": "1", "x-twinrun-key": key };
    const response = await fetch(`${origin}/api/${name}`, { method: "POST", headers, body: JSON.stringify(body) });
    return response.json();
  };
  const { key } = (await post("sign-in", { ticket: hash.replace("#ticket=", "") })) as { readonly key: string };
  expect(await post("clusters", {}, key)).toMatchObject({
    clusters: [{ name: "berlin" }, { name: "hamburg" }],
    current: "hamburg",
  });
  expect(await (await fetch(origin)).text()).toContain("<title>Twinrun</title>");
  while (!existsSync(`${opener}.args`)) {
    await sleep(10);
  }
  const page = readFileSync(`${opener}.args`, "utf8");
  expect(page).not.toContain("ticket");
  expect(statSync(page).mode & 0o777).toBe(0o600);
  const [, target, ticket] = /url=(.*?)\/#ticket=([\w-]+)/.exec(readFileSync(page, "utf8")) ?? [];
  expect([target, await post("sign-in", { ticket })]).toEqual([origin, { key }]);
  command.kill("SIGINT");
  expect(await once(command, "exit")).toEqual([0, null]);
  expect(existsSync(page)).toBe(false);
});
