import { expect, test } from "@jest/globals";
import { known } from "../../../lib/known.ts";
import { checkHost } from "./host-checks.ts";

const nowMs = Date.parse("2027-01-01T00:00:00Z");

test.each([
  [-50, []],
  [0, []],
  [-120, [expect.stringMatching(/2m.* behind/)]],
  [600, [expect.stringMatching(/10m.* ahead/)]],
])("a Lease that was renewed at %d s", (seconds, messages) => {
  const lease = known({ spec: { renewTime: new Date(nowMs + seconds * 1_000).toISOString() } });
  expect(checkHost({ lease, events: known([]), nowMs }).map(({ message }) => message)).toEqual(messages);
});

test.each([
  ["CertificateExpirationWarning", "will expire within 120 days at 2027-04-01T09:00:00Z", []],
  ["CertificateExpirationWarning", "will expire within 120 days at 2027-01-20T09:00:00Z", ["restart"]],
  [
    "CertificateExpirationWarning",
    "will expire at 2027-04-01T09:00:00Z, b.crt: expired at 2026-12-01T09:00:00Z",
    ["restart"],
  ],
  ["CACertificateExpirationWarning", "will expire within 365 days at 2027-01-20T09:00:00Z", ["rotate"]],
  ["Rebooted", "at 2026-12-01T09:00:00Z", []],
])("the event %s: %s", (reason, message, actions) => {
  const findings = checkHost({ lease: { tag: "absent" }, events: known([{ reason, message }]), nowMs });
  expect(findings.map(({ remedy }) => remedy?.split(" ")[0])).toEqual(actions);
});

test("what cannot be read is unknown", () => {
  const denied = { tag: "unknown", why: "forbidden" } as const;
  expect(checkHost({ lease: denied, events: denied, nowMs }).map(({ level }) => level)).toEqual(["unknown", "unknown"]);
});
