import { expect, test } from "@jest/globals";
import { failureWith } from "../../../test/fixtures/messages.ts";
import { FlagFailure } from "../../lib/flag-failure.ts";
import { parseQuorumFlags } from "./quorum-flags.ts";

const listen = ["--listen", "127.0.0.1:7800"] as const;
const tls = ["--cert", "c", "--key", "k", "--ca", "a"] as const;
const file = ["--store", "file:/var/lib/q"] as const;

test.each([
  { args: [], message: ["BadFlag", "--listen"] },
  { args: ["--listen", "nowhere", ...file, ...tls], message: ["BadFlag", "--listen nowhere", "HOST:PORT"] },
  { args: ["--listen", "::1:7800", ...file, ...tls], message: ["BadFlag", "IPv6", "[ADDRESS]:PORT"] },
  { args: ["--listen", "a:70000", ...file, ...tls], message: ["BadFlag", "HOST:PORT"] },
  { args: ["--listen", "a:1,b:2", ...file, ...tls], message: "BadFlag/PortsDiffer" },
  {
    args: [...listen, ...tls, "--store", "redis:x"],
    message: ["BadFlag", "file:DIRECTORY", "etcd:URL[,URL...]"],
  },
  {
    args: [...listen, ...tls, "--store", "file:"],
    message: ["BadFlag", "file:DIRECTORY", "etcd:URL[,URL...]"],
  },
  { args: [...listen, ...tls, "--store", "etcd:10.0.0.1:2379"], message: "BadFlag" },
  { args: [...listen, ...tls, "--store", "etcd:https://e:1", "--etcd-cert", "x"], message: "BadFlag" },
  {
    args: [...listen, ...tls, "--store", "etcd:https://e:1", "--etcd-user-file", "x"],
    message: ["BadFlag", "--etcd-password-file"],
  },
  { args: [...listen, ...tls, ...file, "--etcd-ca", "x"], message: ["BadFlag", "--etcd-ca", "--store file"] },
  { args: [...listen, ...tls, "--store", "etcd"], message: ["BadFlag", "--store etcd", "etcd:URL[,URL...]"] },
  { args: [...listen, ...file], message: ["BadFlag", "--cert"] },
  { args: [...listen, ...file, ...tls, "--log-level", "loud"], message: ["BadFlag", "--log-level loud"] },
  { args: [...listen, ...file, ...tls, "extra"], message: ["BadFlag", "Unexpected argument 'extra'"] },
  { args: ["--lisen", "a:1"], message: ["BadFlag", "Unknown option '--lisen'"] },
  { args: [...listen, ...tls, "--store", "witness:/w"], message: ["BadFlag", "--cert", "twinrun join"] },
  { args: [...listen, ...tls, ...file, "--witness", "none"], message: ["BadFlag", "--witness", "--store file"] },
])("wrong flags are refused (case $#)", ({ args, message }) => {
  expect(() => parseQuorumFlags(args)).toThrow(FlagFailure);
  expect(() => parseQuorumFlags(args)).toThrow(failureWith(message));
});

test("valid flags are parsed", () => {
  expect(parseQuorumFlags(["--listen", "10.0.0.1:7800,[fd00::1]:7800", ...file, ...tls])).toEqual({
    hosts: ["10.0.0.1", "fd00::1"],
    port: 7800,
    store: { tag: "file", directory: "/var/lib/q" },
    tls: { certPath: "c", keyPath: "k", caPath: "a" },
    healthDirectory: undefined,
    logLevel: "info",
  });
  const etcd = [
    "--store",
    "etcd:https://e1:2379,https://e2:2379",
    "--etcd-cert",
    "ec",
    "--etcd-key",
    "ek",
    "--etcd-ca",
    "ea",
  ];
  expect(parseQuorumFlags([...listen, ...etcd, ...tls]).store).toEqual({
    tag: "etcd",
    options: {
      urls: ["https://e1:2379", "https://e2:2379"],
      tls: { certPath: "ec", keyPath: "ek", caPath: "ea" },
      prefix: undefined,
    },
  });
  expect(parseQuorumFlags([...listen, ...file, ...tls, "--health-directory", "/run/h"])).toMatchObject({
    healthDirectory: "/run/h",
  });
});

test("--records-max takes a positive number", () => {
  const parse = (value: string) => parseQuorumFlags([...listen, ...file, ...tls, "--records-max", value]);
  expect(parse("50").recordsMax).toBe(50);
  expect(() => parse("0")).toThrow(FlagFailure);
});
