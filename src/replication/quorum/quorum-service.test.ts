import { afterEach, expect, jest, test } from "@jest/globals";
import { FakeDisk } from "../../../test/fixtures/quorum/fake-disk.ts";
import { aRecord, aRequest, listChangesBy } from "../../../test/fixtures/quorum/records.ts";
import type { QuorumRequest } from "../core/quorum-record.ts";
import { parseCallMessage, QUORUM_WIRE_VERSION, type QuorumResponse } from "./client/quorum-wire.ts";
import { FileStore } from "./file-store.ts";
import { QuorumService } from "./quorum-service.ts";

afterEach(() => {
  jest.restoreAllMocks();
});

async function openService(recordsMax?: number): Promise<(fields: Partial<QuorumRequest>) => Promise<QuorumResponse>> {
  const service = new QuorumService(await FileStore.load(new FakeDisk()), recordsMax);
  let id = 0;
  return (fields) => {
    id += 1;
    const request = aRequest({ requestId: `r${id}`, ...fields });
    const message = parseCallMessage({ version: QUORUM_WIRE_VERSION, id, call: { tag: "change", request } });
    return service.respond({ service: "node", name: request.by }, message);
  };
}

test("a reservation survives the wire and the store", async () => {
  const send = await openService();
  await send({ change: { tag: "moveAway", to: "preferred", reserveWith: "b" } });
  expect(await send({ by: "c" })).toMatchObject({ tag: "refused" });
  expect(await send({ by: "b", change: { tag: "create", peer: "a" } })).toMatchObject({ tag: "granted" });
});

test("at the limit no change adds a record, and existing VMs still fail over", async () => {
  const send = await openService(3);
  await send({});
  const responses = await Promise.all([1, 2, 3, 4, 5].map((index) => send({ by: "c", guest: `new-${index}` })));
  expect(responses.filter(({ tag }) => tag === "granted")).toHaveLength(2);
  for (const change of listChangesBy("c", aRecord({ guest: "more" }))) {
    expect((await send({ by: "c", guest: "more", change })).tag).not.toBe("granted");
  }
  expect(await send({ guest: "more" })).toMatchObject({ why: expect.stringContaining("--records-max") });
  await send({ expectedVersion: 1, change: { tag: "declareInSync", epoch: 1 } });
  expect(await send({ by: "b", expectedVersion: 2, change: { tag: "takeOver" } })).toMatchObject({ tag: "granted" });
});

test("a node that writes without pause is throttled, and no other node is", async () => {
  const clock = jest.spyOn(performance, "now").mockReturnValue(0);
  const send = await openService();
  const override = { who: "admin", why: "€".repeat(1_024), at: "now" };
  let response = await send({ change: { tag: "force", peer: "b", term: 0, override } });
  let expectedVersion = 0;
  for (let count = 0; count < 2_000 && response.tag === "granted"; count += 1) {
    expectedVersion = response.record.version;
    response = await send({ expectedVersion, change: { tag: "runAlone" } });
  }
  expect(response).toMatchObject({ tag: "notDone", code: "Contended" });
  expect(await send({ by: "c", guest: "other" })).toMatchObject({ tag: "granted" });
  clock.mockReturnValue(1_000);
  expect(await send({ expectedVersion, change: { tag: "runAlone" } })).toMatchObject({ tag: "granted" });
});
