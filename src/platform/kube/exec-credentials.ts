/**
 * Credential plug-ins of a kubeconfig (`users[].user.exec`). As with kubectl, they receive the cluster info, their
 * stderr is shown, and they may prompt on the terminal.
 */
import { spawn } from "node:child_process";
import { type Json, readObjects, readText, parseJsonObject } from "../../lib/json-merge.ts";
import { accessUnusable } from "./kube-failure.ts";

export type Credential = {
  readonly token: string | undefined;
  readonly certificate: { readonly cert: string; readonly key: string } | undefined;
};

type CachedCredential = { readonly key: string; readonly credential: Credential; readonly expiresAtMs: number };

const API_GROUP = "client.authentication.k8s.io/";

/** Caches the plug-in's credential until it expires or the server rejects it. */
export class ExecCredentialProvider {
  #cached: CachedCredential | undefined;

  invalidate(): void {
    this.#cached = undefined;
  }

  /** `cluster` is the cluster info for the plug-in. Throws AccessUnusable. */
  async getCredential(exec: Json, cluster: Json): Promise<Credential> {
    const key = JSON.stringify([exec, cluster]);
    if (this.#cached?.key !== key || Date.now() >= this.#cached.expiresAtMs) {
      this.#cached = { key, ...(await fetchCredential(exec, cluster)) };
    }
    return this.#cached.credential;
  }
}

async function fetchCredential(exec: Json, cluster: Json): Promise<Omit<CachedCredential, "key">> {
  const command = readText(exec, "command") ?? "";
  const apiVersion = readText(exec, "apiVersion") ?? "";
  if (command === "" || !apiVersion.startsWith(API_GROUP)) {
    throw accessUnusable(
      `the kubeconfig names a credential plug-in without ${command === "" ? "command" : "a known apiVersion"}`,
      `correct exec in it (${API_GROUP}v1)`,
    );
  }
  const interactive = decideInteractive(command, readText(exec, "interactiveMode"));
  const spec = { interactive, ...(exec["provideClusterInfo"] === true ? { cluster } : {}) };
  const pluginEnv = readObjects(exec, "env").map((each) => [
    readText(each, "name") ?? "",
    readText(each, "value") ?? "",
  ]);
  const response = await runPlugin(exec, command, {
    interactive,
    env: {
      ...process.env,
      ...(Object.fromEntries(pluginEnv) as NodeJS.ProcessEnv),
      KUBERNETES_EXEC_INFO: JSON.stringify({ kind: "ExecCredential", apiVersion, spec }),
    },
  });
  return parseCredential(response, command, apiVersion);
}

function decideInteractive(command: string, mode: string | undefined): boolean {
  const isTerminal = process.stdin.isTTY;
  if (mode === "Always" && !isTerminal) {
    throw accessUnusable(
      `the credential plug-in ${command} is interactive, but standard input is not a terminal`,
      "run this at a terminal",
    ).withSubcode("NoTerminal");
  }
  return mode !== "Never" && isTerminal;
}

type Run = { readonly interactive: boolean; readonly env: NodeJS.ProcessEnv };

function runPlugin(exec: Json, command: string, { interactive, env }: Run): Promise<string> {
  const args = exec["args"];
  const child = spawn(command, Array.isArray(args) ? args.map(String) : [], {
    env,
    stdio: [interactive ? "inherit" : "ignore", "pipe", "inherit"],
  });
  let output = "";
  child.stdout.setEncoding("utf8").on("data", (text: string) => (output += text));
  return new Promise((resolve, reject) => {
    child.once("error", (cause) => {
      const hint = readText(exec, "installHint")?.replaceAll(/[^\P{C}\n]/gu, "");
      const remedy = hint ?? "install it, or correct exec.command in the kubeconfig";
      reject(accessUnusable(`the credential plug-in ${command} cannot be started`, remedy, cause));
    });
    child.once("close", (status, killedBy) => {
      if (status === 0) {
        resolve(output);
      } else {
        const remedy = "see its output above; `kubectl get nodes` runs it, too";
        reject(accessUnusable(`the credential plug-in ${command} failed (${killedBy ?? `status ${status}`})`, remedy));
      }
    });
  });
}

function parseCredential(text: string, command: string, apiVersion: string): Omit<CachedCredential, "key"> {
  const response = parseJsonObject(text);
  const [token, cert, key] = ["token", "clientCertificateData", "clientKeyData"].map((name) =>
    readText(response, "status", name),
  );
  const isComplete = (cert === undefined) === (key === undefined) && (token ?? cert) !== undefined;
  if (!isComplete || readText(response, "apiVersion") !== apiVersion) {
    throw accessUnusable(
      `the credential plug-in ${command} returned neither a token nor a certificate and key as ${apiVersion}`,
      "update it, or correct exec.apiVersion in the kubeconfig",
    ).withSubcode("NoToken");
  }
  const expires = Date.parse(readText(response, "status", "expirationTimestamp") ?? "");
  return {
    credential: { token, certificate: cert === undefined || key === undefined ? undefined : { cert, key } },
    expiresAtMs: Number.isNaN(expires) ? Infinity : expires,
  };
}
