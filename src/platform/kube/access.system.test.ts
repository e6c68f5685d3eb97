import { afterEach, beforeEach, describe, expect, jest, test } from "@jest/globals";
import { spawnSync } from "node:child_process";
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { failureWith, textWith, varying } from "../../../test/fixtures/messages.ts";
import { findAccess, openKubeconfigs, openServiceAccount } from "./access.ts";
import { KubeFailure } from "./kube-failure.ts";

let directory = "";
const write = (name: string, content: string | object): string => {
  const path = join(directory, name);
  writeFileSync(path, typeof content === "string" ? content : JSON.stringify(content));
  return path;
};

beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), "twinrun-access-"));
});

afterEach(() => {
  jest.restoreAllMocks();
  rmSync(directory, { recursive: true });
});

const context = { name: "c", context: { cluster: "k", user: "u", namespace: "shop" } };
const config = (user: object, cluster: object = {}): object => ({
  "current-context": "c",
  clusters: [{ name: "k", cluster: { server: "https://k:6443", ...cluster } }],
  users: [{ name: "u", user }],
  contexts: [context],
});

describe("a pod's service account", () => {
  const environment = { KUBERNETES_SERVICE_HOST: "fd00::1", KUBERNETES_SERVICE_PORT: "6443" };

  test("provides the server address and credentials", async () => {
    write("token", "t1\n");
    write("ca.crt", "authority");
    write("namespace", "twinrun\n");
    const access = await openServiceAccount(directory, environment).read();
    expect(access.server.href).toBe("https://[fd00::1]:6443/");
    expect(access).toMatchObject({
      namespace: "twinrun",
      tls: { ca: "authority" },
      headers: { authorization: "Bearer t1" },
    });
  });

  test("is read again after a minute and when it was refused", async () => {
    const nowMs = jest.spyOn(performance, "now").mockReturnValue(1_000);
    write("ca.crt", "authority");
    write("token", "t1");
    const source = openServiceAccount(directory, environment);
    const readToken = async (): Promise<unknown> => (await source.read()).headers["authorization"];
    expect(await readToken()).toBe("Bearer t1");
    write("token", "t2");
    expect(await readToken()).toBe("Bearer t1");
    nowMs.mockReturnValue(62_000);
    expect(await readToken()).toBe("Bearer t2");
    write("token", "t3");
    source.invalidate();
    expect(await readToken()).toBe("Bearer t3");
  });

  test("reports a missing token with the fix, and picks it up later", async () => {
    const source = openServiceAccount(directory, environment);
    await expect(source.read()).rejects.toThrow(/automountServiceAccountToken/);
    write("ca.crt", "authority");
    write("token", "t1");
    await expect(source.read()).resolves.toBeDefined();
    await expect(openServiceAccount(directory, {}).read()).rejects.toThrow(failureWith("AccessUnusable", "KUBECONFIG"));
  });
});

describe("a kubeconfig", () => {
  test("may be YAML, and its paths start from where it is", async () => {
    mkdirSync(join(directory, "pki"));
    write("pki/ca", "authority");
    write("pki/cert", "certificate");
    write("token", "from file\n");
    const path = write(
      "config",
      `
current-context: c
clusters: [{ name: k, cluster: { server: "https://k/prefix", certificate-authority: pki/ca, tls-server-name: name } }]
users:
- name: u
  user: { client-certificate: pki/cert, client-key-data: ${Buffer.from("key").toString("base64")}, tokenFile: token }
contexts: [{ name: c, context: { cluster: k, user: u } }]
`,
    );
    const access = await findAccess({ KUBECONFIG: path }).read();
    expect(access.server.href).toBe("https://k/prefix");
    expect(access.namespace).toBeUndefined();
    expect(access.headers).toEqual({ authorization: "Bearer from file" });
    const { ca, cert, key, servername } = access.tls;
    expect([ca, cert, key, servername].map(String)).toEqual(["authority", "certificate", "key", "name"]);
  });

  test.each([
    [{ token: "t" }, { authorization: "Bearer t" }],
    [{ username: "a", password: "b" }, { authorization: "Basic YTpi" }],
    [
      { as: "x", "as-groups": ["g", "h"] },
      { "impersonate-user": "x", "impersonate-group": ["g", "h"] },
    ],
    [{}, {}],
    [
      { as: "x", "as-uid": "7", "as-user-extra": { "example.org/Team": ["a", "b"] } },
      {
        "impersonate-user": "x",
        "impersonate-uid": "7",
        "impersonate-extra-example.org%2FTeam": ["a", "b"],
      },
    ],
    [{ as: "Юля" }, { "impersonate-user": Buffer.from("Юля").toString("latin1") }],
    [{ "as-uid": "7" }, {}],
    [{ token: null, username: "", as: null, "as-groups": null, exec: null }, {}],
  ])("[kubeconfig-headers] %j => %j", async (user, headers) => {
    const access = await openKubeconfigs([write("config", config(user))]).read();
    expect(access.headers).toEqual(headers);
    expect(access.namespace).toBe("shop");
  });

  test("with several files, the first definition wins", async () => {
    const first = write("first", { users: [{ name: "u", user: { token: "first" } }] });
    const second = write("second", config({ token: "second" }));
    const access = await findAccess({ KUBECONFIG: `${first}:${second}` }).read();
    expect(access.headers).toEqual({ authorization: "Bearer first" });
  });

  test("runs a credential plug-in once per token lifetime", async () => {
    const plugin = write(
      "plugin.cjs",
      `const fs = require("node:fs");
       fs.appendFileSync(process.argv[2], "x");
       const status = { token: "t" + fs.readFileSync(process.argv[2]).length, expirationTimestamp: "2999-01-01T00:00:00Z" };
       console.log(JSON.stringify({ kind: "ExecCredential", apiVersion: "client.authentication.k8s.io/v1", status }));`,
    );
    const exec = { apiVersion: "client.authentication.k8s.io/v1", command: process.execPath };
    const path = write("config", config({ exec: { ...exec, args: [plugin, join(directory, "count")] } }));
    const source = openKubeconfigs([path]);
    expect((await source.read()).headers).toEqual({ authorization: "Bearer t1" });
    const nowMs = jest.spyOn(performance, "now").mockReturnValue(performance.now() + 61_000);
    const later = await source.read();
    expect(later.headers).toEqual({ authorization: "Bearer t1" });
    // Two requests were refused with the same token: the plug-in is asked once.
    // Behind a proxy, a request uses a copy.
    source.invalidate({ ...later, sessions: undefined });
    const again = source.read();
    source.invalidate(later);
    expect((await again).headers).toEqual({ authorization: "Bearer t2" });
    expect(await source.read()).toBe(await again);
    nowMs.mockRestore();
    const broken = write("broken", config({ exec: { ...exec, args: [join(directory, "missing")] } }));
    await expect(openKubeconfigs([broken]).read()).rejects.toThrow(
      failureWith("AccessUnusable", "kubectl get nodes", varying(/\/\S+/)),
    );
  });

  test("[exec-plugin-info] tells the plug-in which cluster it is for, and runs one that lies beside the file", async () => {
    mkdirSync(join(directory, "bin"));
    const script = `#!/bin/sh
printf '%s' "$KUBERNETES_EXEC_INFO $OWN" > "$1"
echo '{"apiVersion":"client.authentication.k8s.io/v1beta1","kind":"ExecCredential","status":{"token":"t"}}'`;
    writeFileSync(join(directory, "bin", "sign-in"), script, { mode: 0o755 });
    const cluster = {
      "certificate-authority-data": Buffer.from("authority").toString("base64"),
      "tls-server-name": "name",
      extensions: [{ name: "client.authentication.k8s.io/exec", extension: { audience: "a" } }],
    };
    const exec = {
      apiVersion: "client.authentication.k8s.io/v1beta1",
      command: "bin/sign-in",
      args: [join(directory, "told")],
      env: [{ name: "OWN", value: "own" }],
      interactiveMode: "Never",
      provideClusterInfo: true,
    };
    expect((await openKubeconfigs([write("config", config({ exec }, cluster))]).read()).headers).toEqual({
      authorization: "Bearer t",
    });
    const [, reported = "", own] = /^(.*) (\w+)$/.exec(readFileSync(join(directory, "told"), "utf8")) ?? [];
    expect(own).toBe("own");
    expect(JSON.parse(reported)).toEqual({
      kind: "ExecCredential",
      apiVersion: "client.authentication.k8s.io/v1beta1",
      spec: {
        interactive: false,
        cluster: {
          server: "https://k:6443",
          "tls-server-name": "name",
          config: { audience: "a" },
          "certificate-authority-data": cluster["certificate-authority-data"],
        },
      },
    });
  });

  test("[exec-plugin-output] shows what the plug-in says, such as the page to open", () => {
    const exec = {
      apiVersion: "client.authentication.k8s.io/v1",
      command: "sh",
      interactiveMode: "IfAvailable",
      args: ["-c", "echo 'open https://login.example and enter 1234' >&2; exit 3"],
    };
    const path = write("config", config({ exec }));
    const program = `import { openKubeconfigs } from "${join(import.meta.dirname, "access.ts")}";
      await openKubeconfigs([${JSON.stringify(path)}]).read().catch((error) => console.log(error.message));`;
    const ran = spawnSync(process.execPath, ["--input-type=module", "--eval", program], { encoding: "utf8" });
    expect(ran.stderr).toContain("open https://login.example and enter 1234");
    expect(ran.stdout).toEqual(textWith("sh", "3"));
  });

  test.each([
    ["IfAvailable", "Bearer typed-1234"],
    ["Never", "Bearer typed-"],
  ])(
    "[exec-plugin-input] lets the plug-in read what is typed at a terminal, if its interactiveMode allows: %s",
    (interactiveMode, header) => {
      const apiVersion = "client.authentication.k8s.io/v1";
      const credential = JSON.stringify({ apiVersion, kind: "ExecCredential", status: { token: "typed-%s" } });
      const exec = {
        apiVersion,
        command: "sh",
        interactiveMode,
        args: ["-c", `read code; printf '${credential}' "$code"`],
      };
      const program = `import { openKubeconfigs } from "${join(import.meta.dirname, "access.ts")}";
      Object.defineProperty(process, "stdin", { value: { isTTY: true } });
      const { headers } = await openKubeconfigs([${JSON.stringify(write("config", config({ exec })))}]).read();
      console.log(headers.authorization);`;
      const options = { encoding: "utf8", input: "1234\n" } as const;
      expect(spawnSync(process.execPath, ["--input-type=module", "--eval", program], options).stdout).toBe(
        `${header}\n`,
      );
    },
  );

  test.each([
    [
      "a program that is not there",
      { command: "/nowhere/sign-in", installHint: "get it from IT\u001b[1m" },
      ["AccessUnusable", /: get it from IT\[1m$/],
    ],
    [
      "one that has to ask, without a terminal",
      { command: "true", interactiveMode: "Always" },
      "AccessUnusable/NoTerminal",
    ],
    ["one that says nothing", { command: "true" }, "AccessUnusable/NoToken"],
    ["none", {}, ["AccessUnusable", "command"]],
  ])("whose plug-in is %s", async (_what, exec, message) => {
    const path = write("config", config({ exec: { apiVersion: "client.authentication.k8s.io/v1", ...exec } }));
    await expect(openKubeconfigs([path]).read()).rejects.toThrow(failureWith(message));
  });

  test("takes the token of an auth-provider, and that of a new login", async () => {
    for (const subject of ["first", "second"]) {
      const parts = [{ alg: "none" }, { sub: subject, exp: Date.now() / 1000 + 3600 }, "signature"];
      const token = parts.map((part) => Buffer.from(JSON.stringify(part)).toString("base64url")).join(".");
      const path = write("config", config({ "auth-provider": { name: "oidc", config: { "id-token": token } } }));
      expect((await openKubeconfigs([path]).read()).headers).toEqual({ authorization: `Bearer ${token}` });
    }
  });

  test("names the context whose auth-provider fails", async () => {
    const path = write("config", config({ "auth-provider": { name: "oidc", config: { "id-token": "a.b.c" } } }));
    await expect(openKubeconfigs([path]).read()).rejects.toEqual(
      failureWith("AccessUnusable", "auth-provider of context c"),
    );
  });

  test("[kubeconfig-missing] an emptied or missing file does not hide the next one", async () => {
    const emptied = write("emptied", { clusters: null, contexts: null, users: null, "current-context": "" });
    const good = write("good", config({ token: "t" }));
    const nulls = write("nulls", { clusters: [null, { name: "k", cluster: null }], contexts: [{ name: "d" }] });
    const paths = [join(directory, "missing"), emptied, write("empty", ""), good, nulls];
    const access = await findAccess({ KUBECONFIG: paths.join(":") }).read();
    expect(access.headers).toEqual({ authorization: "Bearer t" });
  });

  test("[kubeconfig-utf16] in UTF-16, as PowerShell writes it", async () => {
    const path = join(directory, "config");
    writeFileSync(path, Buffer.from(`\ufeff${JSON.stringify(config({ token: "t" }))}`, "utf16le"));
    expect((await openKubeconfigs([path]).read()).headers).toEqual({ authorization: "Bearer t" });
  });

  const plain = `current-context: c
clusters: [{ name: k, cluster: { server: "https://k" } }]
contexts: [{ name: c, context: { cluster: k, user: u } }]
`;
  const userWith = (fields: string): string => `${plain}users: [{ name: u, user: { ${fields} } }]\n`;
  test.each([
    ["a key twice, of which the last counts", userWith("token: old, token: t")],
    ["a line of dashes at its end", `${userWith("token: t")}---\n`],
    ["a second document, which does not count", `${userWith("token: t")}---\n${userWith("token: other")}`],
    ["fields that are merged in", userWith("<<: { token: t }")],
    ["braces around it, and is no JSON", `{${userWith("token: t").replaceAll("\n", ",\n")}}`],
    ["a token beside a token's file that is gone", userWith("token: t, tokenFile: gone")],
  ])("is read as kubectl reads it where it has %s", async (_what, text) => {
    expect((await openKubeconfigs([write("config", text)]).read()).headers).toEqual({ authorization: "Bearer t" });
  });

  test.each([
    ["yes", false],
    ["On", false],
    ["no", undefined],
    ['"yes"', undefined],
  ])("with insecure-skip-tls-verify: %s", async (word, rejectUnauthorized) => {
    const text = userWith("token: t").replace('"https://k"', `"https://k", insecure-skip-tls-verify: ${word}`);
    expect((await openKubeconfigs([write("config", text)]).read()).tls.rejectUnauthorized).toBe(rejectUnauthorized);
  });

  test("needs no user for a server without TLS, such as kubectl proxy", async () => {
    const path = write("config", plain.replace("https:", "http:"));
    expect((await openKubeconfigs([path]).read()).server.href).toBe("http://k/");
  });

  test.each([
    ["localhost:8080", {}, "http://localhost:8080/"],
    ["127.0.0.1:8080", {}, "http://127.0.0.1:8080/"],
    ["k", { "insecure-skip-tls-verify": true }, "https://k/"],
    ["k:6443", { "certificate-authority-data": "YQ==" }, "https://k:6443/"],
  ])("[kubeconfig-scheme] whose server is %s, with %j: %s", async (server, cluster, href) => {
    const access = await openKubeconfigs([write("config", config({ token: "t" }, { server, ...cluster }))]).read();
    expect(access.server.href).toBe(href);
    // A token must not be sent in plain text.
    expect(access.headers).toEqual(href.startsWith("https") ? { authorization: "Bearer t" } : {});
  });

  test.each([
    ["no file", undefined, []],
    ["no YAML", "a:\n\tb: c", "Tabs"],
    ["nothing", "", []],
    ["no server", { "current-context": "c", contexts: [context] }, []],
    ["no URL", config({}, { server: "k/path" }), /https:\/\/HOST:PORT/],
    ["no user", { ...config({}), users: [] }, '"u"'],
    ["no token's file", config({ tokenFile: "gone" }), "gone"],
    ["no list", { contexts: "c" }, []],
    ["no certificate", config({ "client-certificate": "c", "client-key": "k" }), []],
  ])("%s is AccessUnusable", async (_when, content, message) => {
    const path = content === undefined ? join(directory, "missing") : write("config", content);
    const failure: unknown = await openKubeconfigs([path])
      .read()
      .catch((error: unknown) => error);
    expect(failure).toBeInstanceOf(KubeFailure);
    expect(failure).toEqual(failureWith("AccessUnusable", message));
  });

  test("of another context is chosen by name", async () => {
    const path = write("config", config({ token: "t" }));
    await expect(openKubeconfigs([path], "d").read()).rejects.toThrow(failureWith("AccessUnusable", ": c"));
    await expect(openKubeconfigs([path], "c").read()).resolves.toBeDefined();
  });
});
