import { expect, test } from "@jest/globals";
import { LinkMeter } from "./link-meter.ts";

const MIB = 2 ** 20;

test("a rate covers the last ten seconds, and the peak is the highest momentary sum of all guests", () => {
  const meter = new LinkMeter();
  meter.record("web", 0, 0);
  expect(meter.read("web")).toBeUndefined();
  // An initial copy followed by idle time, while another guest also sends.
  meter.record("db", 0, 200);
  meter.record("web", 500 * MIB, 1_000);
  meter.record("db", 100 * MIB, 1_200);
  for (let second = 2; second <= 20; second += 1) {
    meter.record("web", (500 + 2 * (second - 1)) * MIB, second * 1_000);
  }
  expect(meter.read("web")).toEqual({ bytesPerSecond: 2 * MIB, nodePeakBytesPerSecond: 600 * MIB });
  expect(meter.read("db")?.bytesPerSecond).toBe(100 * MIB);
});

test("a new engine counts from its start, an idle one reports rarely, and one that ended is forgotten", () => {
  const meter = new LinkMeter();
  meter.record("web", 90 * MIB, 0);
  meter.record("web", 1 * MIB, 1_000);
  expect(meter.read("web")).toBeUndefined();
  meter.record("web", 13 * MIB, 13_000);
  expect(meter.read("web")?.bytesPerSecond).toBe(MIB);
  meter.record("web", 14 * MIB, 13_100); // Too soon for a new sample.
  expect(meter.read("web")?.bytesPerSecond).toBe(MIB);
  meter.forget("web");
  expect(meter.read("web")).toBeUndefined();
});
