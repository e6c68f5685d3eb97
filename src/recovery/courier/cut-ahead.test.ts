import { expect, test } from "@jest/globals";
import { type CutWish, type SourcePiece } from "../../replication/core/journal/source-port.ts";
import { CutAhead } from "./cut-ahead.ts";

const together: CutWish = { togetherWithinMs: 5_000 };

test("a group is cut once while the last point is in flight, and that cut becomes the next point", async () => {
  const asked: ((piece: SourcePiece) => void)[] = [];
  const ahead = new CutAhead({ cut: () => new Promise<SourcePiece>((resolve) => asked.push(resolve)) });
  ahead.cut();
  expect(asked).toHaveLength(0); // No point can be made yet.

  ahead.planWish = () => together;
  const own = ahead.take({});
  ahead.cut(); // The guest waits for a cut already.
  expect(asked).toHaveLength(1);
  asked[0]?.({ number: 1 } as SourcePiece);
  expect(await own.piece).toEqual({ number: 1 });

  ahead.cut();
  ahead.cut();
  expect([asked.length, ahead.isCut]).toEqual([2, true]);
  const next = ahead.take({});
  asked[1]?.({ number: 2 } as SourcePiece);
  expect([next.wish, await next.piece, ahead.isCut]).toEqual([together, { number: 2 }, false]);
});
