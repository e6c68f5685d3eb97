/** A real VM on two hosts: its recovery points across a shutdown, and a vault that forgets that the VM runs elsewhere. */
import { expect, test } from "@jest/globals";
import { randomBytes } from "node:crypto";
import { closeSync, existsSync, openSync, readFileSync, rmSync, writeSync } from "node:fs";
import { join } from "node:path";
import { present } from "../../../src/lib/assert.ts";
import { FINAL_POINT_FILE } from "../../../src/replication/core/journal/source-port.ts";
import { requestStart } from "../../lab/agent-client.ts";
import { type Cluster, createCluster } from "../../lab/cluster.ts";
import { type RemoteVault, openSecondSite, configureRecovery, waitForNewPoints } from "../../lab/remote-vault.ts";
import { sendGuestCommand } from "../../lab/guest-commands.ts";
import { waitForGuest } from "../../lab/guest-health.ts";
import { type Lab, withLab } from "../../lab/hosts.ts";
import { provideImage } from "../../lab/images.ts";
import { pairHosts, placeGuest, type PlacedGuest } from "../../lab/placement.ts";

const timeoutMs = 150_000;
const MIB = 1024 * 1024;

type Site = { readonly lab: Lab; readonly cluster: Cluster; readonly guest: PlacedGuest; readonly vault: RemoteVault };

const withSite = (scenario: (site: Site) => Promise<void>): Promise<void> =>
  withLab({}, async (lab) => {
    const image = await provideImage("busybox", () => undefined);
    const guest = placeGuest(lab, { name: "web", kind: "busybox", image, index: 0 }, "a");
    const cluster = await createCluster(lab, {
      guests: [guest],
      firstPrimary: "a",
      failover: { detectionTimeoutMs: 5_000 },
    });
    const vault = await openSecondSite(lab, guest);
    cluster.start();
    await waitForGuest(guest, timeoutMs);
    await cluster.waitUntilProtected(timeoutMs);
    configureRecovery(lab, "web", { vault, objectiveSeconds: 10 });
    await waitForNewPoints(cluster, "web", 2, timeoutMs);
    await scenario({ lab, cluster, guest, vault });
  });

/** Returns whether the VM confirms to a client that the number is on its disk. */
async function tryWrite({ lab, guest }: Site, number: number): Promise<boolean> {
  const script = `exec 3<>/dev/tcp/${guest.address}/7000 && echo ${number} >&3 && head -n 1 <&3`;
  const reply = await lab.execute("c", ["timeout", "8", "bash", "-c", script]).catch(() => "");
  return reply.startsWith(`${number} `);
}

async function write(site: Site, number: number): Promise<void> {
  for (const endMs = Date.now() + timeoutMs; !(await tryWrite(site, number));) {
    if (Date.now() > endMs) {
      throw new Error("the VM does not answer");
    }
  }
}

test(
  "[points-shutdown] the vault gets the last writes before a shutdown, and changes made while the VM was off",
  () =>
    withSite(async (site) => {
      const { lab, cluster, guest, vault } = site;
      const { id, path } = present(guest.specs.a.disks[0], "a disk");
      const isNewestPointEqual = async (name: string): Promise<boolean> => {
        const copy = join(lab.diskDirectory("q"), name);
        await vault.runCommand("export", "web", "--disk", id, "--to", copy);
        return readFileSync(copy).equals(readFileSync(path));
      };
      await vault.process.stop();
      await write(site, 1001);
      await sendGuestCommand(lab, guest, "poweroff");
      await cluster.waitFor(
        "the VM is off, and its agent reports that the vault is unreachable",
        ([view]) =>
          pairHosts.every((host) => view?.sides[host]?.supervision === "ended") &&
          view?.sides.a?.recovery?.trouble?.reason === "VaultUnreachable",
        timeoutMs,
      );
      expect(existsSync(join(lab.diskDirectory("a"), "recovery/web.final.log"))).toBe(true);
      vault.process.start();
      await cluster.waitFor(
        "the final point is sent",
        () => !existsSync(join(lab.runDirectory("a"), "web", FINAL_POINT_FILE)),
        timeoutMs,
      );
      expect(await isNewestPointEqual("off.raw")).toBe(true);

      const file = openSync(path, "r+");
      writeSync(file, randomBytes(32 * MIB), 0, 32 * MIB, 64 * MIB);
      closeSync(file);
      await Promise.all(pairHosts.map((host) => requestStart(lab.runDirectory(host), "web")));
      await write(site, 1002);
      await waitForNewPoints(cluster, "web", 1, timeoutMs);
      expect(await isNewestPointEqual("on.raw")).toBe(true);
    }),
  4 * timeoutMs,
);

test(
  "[vault-forgets] a superseded VM stays stopped when its vault forgets it, until a user releases it",
  () =>
    withSite(async (site) => {
      const { lab, cluster, vault } = site;
      const awaitMessage = (text: string): Promise<unknown> =>
        cluster.waitFor(
          `both agents report "${text}"`,
          ([view]) => pairHosts.every((host) => view?.sides[host]?.recovery?.trouble?.message.includes(text) === true),
          timeoutMs,
        );
      await vault.runCommand("start", "web", "--reason", "flood", "--yes", "--force-owner");
      await vault.runCommand("stop", "web", "--force", "--yes");
      await awaitMessage("flood");
      await vault.process.stop();
      const directory = join(lab.diskDirectory("q"), "points/here/web");
      rmSync(directory, { recursive: true });
      vault.process.start();
      await awaitMessage("spec.disasterRecovery");
      expect([await tryWrite(site, 1001), existsSync(directory)]).toEqual([false, false]);

      configureRecovery(lab, "web", undefined);
      await write(site, 1002);
      await cluster.waitUntilProtected(timeoutMs);
      configureRecovery(lab, "web", { vault, objectiveSeconds: 10 });
      await waitForNewPoints(cluster, "web", 1, timeoutMs);
    }),
  4 * timeoutMs,
);
