import { expect, test } from "@jest/globals";
import { listBlockers, supportsSwitchoverAck } from "./qemu-releases.ts";

const releases = ["7.2", "8.0", "8.1", "9.0", "10.1", "11.0"];

function parseVersion(release: string) {
  const [major = 0, minor = 0] = release.split(".").map(Number);
  return { major, minor };
}

test("only a QEMU that is known to wait for one is sent SWITCHOVER_ACK", () => {
  expect(releases.filter((release) => supportsSwitchoverAck(parseVersion(release)))).toEqual(["8.1", "9.0", "10.1"]);
});

test.each([
  [true, ["7.2", "8.0", "8.1"]],
  [false, []],
])("emulated %s: the releases %j must not migrate", (isEmulated, blocked) => {
  const isBlocked = (release: string) =>
    listBlockers({ version: parseVersion(release), commandLine: "", isEmulated }).length > 0;
  expect(releases.filter(isBlocked)).toEqual(blocked);
});

test.each([
  ["migration.send-configuration=off", 1],
  ["migration.send-configuration=on", 0],
  ["kvm-pit.lost_tick_policy=delay", 0],
])("a QEMU with -global %s has %d reasons against a migration", (property, count) => {
  const commandLine = `qemu-kvm\0-global\0${property}\0-S`;
  expect(listBlockers({ version: parseVersion("10.0"), commandLine, isEmulated: false })).toHaveLength(count);
});
