import { expect, test } from "@jest/globals";
import { NetFailure, parseNetFailure } from "../../../platform/net/net-failure.ts";
import { explainWitnessFailure } from "./witness-client.ts";

const target = { host: "witness.example", port: 7423 };
const failWith = (code: string): NetFailure => parseNetFailure(Object.assign(new Error(code), { code }), target);

test("a witness that is down has one message, however each attempt fails", () => {
  const timeout = new NetFailure({ code: "ConnectTimedOut", ...target, afterMs: 3_000 }, "timed out");
  const failures = [timeout, ...["ECONNRESET", "ECONNREFUSED", "EHOSTUNREACH"].map(failWith)];
  expect([...new Set(failures.map(explainWitnessFailure))]).toEqual([expect.stringContaining("does not respond")]);
});

test("a witness that responds with a wrong certificate is not reported as down", () => {
  expect(explainWitnessFailure(failWith("CERT_HAS_EXPIRED"))).toContain("CERT_HAS_EXPIRED");
});
