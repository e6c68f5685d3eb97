import { expect, test } from "@jest/globals";
import { BACKDATED_MS, encodeRevocations, isRevoked, needsReissue, readRevocations } from "./revocation.ts";

const issuedAtMs = Date.parse("2026-01-31T08:30:00Z");
const certificate = { identity: { service: "node", name: "a.b" }, notBeforeMs: issuedAtMs - BACKDATED_MS } as const;

test.each([
  ["node/a.b 2026-01-31T08:29:59Z", false, false],
  ["node/a.b 2026-01-31T08:30:00Z", true, true],
  ["node/a.b 2026-01-31T09:30:00+01:00\r", true, true],
  ["node/a.b 2026-01-31T08:31:00Z", true, false],
  ["node/a.b all", true, false],
  ["node/a.b 1", true, false],
  ["node/a.b", true, false],
  ["node/a all", false, false],
  ["site/a.b all", false, false],
])("%j: revoked %s, replaced a minute later %s", (line, revoked, replaced) => {
  const caPem = encodeRevocations(readRevocations(`# revoked ${line}\n`));
  expect(isRevoked(readRevocations(caPem), certificate)).toBe(revoked);
  expect(needsReissue(caPem, certificate, issuedAtMs + 60_500)).toBe(replaced);
});
