import { expect, test } from "@jest/globals";
import { quoteLog, quoteMessage } from "./log-quote.ts";

const ETCD_ERROR =
  "cannot set --experimental-peer-skip-client-san-verification and --peer-skip-client-san-verification at the same time";
const encode = (...entries: readonly object[]): string => entries.map((entry) => `${JSON.stringify(entry)}\n`).join("");

test.each([
  [
    encode(
      { level: "warn", msg: "unrecognized environment variable" },
      { level: "info", msg: "Running: ", args: ["etcd"] },
      { level: "warn", msg: "failed to verify flags", error: ETCD_ERROR },
    ),
    `failed to verify flags: ${ETCD_ERROR}`,
  ],
  [`${encode({ level: "warn", msg: "deprecated" })}${ETCD_ERROR}\n`, ETCD_ERROR],
  [
    encode({ level: "error", msg: "in use", error: { message: "in use" } }, { level: "info", msg: "stopping" }),
    "in use | stopping",
  ],
  ["Error: no such file\n    at open (node:fs:1:1) {\n  code: 'ENOENT'\n}\n\nNode.js v26.0.0\n", "Error: no such file"],
  ["panic: bad page\n\ngoroutine 1 [running]:\nmain.main()\n\tmain.go:1\n", "panic: bad page"],
  ["1\r\n2\r\n3\r\n4\r\n", "2 | 3 | 4"],
  [encode({ level: "error", msg: "\u001b[2Ja\u001b]0;title\u0007b\u202ec\u009b\nd" }), "abc d"],
  ["password=hunter2\n", "password=[redacted]"],
  ["-----BEGIN PRIVATE KEY-----\na\nb\nc\nd\n", "[redacted]"],
  ["", ""],
])("the log %j is quoted as %j", (log, quote) => {
  expect(quoteLog(log)).toBe(quote);
});

test.each([quoteLog, quoteMessage])("%p retains both ends of a long line", (quote) => {
  const text = quote(`\u001b[31mstart ${"x ".repeat(1_500)}cause`);
  expect(text).toMatch(/^start .* \.\.\. .*cause$/);
  expect(text.length).toBeLessThan(700);
});
