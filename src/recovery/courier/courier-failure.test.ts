import { expect, test } from "@jest/globals";
import { CourierFailure, decideRetryMs, parseCourierFailure } from "./courier-failure.ts";
import { textWith } from "../../../test/fixtures/messages.ts";
import { RECOVERY_CREDENTIALS_DIRECTORY } from "../../api/recovery-credentials.ts";
import { TlsCredentials } from "../../platform/net/tls.ts";

test.each([
  { when: "the first time", before: 0, fraction: 1, ms: 500 },
  { when: "the third time", before: 2, fraction: 1, ms: 2_000 },
  { when: "for long", before: 1_000, fraction: 1, ms: 15_000 },
  { when: "for long, by the earliest of many couriers", before: 1_000, fraction: 0, ms: 7_500 },
])("a vault that does not answer $when is tried again after $ms ms", ({ before, fraction, ms }) => {
  expect(decideRetryMs("VaultUnreachable", before, fraction)).toBe(ms);
});

test("a bug is rethrown instead of becoming a session failure", () => {
  const failure = new CourierFailure({ code: "VaultFull" }, "full");
  expect(parseCourierFailure(failure)).toBe(failure);
  expect(() => parseCourierFailure(new TypeError("x is undefined"))).toThrow(TypeError);
});

test("credentials that the kubelet has not delivered yet are not reported as wrong files", async () => {
  const describe = async (path: string): Promise<string> => {
    const opened = TlsCredentials.open({ certPath: path, keyPath: path, caPath: path });
    return parseCourierFailure(await opened.catch((error: unknown) => error)).message;
  };
  expect(await describe(`${RECOVERY_CREDENTIALS_DIRECTORY}/no-such-policy_tls.crt`)).toEqual(textWith("DRPolicy"));
  expect(await describe("/no-such-folder/site.crt")).toContain("ENOENT");
});
