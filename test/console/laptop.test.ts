/** `kubectl twinrun console` as it is typed, with a kubeconfig that has two clusters. */
import { afterEach, expect, test } from "@jest/globals";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { PlayedApiServer } from "../fixtures/cluster/fake-api-server.ts";

const root = join(import.meta.dirname, "../..");
const directory = mkdtempSync(join(tmpdir(), "twinrun-console-"));
afterEach(() => {
  rmSync(directory, { recursive: true, force: true });
});

test("the printed address opens every cluster of the kubeconfig, and ^C ends it", async () => {
  const api = await PlayedApiServer.open({});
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
  const command = spawn(program, ["console", "--no-browser", "--kubeconfig", path], {
    stdio: ["ignore", "pipe", "pipe"],
  });
  const [address] = (await once(createInterface({ input: command.stdout }), "line")) as [string];
  const { origin, hash } = new URL(address);
  expect(origin).toMatch(/^http:\/\/127[.]0[.]0[.]1:\d+$/);
  const ask = async (name: string, body: object, key = ""): Promise<unknown> => {
    const headers = { "x-twinrun": "1", "x-twinrun-key": key };
    const answer = await fetch(`${origin}/api/${name}`, { method: "POST", headers, body: JSON.stringify(body) });
    return answer.json();
  };
  const { key } = (await ask("sign-in", { ticket: hash.replace("#ticket=", "") })) as { readonly key: string };
  expect(await ask("clusters", {}, key)).toMatchObject({
    clusters: [{ name: "berlin" }, { name: "hamburg" }],
    current: "hamburg",
  });
  expect(await (await fetch(origin)).text()).toContain("<title>Twinrun</title>");
  command.kill("SIGINT");
  expect(await once(command, "exit")).toEqual([0, null]);
  await api.close();
});
