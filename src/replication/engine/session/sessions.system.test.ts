import { expect, test } from "@jest/globals";
import type { EffectOf, Side } from "../../core/side-state.ts";
import { silentLog } from "../../../platform/telemetry/log.ts";
import type { Reception } from "./reception.ts";
import type { Replication } from "./replication.ts";
import { ResyncWatch } from "./resync-progress.ts";
import { type SessionEndpoints, Sessions } from "./sessions.ts";

const turn = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));

/** Sessions of a side whose state names the session `now.session` on the link `a`. */
function openSessions(ends: object, now: { session: string }): Sessions {
  return new Sessions({
    endpoints: ends as SessionEndpoints<Replication, Reception>,
    log: silentLog,
    resync: new ResyncWatch(undefined),
    problems: new Map(),
    side: () => ({ state: { session: now.session, link: "a" } }) as unknown as Side,
    post: () => undefined,
  });
}

test("a copy does not begin without mirrors that were lost while the previous session was ending", async () => {
  const settled = Promise.withResolvers<undefined>();
  const mirrors = Promise.withResolvers<undefined>();
  let ready: Promise<unknown> = Promise.resolve();
  const copied: string[] = [];
  const preparePrimary =
    ({ session }: { session: string }) =>
    () => ({
      session,
      copies: { copy: async () => void copied.push(session), leftBytes: 0 },
      end: () => undefined,
      settle: () => settled.promise,
    });
  const now = { session: "1" };
  const { performers } = openSessions({ preparePrimary, waitUntilReady: () => ready }, now);
  const begin = (): Promise<void> => {
    performers.beginSync({ session: now.session, link: "a" } as EffectOf<"beginSync">);
    return turn();
  };
  await begin();
  performers.endSession({ tag: "endSession", session: "1", acked: 0 });
  now.session = "2";
  await begin();
  ready = mirrors.promise;
  settled.resolve(undefined);
  await turn();
  expect(copied).toEqual(["1"]);
  mirrors.resolve(undefined);
  await turn();
  expect(copied).toEqual(["1", "2"]);
});

test.each([
  [false, [{ session: "1", epoch: 7 }]],
  [true, []],
])("the next engine gets the held checkpoint, unless the memory is torn (%s)", async (tears, expected) => {
  const stored: object[] = [];
  const reception = { isTorn: false, end: () => void (reception.isTorn = tears) };
  const ends = { openStandby: () => reception, saveHolding: async (holding: object) => void stored.push(holding) };
  const { performers } = openSessions(ends, { session: "1" });
  performers.beginReceiving({ session: "1" } as EffectOf<"beginReceiving">);
  performers.keepHolding({ tag: "keepHolding", session: "1", epoch: 7 });
  await turn();
  expect(stored).toEqual(expected);
});
