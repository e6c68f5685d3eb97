import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, describe, expect, test } from "@jest/globals";
import { failureWith } from "../../../test/fixtures/messages.ts";
import { SwappingPod } from "../../../test/fixtures/cluster/swapping-pod.ts";
import { resolveInRoot, pinEntry, pinFile, walkInRoot } from "./pinned-path.ts";

describe("a path of a process with another root", () => {
  let root: string;
  beforeEach(() => {
    root = mkdtempSync(join(tmpdir(), "twinrun-root-"));
    for (const directory of ["run/lock", "var", "dev/vg", "disks", "etc", "deep/".repeat(70)]) {
      mkdirSync(join(root, directory), { recursive: true });
    }
    for (const file of ["run/twinrun.qmp", "run/lock/a", "dev/vg/web", "etc/own"]) {
      writeFileSync(join(root, file), "");
    }
    const links = {
      "var/run": "/run",
      "var/lock": "../run/lock",
      "disks/web": "/dev/../dev/vg/web",
      out: "../../../../etc",
      loop: "/loop",
    };
    for (const [path, target] of Object.entries(links)) {
      symlinkSync(target, join(root, path));
    }
  });
  afterEach(() => {
    rmSync(root, { recursive: true });
  });

  test.each([
    { path: "/run/twinrun.qmp", leads: "/run/twinrun.qmp", why: "plain" },
    { path: "/var/run/twinrun.qmp", leads: "/run/twinrun.qmp", why: "an absolute link starts at that root" },
    { path: "/var/lock/a", leads: "/run/lock/a", why: "a relative link starts beside itself" },
    { path: "/var/lock/../twinrun.qmp", leads: "/run/twinrun.qmp", why: "dots go up from where a link has led" },
    { path: "/disks/web", leads: "/dev/vg/web", why: "the link may be the last part" },
    { path: "/out/own", leads: "/etc/own", why: "no link leads out of the root" },
    { path: "/../../etc", leads: "/etc", why: "nor do dots" },
    { path: "/../../gone/a", leads: "/gone/a", why: "nor do dots before what is not there" },
  ])("$path: $why", ({ path, leads }) => {
    expect(resolveInRoot(root, path)).toBe(root + leads);
  });

  test.each([
    { path: "/loop/file", message: "40" },
    { path: "/deep".repeat(70), message: "64" },
    { path: "/var/run/gone", message: /ENOENT.*twinrun-root-\w+\/run\/gone'/ },
    { path: "/etc/own/a", message: /ENOTDIR/ },
  ])("is refused (case $#), and no descriptor stays open", ({ path, message }) => {
    const before = readdirSync("/proc/self/fd").length;
    expect(() => walkInRoot(root, path)).toThrow(failureWith("Error", message));
    expect(readdirSync("/proc/self/fd").length).toBeLessThanOrEqual(before);
  });
});

describe("a pin in a pod", () => {
  let pod: SwappingPod;
  beforeEach(async () => {
    pod = await SwappingPod.start();
    writeFileSync(join(pod.outside, "file"), "node");
    writeFileSync(pod.pathOf("/run/shared/file"), "pod");
  });
  afterEach(() => pod.end());

  test.each([
    ["/run/shared", ""],
    ["/run/shared/file", "file"],
  ])("stays the same file when %s becomes a link", (swapped, file) => {
    const pin = pinFile(pod.pathOf("/run/shared/file"));
    pod.swap(swapped, file);
    expect(readFileSync(pin.name, "utf8")).toBe("node");
    expect(pin.use((path) => readFileSync(path, "utf8"))).toBe("pod");
  });

  test("stays in the same directory when that becomes a link", () => {
    const pin = pinEntry(pod.pathOf("/run/shared/new"));
    pod.swap("/run/shared");
    pin.use((path) => mkdirSync(path));
    expect(readdirSync(pod.outside)).toEqual(["file"]);
    expect(readdirSync(pod.pathOf("/run/shared.before"))).toEqual(["file", "new"]);
  });

  test.each(["", "/", "/..", "/run/."])("has no entry at '%s'", (path) => {
    expect(() => pinEntry(pod.pathOf(path))).toThrow(failureWith("Error"));
  });

  test("is closed after work that fails, whose error has the name", async () => {
    const before = readdirSync("/proc/self/fd").length;
    const name = pod.pathOf("/run/shared/file");
    const work = (path: string): Promise<never> => Promise.reject(new Error(`${path} is bad`));
    await expect(pinFile(name).useUntilSettled(work)).rejects.toThrow(failureWith("Error", `${name} is bad`));
    expect(readdirSync("/proc/self/fd").length).toBeLessThanOrEqual(before);
  });
});
