import { expect, test } from "@jest/globals";
import { FrontProxyMissing, isFrontProxy, parseFrontProxy, readApiUser } from "./front-proxy.ts";

const data = {
  "requestheader-client-ca-file": "PEM",
  "requestheader-allowed-names": '["front-proxy-client"]',
  "requestheader-username-headers": '["X-Remote-User"]',
  "requestheader-group-headers": '["X-Remote-Group"]',
  "requestheader-extra-headers-prefix": '["X-Remote-Extra-"]',
};
const frontProxy = parseFrontProxy(data);

test("the user, groups and extra fields come from the headers", () => {
  const headers = {
    "x-remote-user": ["alice"],
    "x-remote-group": ["shop", "system:authenticated"],
    "x-remote-extra-example.com%2fproject": ["a", "b"],
    "x-forwarded-for": ["10.0.0.1"],
  };
  expect(readApiUser(headers, frontProxy)).toEqual({
    name: "alice",
    uid: undefined,
    groups: ["shop", "system:authenticated"],
    extra: { "example.com/project": ["a", "b"] },
  });
  expect(readApiUser({ "x-remote-group": ["system:masters"] }, frontProxy)).toBeUndefined();
});

test("another certificate of the same CA is not accepted as an API server", () => {
  const subject = (name: string) => ({ subject: { CN: name } }) as Parameters<typeof isFrontProxy>[0];
  expect(isFrontProxy(subject("front-proxy-client"), frontProxy)).toBe(true);
  expect(isFrontProxy(subject("somebody"), frontProxy)).toBe(false);
  expect(isFrontProxy({}, frontProxy)).toBe(false);
  expect(isFrontProxy({}, parseFrontProxy({ ...data, "requestheader-allowed-names": "[]" }))).toBe(true);
});

test("without a front proxy, the error names the flags to set", () => {
  expect(() => parseFrontProxy({})).toThrow(FrontProxyMissing);
  expect(() => parseFrontProxy({ ...data, "requestheader-username-headers": "not JSON" })).toThrow(
    /--requestheader-username-headers/,
  );
});
