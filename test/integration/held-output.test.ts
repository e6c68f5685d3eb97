/** A client sees nothing that the standby does not hold. A takeover shows a violation only if it hits a window of milliseconds. */
import { expect, test } from "@jest/globals";
import { once } from "node:events";
import { setTimeout as sleep } from "node:timers/promises";
import { present } from "../../src/lib/assert.ts";
import { runGuestScenario } from "./guest-scenario.ts";

/** Connects to a closed port on each input, and prints the result. The VM's kernel refuses with a single packet. */
const probe = `process.stdin.on("data", () =>
  require("net").connect(1, process.argv[1]).on("error", ({ code }) => process.stdout.write(code)));`;

test("a reply waits until the standby has acknowledged its checkpoint", () =>
  runGuestScenario({ failover: { detectionTimeoutMs: 10_000 } }, async ({ lab, cluster, guest }) => {
    const standby = present((await cluster.readGuest(guest.name)).sides.b?.enginePid, "the standby's engine");
    const client = lab.spawn("c", [process.execPath, "-e", probe, guest.address], { stdio: "pipe" });
    const request = async () => {
      client.stdin?.write("\n");
      return String(await once(present(client.stdout ?? undefined, "the probe's output"), "data"));
    };
    expect(await request()).toBe("ECONNREFUSED");
    for (let round = 0; round < 5; round += 1) {
      process.kill(standby, "SIGSTOP");
      const reply = request();
      const early = await Promise.race([reply, sleep(400, "held")]);
      process.kill(standby, "SIGCONT");
      expect([early, await reply]).toEqual(["held", "ECONNREFUSED"]);
    }
  }));
