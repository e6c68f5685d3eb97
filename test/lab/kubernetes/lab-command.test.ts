import { afterAll, beforeAll, describe, expect, test } from "@jest/globals";
import { spawnSync } from "node:child_process";
import { existsSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { present } from "../../../src/lib/assert.ts";
import { findDebianRoot, findRemedy } from "./programs.ts";

/** The first run builds the images. */
const timeoutMs = 900_000;
const script = new URL("lab-command.ts", import.meta.url).pathname;
const isPossible = findRemedy(["etcd", "kube-apiserver", "kubelet", "kube-proxy", "kubectl", "helm"]) === undefined;
const describeLab = isPossible && findDebianRoot() !== undefined ? describe : describe.skip;

describeLab("the interactive lab", () => {
  let directory: string;

  beforeAll(() => {
    directory = mkdtempSync(join(tmpdir(), "twinrun-test-lab-"));
  });

  afterAll(() => {
    run("down");
    rmSync(directory, { recursive: true });
  }, timeoutMs);

  function run(...args: string[]): { status: number | null; stdout: string; stderr: string } {
    const { status, stdout, stderr } = spawnSync(process.execPath, [script, ...args], {
      encoding: "utf8",
      timeout: timeoutMs,
      env: { ...process.env, TWINRUN_LAB: directory },
    });
    return { status, stdout, stderr };
  }

  /** Runs a command with the lab's environment sourced. */
  function type(line: string): string {
    const { stdout, stderr } = spawnSync("sh", ["-c", `. ${directory}/env && ${line}`], { encoding: "utf8" });
    return stderr === "" ? stdout : `${stdout}${stderr}`;
  }

  test(
    "starts, accepts commands and stops",
    () => {
      expect(run("help")).toEqual({ status: 1, stdout: "", stderr: expect.stringContaining("make lab") });
      const started = run("up");
      expect(started).toMatchObject({ status: 0, stderr: "" });
      const kubeconfig = present(/(\S+[.]kubeconfig)/.exec(started.stdout)?.[1], "kubeconfig");
      expect(type("kubectl get nodes -o name")).toBe("node/node-a\nnode/node-b\nnode/node-c\n");
      // A second start reuses the lab.
      expect(run("up").stdout).toContain(kubeconfig);

      // The sample guest becomes protected.
      expect(type(`kubectl apply --filename ${directory}/guest.yaml`)).toBe("protectedvm.twinrun.dev/web created\n");
      const condition = "--namespace shop protectedvm/web --for condition=Ready --timeout 10m";
      expect(type(`kubectl wait ${condition}`)).toBe("protectedvm.twinrun.dev/web condition met\n");
      // On a busy machine it may have lost its standby again by now.
      expect(type("kubectl twinrun status --namespace shop")).toMatch(/^web +(True|False) +\S+ +node-/m);
      expect(type("helm list --namespace twinrun --short")).toBe("twinrun\n");

      expect(run("exec", "node-a", "hostname").stdout).toBe("node-a\n");
      expect(run("power-off", "node-a").status).toBe(0);
      expect(run("exec", "node-a", "hostname").status).toBe(1);
      expect(run("power-on", "node-a").status).toBe(0);
      expect(run("cut-link", "node-a", "replication", "node-b").status).toBe(0);
      expect(run("mend-link", "node-a", "replication", "node-b").status).toBe(0);
      expect(run("cut-link", "node-a", "wan").stderr).toMatch(/wan.*management, replication, lan/);
      expect(run("api-outage", "1").status).toBe(0);
      expect(run("power-off", "node-x").stderr).toMatch(/node-x.*node-a, node-b, node-c/);

      expect(run("down")).toMatchObject({ status: 0, stderr: "" });
      expect(existsSync(dirname(kubeconfig))).toBe(false);
      expect(run("down").status).toBe(0);
    },
    timeoutMs,
  );
});
