/** A guest with Secure Boot and a TPM at its vault: a boot test, a planned move and a failback. */
import { expect, test } from "@jest/globals";
import { randomBytes } from "node:crypto";
import { readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { queryGuest } from "../../lab/guest-commands.ts";
import { configureRecovery, openSecondSite, waitForNewPoints } from "../../lab/remote-vault.ts";
import { requestWindowsGuest } from "../../lab/windows-guest.ts";
import { runGuestScenario, runInGuest, waitTimeoutMs } from "../guest-scenario.ts";

const [HOME, AWAY] = ["key-of-the-site", "key-of-the-vault"];
type Query = (line: string) => Promise<string>;

async function store(query: Query, secret: string): Promise<void> {
  expect([await query(`set-variable ${secret}`), await query(`seal ${secret}`)]).toEqual(["done", "done"]);
}

async function expectStored(query: Query, secret: string): Promise<void> {
  expect([await query("secure-boot"), await query("unseal"), await query("variable")]).toEqual(["1", secret, secret]);
}

/** Skips the console logs, to which this guest prints its secret. */
const listFilesWith = (directory: string, secrets: readonly string[]): readonly string[] =>
  readdirSync(directory, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile() && !entry.name.startsWith("console."))
    .map(({ parentPath, name }) => join(parentPath, name))
    .filter((path) => secrets.some((secret) => readFileSync(path).includes(secret)));

test.each(["HighAvailability", "FaultTolerant"] as const)(
  "%s: the vault boots with Secure Boot and unseals, stores no key in the clear, and returns new keys",
  async (mode) => {
    await runGuestScenario({ ...(await requestWindowsGuest()), mode }, async (scenario) => {
      const { lab, cluster, guest } = scenario;
      const atSite: Query = (line) => runInGuest(scenario, line);
      const atVault: Query = (line) =>
        queryGuest({ execute: (_, command) => lab.execute("q", command) }, guest, line, waitTimeoutMs);
      const encryptionKeyPath = join(lab.diskDirectory("q"), "points.key");
      writeFileSync(encryptionKeyPath, randomBytes(48).toString("base64"));
      const tests = {
        everyDays: 0,
        patienceSeconds: waitTimeoutMs / 1_000,
        proof: { text: `secure boot 1, unsealed ${HOME.slice(0, -1)}` },
      };
      const vault = await openSecondSite(lab, guest, { encryptionKeyPath, tests });
      configureRecovery(lab, guest.name, { vault, objectiveSeconds: 8 });
      await waitForNewPoints(cluster, guest.name, 1, waitTimeoutMs);
      await store(atSite, HOME);
      await waitForNewPoints(cluster, guest.name, 1, waitTimeoutMs);

      // A test that does not pass exits with an error. The vault records the text, so that omits the secret's end.
      await vault.runCommand("test", guest.name);

      await vault.runCommand("move", guest.name, "--reason", "repair", "--yes");
      await expectStored(atVault, HOME);
      await store(atVault, AWAY);
      expect(listFilesWith(join(lab.diskDirectory("q"), "points"), [HOME, AWAY])).toEqual([]);

      await vault.runCommand("failback", guest.name, "--yes");
      await expectStored(atSite, AWAY);
      expect(readFileSync(vault.logPath, "utf8")).not.toContain("cannot snapshot");
      await waitForNewPoints(cluster, guest.name, 1, waitTimeoutMs);
    });
  },
  6 * waitTimeoutMs,
);
