/** The installable packages, used from an empty directory without access to this checkout. */
import { afterAll, beforeAll, describe, expect, test } from "@jest/globals";
import { execFileSync, spawnSync } from "node:child_process";
import { createHash } from "node:crypto";
import { existsSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, symlinkSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { parse } from "yaml";
import { type Lock, readProductionLock } from "../../config/release/npm-lock.ts";
import { present } from "../../src/lib/assert.ts";
import { chartPath, runHelm } from "../chart/chart.ts";
import { waitTimeoutMs, runWithClients, waitUntilOnB } from "../integration/guest-scenario.ts";
import { expectNone, root } from "../repository.ts";

const makeMs = 600_000;
const directory = mkdtempSync(join(tmpdir(), "twinrun-packages-"));
const packages = join(directory, "packages");

beforeAll(() => {
  execFileSync("bash", [join(root, "config/tools/packages.sh"), packages], { stdio: ["ignore", "ignore", "inherit"] });
}, makeMs);
afterAll(() => {
  rmSync(directory, { recursive: true });
});

const findArchive = (kind: string): string => {
  const [name, ...others] = readdirSync(join(packages, kind));
  expect(others).toEqual([]);
  return join(packages, kind, present(name, `archive in ${kind}`));
};

/** Runs a program as on a minimal Debian, where Node finds no usable libatomic. */
function runWithoutLibatomic(...command: string[]): { status: number | null; output: string } {
  const script = `for path in $(ldconfig -p | awk '/libatomic/ { print $NF }'); do mount --bind /dev/null "$path"; done; exec "$@"`;
  const { status, stdout, stderr } = spawnSync("unshare", ["--mount", "sh", "-ec", script, "sh", ...command], {
    encoding: "utf8",
  });
  return { status, output: stdout + stderr };
}

describe("the npm package", () => {
  const installation = join(directory, "installation");
  const npx = (...args: string[]) => {
    const { status, stdout, stderr } = spawnSync("npx", ["--offline", ...args], {
      cwd: installation,
      encoding: "utf8",
    });
    return { status, output: stdout + stderr };
  };

  beforeAll(() => {
    mkdirSync(installation);
    const quiet = ["--prefer-offline", "--ignore-scripts", "--no-audit", "--no-fund", "--loglevel=error"];
    execFileSync("npm", ["install", ...quiet, findArchive("npm")], { cwd: installation, stdio: "ignore" });
  }, makeMs);

  test("[npm-contents] brings the shim and programs whose every file loads, and neither tests nor TypeScript", () => {
    const home = join(installation, "node_modules/twinrun");
    const paths = readdirSync(home, { recursive: true, encoding: "utf8" });
    expect(paths).toContain("build/twinrun-shim.so");
    expectNone(paths.filter((path) => /[.]ts$|[.]test[.]|\bfake-/.test(path)));
    const modules = paths.filter((path) => /^dist\/(?!main\/).*[.]js$/.test(path));
    expect(modules.length).toBeGreaterThan(100);
    const program = modules.map((path) => `await import("./${path}");`).join("\n");
    const node = join(installation, "node_modules/.bin/node");
    const { stderr } = spawnSync(node, ["--input-type=module", "--eval", program], { cwd: home, encoding: "utf8" });
    expect(stderr).toBe("");
  });

  test("has a shrinkwrap with the versions of package-lock.json, without development tools", () => {
    const path = join(installation, "node_modules/twinrun/npm-shrinkwrap.json");
    const shrinkwrap = JSON.parse(readFileSync(path, "utf8")) as Lock;
    expect(shrinkwrap).toEqual(readProductionLock());
    expect(shrinkwrap.packages).toHaveProperty(["node_modules/koffi", "integrity"]);
    expect(shrinkwrap.packages).not.toHaveProperty(["node_modules/jest"]);
  });

  test("has the console's pages with the production build of React, whatever NODE_ENV it was built under", () => {
    const assets = join(installation, "node_modules/twinrun/build/console/assets");
    const isMinified = (name: string): boolean => readFileSync(join(assets, name)).includes("Minified React error");
    expect(readdirSync(assets).some(isMinified)).toBe(true);
  });

  test("[npm-commands] runs each of its commands in that folder", () => {
    expect(npx("twinrun", "help")).toMatchObject({ status: 0, output: expect.stringContaining("twinrun agent") });
    expect(npx("twinrun", "start")).toMatchObject({ status: 2, output: expect.stringContaining("twinrun pki") });
    expect(npx("twinrun", "quorum")).toMatchObject({ status: 2, output: expect.stringContaining("--listen") });
    expect(npx("twinrun", "agent")).toMatchObject({ status: 2, output: expect.stringContaining("node: ") });
    expect(npx("twinrun", "pki", "--dir", "pki", "--quorum", "quorum").status).toBe(0);
    expect(existsSync(join(installation, "pki/quorum-quorum.crt"))).toBe(true);
    expect(npx("kubectl-twinrun", "help")).toMatchObject({ status: 0, output: expect.stringContaining("doctor") });
    expect(npx("kubectl_complete-twinrun", "doc")).toMatchObject({
      status: 0,
      output: expect.stringMatching(/^doctor/),
    });
  });

  test("runs on a host without the library that its Node needs", () => {
    const bin = join(installation, "node_modules/.bin");
    expect(runWithoutLibatomic(join(bin, "node"), "--version").output).toContain("libatomic.so.1");
    expect(runWithoutLibatomic(join(bin, "twinrun"), "quorum", "--help")).toEqual({
      status: 0,
      output: expect.stringContaining("--listen"),
    });
  });

  test("installs a unit whose command runs", () => {
    const { output: invitation } = npx("twinrun", "pki", "--dir", "pki", "--invite", "--witness", "third");
    const flags = ["--dir", "/var/lib/twinrun/witness/plant", "--service", "--root", join(directory, "host")];
    expect(npx("twinrun", "join", ...flags, invitation).status).toBe(0);
    const unit = readFileSync(join(directory, "host/etc/systemd/system/twinrun-witness.service"), "utf8");
    const program = present(/^ExecStart="(.*)"/m.exec(unit)?.[1], "the unit's program");
    expect(execFileSync(program, ["help"], { encoding: "utf8" })).toContain("twinrun quorum");
  });

  test(
    "protects a guest between two hosts, whose clients do not notice that the first one loses power",
    async () => {
      await runWithClients({ installation }, async (scenario) => {
        await scenario.cluster.powerOff("a");
        await scenario.cluster.waitFor("the guest runs on B", ([view]) => view?.primary === "b", waitTimeoutMs);
        scenario.cluster.powerOn("a");
        await waitUntilOnB(scenario);
      });
    },
    3 * waitTimeoutMs,
  );
});

test("[chart-archive] the chart's archive renders what the chart of the checkout does", () => {
  const render = (chart: string): string => {
    const { status, stdout, stderr } = runHelm("template", "twinrun", chart, "--namespace", "twinrun");
    expect({ status, stderr }).toEqual({ status: 0, stderr: "" });
    return stdout;
  };
  expect(render(findArchive("helm"))).toBe(render(chartPath));
});

describe("the kubectl plugin for krew", () => {
  type Platform = {
    readonly selector: { readonly matchLabels: { readonly os: string; readonly arch?: string } };
    readonly uri: string;
    readonly sha256: string;
    readonly bin: string;
  };
  const readPlatforms = (): readonly Platform[] => {
    const manifest = parse(readFileSync(join(packages, "krew/twinrun.yaml"), "utf8")) as {
      readonly spec: { readonly platforms: readonly Platform[] };
    };
    return manifest.spec.platforms;
  };
  const findFile = ({ uri }: Platform): string => join(packages, "krew", present(uri.split("/").at(-1), uri));

  test("[krew-checksums] has an archive with the named checksum for each platform of its manifest", () => {
    const platforms = readPlatforms();
    expect(platforms.map(({ selector }) => selector.matchLabels)).toEqual([
      { os: "linux", arch: "amd64" },
      { os: "linux", arch: "arm64" },
      { os: "darwin" },
    ]);
    for (const platform of platforms) {
      expect(
        createHash("sha256")
          .update(readFileSync(findFile(platform)))
          .digest("hex"),
      ).toBe(platform.sha256);
    }
  });

  test("has only what krew unpacks: files and directories, and no name with two dots", () => {
    for (const platform of readPlatforms()) {
      const list = ["--list", "--verbose", "--gzip", "--file", findFile(platform)];
      const lines = execFileSync("tar", list, { encoding: "utf8", maxBuffer: 64 * 2 ** 20 })
        .trim()
        .split("\n");
      expect(lines.length).toBeGreaterThan(100);
      expectNone(lines.filter((line) => !/^[-d]/.test(line) || line.includes("..")));
    }
  });

  test("[krew-runs] runs where krew unpacks it, with the Node that it brings", () => {
    const arch = process.arch === "x64" ? "amd64" : process.arch;
    const platform = present(
      readPlatforms().find(({ selector }) => selector.matchLabels.arch === arch),
      `a platform for ${arch}`,
    );
    const store = join(directory, "krew");
    mkdirSync(store);
    execFileSync("tar", ["--extract", "--gzip", "--file", findFile(platform), "--directory", store]);
    const node = join(store, "node_modules", `node-linux-${process.arch}`, "bin/node");
    expect(execFileSync(node, ["--version"], { encoding: "utf8" })).toMatch(/^v26[.]/);
    symlinkSync(join(store, platform.bin), join(directory, "kubectl-twinrun"));
    const { status, stdout } = spawnSync(join(directory, "kubectl-twinrun"), ["help"], {
      env: { PATH: "/usr/bin:/bin" },
      encoding: "utf8",
    });
    expect({ status, stdout }).toEqual({ status: 0, stdout: expect.stringContaining("doctor") });
    expect(runWithoutLibatomic(join(directory, "kubectl-twinrun"), "help")).toEqual({ status: 0, output: stdout });
  });
});
