import { expect, test } from "@jest/globals";
import { listAssignedFirmwareFiles } from "./firmware-files.ts";

const code = "-drive if=pflash,format=raw,readonly=on,file=/code.fd";
const storage = '-blockdev {"driver":"file","filename":"/vars.fd","node-name":"storage"}';

test.each([
  [`${code} --drive if=pflash,format=raw,file=/vars.fd`, "/vars.fd"],
  [`${code} -drive if=pflash,format=qcow2,file=/vars.fd`, undefined],
  [`${code} -drive format=raw,file=/disk.raw`, undefined],
  ["-drive if=none,id=vars,format=raw,file=/vars.fd -M q35,pflash1=vars", "/vars.fd"],
  [`${storage} -machine q35,pflash1=storage`, "/vars.fd"],
  [`${storage} -blockdev {"driver":"raw","file":"storage","node-name":"top"} -machine pflash1=top`, "/vars.fd"],
  [`${storage} -blockdev {"driver":"qcow2","file":"storage","node-name":"top"} -machine pflash1=top`, undefined],
  [storage, undefined],
])("the raw UEFI variables of %s are %s", (line, variables) => {
  expect(listAssignedFirmwareFiles({ args: line.split(" ") })).toEqual({ variables });
});
