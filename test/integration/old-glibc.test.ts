/**
 * The shim of the released image, in a QEMU that runs with the glibc of KubeVirt's launcher image: Debian 12's QEMU, started by the
 * loader of conda-forge's sysroot (config/tools/setup.sh). The QEMU of a later Debian needs a later glibc itself.
 */
import { expect, test } from "@jest/globals";
import { execFileSync, spawnSync } from "node:child_process";
import { readFileSync, realpathSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { createCluster } from "../lab/cluster.ts";
import { waitForGuest } from "../lab/guest-health.ts";
import { qemuBinary } from "../lab/guests.ts";
import { withLab } from "../lab/hosts.ts";
import { cachePath, provideImage } from "../lab/images.ts";
import { provideImageShim } from "../lab/kubernetes/image-shim.ts";
import { startWitnesses, stopWitnesses, sumVerdicts, waitForReplies } from "../lab/load.ts";
import { pairHosts, placeGuest } from "../lab/placement.ts";

const timeoutMs = 300_000;
const glibc = join(cachePath(), "glibc-2.34");
const loader = join(glibc, "ld-linux-x86-64.so.2");
const command = `'${loader}' --library-path '${glibc}:/usr/lib/x86_64-linux-gnu' /usr/bin/${qemuBinary}`;

const trial = spawnSync("sh", ["-c", `${command} --version`], { encoding: "utf8" });
if (trial.status !== 0) {
  process.stderr.write(
    `SKIPPED, QEMU does not run with glibc 2.34 (needs Debian 12, micromamba, make setup): ${trial.stderr}`,
  );
}

(trial.status === 0 ? test : test.skip)(
  "[old-glibc] the image's shim loads with glibc 2.34, and a failover loses nothing",
  async () => {
    expect(execFileSync(loader, ["--version"], { encoding: "utf8" })).toContain("version 2.34");
    const shim = await provideImageShim(() => undefined);
    await withLab({}, async (lab) => {
      const programs = lab.logDirectory;
      // QEMU would look for its modules and firmware relative to the loader.
      const modules = "QEMU_MODULE_DIR=/usr/lib/x86_64-linux-gnu/qemu";
      const firmware = "-L /usr/share/qemu -L /usr/share/seabios -L /usr/lib/ipxe/qemu";
      writeFileSync(join(programs, qemuBinary), `#!/bin/sh\n${modules} exec ${command} ${firmware} "$@"\n`, {
        mode: 0o755,
      });
      const environment = { PATH: `${programs}:${process.env["PATH"] ?? ""}` };
      const image = await provideImage("busybox", () => undefined);
      const guest = placeGuest(lab, { name: "guest", kind: "busybox", image, index: 0 }, "a");
      const cluster = await createCluster(lab, { guests: [guest], firstPrimary: "a", shim, environment });
      cluster.start();
      await waitForGuest(guest, timeoutMs / 2);
      await cluster.waitUntilProtected(timeoutMs / 4);
      const { sides } = await cluster.readGuest(guest.name);
      for (const host of pairHosts) {
        const maps = readFileSync(`/proc/${sides[host]?.qemu?.pid ?? 0}/maps`, "utf8");
        expect(maps).toContain(realpathSync(join(glibc, "libc.so.6")));
        expect(maps).toContain(realpathSync(shim));
      }

      const witnesses = startWitnesses(lab, guest, { connectionsCount: 2, thinkMs: 20, stallMs: 60_000 });
      await waitForReplies(witnesses, 20, timeoutMs / 4);
      await cluster.killQemu("a", guest.name);
      await cluster.waitFor("the VM runs on B", ([view]) => view?.primary === "b", timeoutMs / 4);
      await waitForReplies(witnesses, 40, timeoutMs / 4);
      const verdict = sumVerdicts(await stopWitnesses(witnesses));
      expect(verdict).toMatchObject({ survived: 2, lost: 0, duplicated: 0, reordered: 0, broken: 0, wrong: 0 });
    });
  },
  timeoutMs,
);
