import { afterAll, beforeAll, expect, jest, test } from "@jest/globals";
import { VaultBench } from "../../../../test/fixtures/recovery/vault-bench.ts";
import { helloOf } from "../../../../test/fixtures/recovery/vault-peer.ts";
import { present } from "../../../lib/assert.ts";
import { evaluatePointFreshness, type Freshness } from "./rpo-monitor.ts";

let bench: VaultBench;
beforeAll(async () => {
  bench = await VaultBench.create([{ service: "site", name: "hamburg" }]);
});
afterAll(() => {
  jest.restoreAllMocks();
  return bench.remove();
});

test("a stopped VM is not late while the vault has its last writes and its site confirms that stop", async () => {
  const vault = await bench.start({ sites: { hamburg: {} } });
  const clock = jest.spyOn(performance, "now");
  const sendPoint = async (id: string, isFinal: boolean): Promise<void> => {
    const courier = await bench.connect("site", "hamburg");
    await courier.ask(helloOf("db", 2 ** 20, { objectiveSeconds: 60 }), "welcome");
    courier.endPoint(id, { isFinal });
    await courier.expect("pointKept");
  };
  const confirmAfter = async (minutes: number, stoppedIn: number | undefined): Promise<Freshness> => {
    clock.mockReturnValue(performance.now() + minutes * 60_000);
    const [guest, agent] = [present(vault.guests[0], "the VM"), await bench.connect("site", "hamburg")];
    await agent.ask({ tag: "snapshotsWanted", guest: "db", name: guest.name, stoppedIn }, "snapshots");
    return evaluatePointFreshness(vault.config, guest, Date.now());
  };
  await sendPoint("final", true);
  expect(await confirmAfter(2, 7)).toBe("NotWatched");
  expect(await confirmAfter(60, undefined)).toBe("Late");
  expect(await confirmAfter(60, 8)).toBe("Late");
  expect(await confirmAfter(60, 7)).toBe("NotWatched");
  await sendPoint("running", false);
  expect(await confirmAfter(2, 7)).toBe("Late");
});
