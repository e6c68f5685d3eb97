/** A guest goes on at another site after the loss of its own, with what nothing but its memory held. */
import { expect, test } from "@jest/globals";
import { present } from "../../src/lib/assert.ts";
import { type ControlResults } from "../../src/recovery/vault/cli/control-messages.ts";
import { openSecondSite, orderPoints } from "../lab/far-vault.ts";
import { askGuest } from "../lab/guest-acts.ts";
import { pairHosts } from "../lab/placement.ts";
import { ask, tellOfGuest } from "./guest-story.ts";

const patienceMs = 600_000;
const stepMs = 240_000;

test(
  "a guest goes on from a point with its memory, in a test and after the loss of its site",
  async () => {
    await tellOfGuest({}, async (story) => {
      const { lab, cluster, guest } = story;
      const vault = await openSecondSite(lab, guest);
      const remembered = await ask(story, "remember");
      expect(remembered).toMatch(/^[0-9a-f]{40} /);

      orderPoints(lab, guest.name, { vault, objectiveSeconds: 8, memory: { everyMinutes: 1 } });
      await cluster.waitFor(
        "a point with the guest's memory",
        ([view]) =>
          pairHosts
            .flatMap((host) => view?.sides[host]?.recovery?.points ?? [])
            .some(({ hasMemory }) => hasMemory === true),
        stepMs,
      );
      await Promise.all(pairHosts.map((host) => cluster.powerOff(host)));

      const [listed] = JSON.parse(await vault.ask("points", guest.name, "-o", "json")) as ControlResults["points"];
      const point = present(
        listed?.points.find(({ hasMemory }) => hasMemory === true),
        "a point with memory",
      );
      const wanted = [guest.name, "--point", String(point.number)] as const;
      expect(await vault.ask("test", ...wanted)).toMatch(/^passed after .*: the guest goes on from its memory/);

      const said = await vault.ask("start", ...wanted, "--reason", "power loss", "--yes", "--force-owner");
      expect(said).toContain("it goes on from its memory");
      const far = { execute: (_: "c", command: readonly string[]) => lab.execute("q", command) };
      expect(await askGuest(far, guest, "recall", stepMs)).toBe(remembered);
      await vault.ask("stop", guest.name, "--force", "--yes");
    });
  },
  patienceMs,
);
