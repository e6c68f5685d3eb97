import { expect, test } from "@jest/globals";
import type { CutRequest, SourceSegment } from "../../replication/core/journal/source-port.ts";
import { CutAhead } from "./cut-ahead.ts";

const together: CutRequest = { togetherWithinMs: 5_000 };

test("a group is cut once while the last point is in flight, and that cut becomes the next point", async () => {
  const requests: ((segment: SourceSegment) => void)[] = [];
  const ahead = new CutAhead({ cut: () => new Promise<SourceSegment>((resolve) => requests.push(resolve)) });
  ahead.cut();
  expect(requests).toHaveLength(0); // No point can be made yet.

  ahead.planRequest = () => together;
  const own = ahead.take({});
  ahead.cut(); // The guest waits for a cut already.
  expect(requests).toHaveLength(1);
  requests[0]?.({ number: 1 } as SourceSegment);
  expect(await own.segment).toEqual({ number: 1 });

  ahead.cut();
  ahead.cut();
  expect([requests.length, ahead.isCut]).toEqual([2, true]);
  const next = ahead.take({});
  requests[1]?.({ number: 2 } as SourceSegment);
  expect([next.request, await next.segment, ahead.isCut]).toEqual([together, { number: 2 }, false]);
});
