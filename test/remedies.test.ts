/** Messages and pages name today's remedy, and each remedy is built in one place. */
import { test } from "@jest/globals";
import { expectNone, markdown, type TextFile, texts } from "./repository.ts";

const product = texts.filter(({ path }) => /^(src|charts)\//.test(path) && !/[.](test[.]ts|snap)$/.test(path));
const findIn = (files: readonly TextFile[], pattern: RegExp): string[] =>
  files.flatMap(({ path, text }) => (text.match(pattern) ?? []).map((found) => `${path}: ${found}`));

test("no message or page names a procedure that resize, stop or snapshot has replaced", () => {
  const replaced =
    /remove the protection,|unprotect the VM, edit|shut (it|them|the VM) down from inside|end the protection first/gi;
  expectNone(findIn([...product, ...markdown], replaced));
});

test("commands that several messages name are built in one place", () => {
  const others = product.filter(({ path }) => path !== "src/api/remedies.ts");
  expectNone(findIn(others, /twinrun (failover (NAME|[$][{]).*--force-owner|(faults clear|resize) [$][{])/g));
});
